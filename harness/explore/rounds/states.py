"""The states of a round: what its stores did, as far as a build without coverage reveals it.

A state has no id, address or time, so that two rounds which do the same reach the same states.

A state is a line of TiKV's source that logged, a metric above zero, a kind of answer, an order of two Raft events, or a
verified fault.
"""

import contextlib
import re
import sys
from collections.abc import Iterable, Iterator
from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.api.raft import CARRIED_CHANGES
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.status.meter import StoreMeter
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import Message
from quorumquake.harness.history.traced_request import TracedRequest

OF_LOG: Final = "log "  # begins the states of log lines

_PAGE_S: Final = 12.0  # the timeout for a page of metrics; the busiest rounds have the slowest stores
_LOG_PLACE: Final = re.compile(rb"\] \[[A-Z]+\] \[(\w+\.rs:\d+)\]")
_SERIES: Final = re.compile(rb"\ntikv_(?!engine_)(\w++)(?<!_bucket)(?<!_sum)(\{[^}\n]*\})? (?!0\n)")
_GAUGE: Final = re.compile(rb"# TYPE tikv_(\w+) gauge")
_LABEL: Final = re.compile(r'\w+="([^"\d]+)"')  # values with digits name stores, threads, addresses or levels
_OF_PEERS: Final = ("vote", "transfer-vote", "snapshot")


def recorded_states(folder: RunFolder) -> set[str]:
    """Return the states in the logs, the request trace and the messages of a run. Any of these may be missing."""
    states = answer_states(RequestTrace(folder).each_between(0, sys.maxsize))
    states |= order_states(message for batch in MessageRecord(folder).batches() for message in batch.messages)
    for path in folder.logs.glob("*.log"):
        with contextlib.suppress(OSError), path.open("rb") as lines:
            states |= log_states(lines)
    return states


def watch_metrics(cluster: Cluster) -> set[str]:
    """Return a set that gains the states of each page of metrics which a run reads from this cluster."""
    states: set[str] = set()
    meter = facilities_of(cluster).meter
    if isinstance(meter, StoreMeter):
        meter.page_s = _PAGE_S
        meter.on_page = lambda page: states.update(metric_states(page))
    return states


def log_states(lines: Iterable[bytes]) -> set[str]:
    """Return the places in TiKV's source that wrote these lines."""
    return {OF_LOG + match[1].decode() for match in map(_LOG_PLACE.search, lines) if match}


def metric_states(page: bytes) -> set[str]:
    """Return the counters and histograms that have counted something, each with the values of its labels.

    A gauge only shows the moment of the reading, and RocksDB's many statistics follow from the settings.
    """
    gauges = set(_GAUGE.findall(page))
    return {
        " ".join(["metric", name.decode(), *_LABEL.findall(labels.decode(errors="replace"))])
        for name, labels in _SERIES.findall(page)
        if name not in gauges
    }


def answer_states(requests: Iterable[TracedRequest]) -> set[str]:
    """Return a state for each pair of a request's type and its answer: the error, or the decision on a transaction."""
    return {
        " ".join(
            filter(None, ("answer", request.type, request.answer.error, request.answer.action, request.answer.status))
        )
        for request in requests
        if request.answer
    }


def order_states(messages: Iterable[Message]) -> set[str]:
    """Return which event of a region directly followed which (after Meng et al., "Mallory", CCS 2023)."""
    seen: set[tuple[int, str, int]] = set()
    latest: dict[int, str] = {}
    states: set[str] = set()
    for message in messages:
        for event, number in _events_in(message):
            if (message.region, event, number) in seen:
                continue
            seen.add((message.region, event, number))
            if message.region in latest:
                states.add(f"order {latest[message.region]}, {event}")
            latest[message.region] = event
    return states


def _events_in(message: Message) -> Iterator[tuple[str, int]]:
    """Yield each event with a number that is the same in all messages about it."""
    if message.type in _OF_PEERS:
        yield message.type, message.index if message.type == "snapshot" else message.term
    yield from ((entry.command.kind, entry.index) for entry in message.entries if entry.command.kind in CARRIED_CHANGES)
