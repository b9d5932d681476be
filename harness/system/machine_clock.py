"""The machine's clock in seconds, for code that paces itself or keeps a deadline. A test can replace it.

Call ``machine_clock.monotonic()``, and keep no reference to the function. Code on an event loop takes the time from
that loop instead, and a history has its own clock (``harness/core/time.py``).
"""

from time import monotonic, process_time, sleep, thread_time, time

__all__ = ["monotonic", "process_time", "sleep", "thread_time", "time"]
