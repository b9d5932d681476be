// Polls the command, and shows each view.
