"""The Python package tikv-client. Its only wheels are for CPython 3.11, so it runs in a child process."""
