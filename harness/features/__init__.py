"""What a run can have beyond its phases. ``harness.feature`` is the interface, and ``catalogue`` the list."""
