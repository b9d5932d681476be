"""Plain English for verdicts, faults, operations and settings. Screens and pages share it."""
