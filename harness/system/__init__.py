"""The operating system: processes, signals, memory, and the programs that quorumquake builds."""
