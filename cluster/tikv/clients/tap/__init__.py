"""Compares what a driver says with what its library has sent and received; see docs/clients.md#who-is-to-blame."""
