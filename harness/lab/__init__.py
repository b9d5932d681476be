"""``lab``: a run whose faults a user orders by hand, while the page of ``harness.live`` shows their effect.

``plan.lab_spec`` makes its spec. ``feature`` takes the orders from the ``desk``, and ``clerk`` answers them.
"""
