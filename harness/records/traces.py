"""The trace context of requests to a service, as https://www.w3.org/TR/trace-context/ defines it.

All requests of an operation belong to one trace. Its id is derived from the *trace seed* of the run, which is in
``spec.json``, and from the index of the invocation. So the history need not store it.
"""

from typing import Final
lazy import hashlib

TRACEPARENT: Final = "traceparent"
TRACE_SEED: Final = "trace_seed"  # the key in spec.json; a run without it has sent no ids
PLACEHOLDER: Final = "{trace_id}"  # in --trace-url


def trace_id(seed: str, operation: int | str) -> str:
    """Derive an operation's trace id, 32 hexadecimal digits, from the trace seed of the run.

    ``operation`` is the index of an invocation, or a name for other requests.
    """
    return hashlib.sha256(f"{seed}\x1f{operation}".encode(errors="replace")).hexdigest()[:32]


def traceparent(trace: str, request: int) -> str:
    """Return the header for the request with this number in a trace. It asks the service to record the trace."""
    return f"00-{trace}-{trace_id(trace, request)[:16]}-01"
