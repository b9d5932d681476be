"""Compares what a driver says with what its library has sent and received; see docs/explanation/clients.md."""
