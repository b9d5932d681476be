"""Everything that a person or a CI system reads: screens, pages, JSON and JUnit.

A capability has a folder of its own name; ARCHITECTURE.md lists the shared folders. Start reading at ``run/``.
Reports only show results, and never change a verdict. Any value from a run may be hostile, so they escape all of them.
"""
