"""What reports say about the rules that the messages between stores must keep."""
