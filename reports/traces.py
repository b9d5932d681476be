"""The traces of operations, for readers who look for the cause in Jaeger or a similar tool."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from quorumquake.harness.config.option_types import is_trace_url
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.traces import PLACEHOLDER, TRACE_SEED, trace_id


class Trace(NamedTuple):
    """The id of a trace, and its address; that is empty without ``--trace-url``."""

    id: str
    link: str


class Traces(NamedTuple):
    """The traces of a run. ``seed`` is empty if it sent no ids; ``url`` is empty or a valid ``--trace-url``."""

    seed: str = ""
    url: str = ""

    @staticmethod
    def of_run(spec: Mapping[str, Any]) -> Traces:
        """Read them from the content of ``spec.json``, which may come from someone else."""
        seed, url = spec.get(TRACE_SEED), spec.get("trace_url")
        return Traces(seed if isinstance(seed, str) else "", url if is_trace_url(url) else "")

    def find(self, invocation: Op, completion: Op | None) -> Trace | None:
        """Return the trace of an operation; None unless the history records that a request was sent."""
        if not self.seed or completion is None or not (completion.ext or {}).get("requests"):
            return None
        found = trace_id(self.seed, invocation.index)
        return Trace(found, self.url.replace(PLACEHOLDER, found))


NO_TRACES: Final = Traces()
