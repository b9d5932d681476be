"""The client library client-rust: a driver in Rust (``program/``), which is built at its first use (``build``)."""
