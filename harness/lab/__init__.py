"""``lab``: a run whose faults a user orders by hand, while the page of ``harness.live`` shows their effect.

``plan.lab_spec`` makes its spec. The server puts each order into the ``order_queue``. The ``generator`` of the main
phase takes it, and gives its fault to the executor through ``experiment``.
"""
