"""``lab``: a run whose faults a user orders by hand, while the page of ``harness.live`` shows their effect."""
