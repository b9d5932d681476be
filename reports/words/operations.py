"""Operations as a reader sees them: a name, a title, the facts that matter, and the trace for Jaeger or the like."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.checkers.seen import SeenAccount, records_of
from quorumquake.checkers.txn.explain import micro_op_text
from quorumquake.harness.config.option_types import is_trace_url
from quorumquake.harness.config.public_options import public_value
from quorumquake.harness.core.op import Op, is_txn, label_of
from quorumquake.harness.core.text import ELLIPSIS, instant, period, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.records.table.selects import SELECT, kind_words
from quorumquake.harness.records.traces import PLACEHOLDER, TRACE_SEED, trace_id

_FACTS: Final = 6
_ARROW: Final = "\N{RIGHTWARDS ARROW}"
_VIA: Final = frozendict({"batch_get": "batch get", "old-snapshot": "old snapshot", "reverse-scan": "reverse scan"})


class TraceLink(NamedTuple):
    """The id of a trace, and its address; that is empty without ``--trace-url``."""

    id: str
    link: str


class Traces(NamedTuple):
    """The traces of a run. ``seed`` is empty if it sent no ids; ``url`` is empty or a valid ``--trace-url``."""

    seed: str = ""
    url: str = ""

    @staticmethod
    def of_run(spec: Mapping[str, Any]) -> Traces:
        """Read the trace seed and the trace URL from the content of ``spec.json``, which may be hostile."""
        seed = spec.get(TRACE_SEED)
        url = public_value("trace-url", spec.get("trace_url"))
        return Traces(seed if isinstance(seed, str) else "", url if is_trace_url(url) else "")

    def find(self, invocation: Op, completion: Op | None) -> TraceLink | None:
        """Return the trace of an operation; None unless the history records that a request was sent."""
        if not self.seed or completion is None or not (completion.ext or {}).get("requests"):
            return None
        found = trace_id(self.seed, invocation.index)
        return TraceLink(found, self.url.replace(PLACEHOLDER, found))


NO_TRACES: Final = Traces()


class OpView(msgspec.Struct):
    """An operation, its invocation and its completion together.

    Attributes:
        position: the position of its invocation in the history.
        index: the number of its invocation in the file, which may differ from ``position``.
        label: the name that explanations use, ``T17``.
        title: the invocation in a few words.
        end_ns: time of the completion; None while pending.
        outcome: ``ok``, ``fail``, ``info`` or ``pending``.
        facts: what it read and wrote, in short lines.
        value: value of the completion, or of the invocation if there is none, as JSON.
        trace: its trace, if it sent requests to a service.
        end_index: the index of its completion; None while pending.
        has_result: its only fact is the value that it returned.
    """

    position: int
    index: int
    label: str
    process: int | str
    title: str
    begin_ns: int
    end_ns: int | None
    outcome: str
    facts: list[str]
    value: str
    error: str
    trace: TraceLink | None = None
    end_index: int | None = None
    has_result: bool = False

    @property
    def when(self) -> str:
        """The period from the invocation to the completion, as text; empty if the history has no times."""
        if not self.begin_ns and not self.end_ns:
            return ""
        return f"from {instant(self.begin_ns)} on" if self.end_ns is None else period(self.begin_ns, self.end_ns)


def views(history: History, indices: Iterable[int], traces: Traces = NO_TRACES) -> dict[int, OpView]:
    """Return the operations at ``indices``, by the index of their invocation, in that order.

    Indices that are not in the history are left out: the verdict may be about another version of it.
    """
    pairs: dict[int, tuple[Op, Op | None]] = {}
    for index in dict.fromkeys(indices):
        position = history.position(index)
        if position is not None:
            other = int(history.pair[position])
            begin, end = (other, position) if 0 <= other < position else (position, other)
            pairs.setdefault(begin, (history.op(begin), history.op(end) if end >= 0 else None))
    written = frozenset(record.account for _, done in pairs.values() if done for record in records_of(done, "write"))
    found = [_view(history, *pair, written, traces.find(*pair)) for pair in pairs.values()]
    return {op.index: op for op in found}


def _view(
    history: History, invocation: Op, completion: Op | None, written: frozenset[int], trace: TraceLink | None
) -> OpView:
    last = completion or invocation
    index = history.number(invocation.index)
    facts = _facts(invocation, last, written)
    has_result = not facts and last.value not in (None, invocation.value) and not isinstance(last.value, dict)
    facts = [f"returned {printable(last.value, 60)}"] if has_result else facts
    return OpView(
        position=invocation.index,
        index=index,
        label=label_of(invocation, index),
        process=invocation.process,
        title=title_of(invocation),
        begin_ns=invocation.time,
        end_ns=None if completion is None else completion.time,
        outcome="pending" if completion is None else completion.type,
        facts=[printable(fact, 120) for fact in facts],
        value=printable(last.value),
        error="" if last.error is None else printable(last.error, 160),
        trace=trace,
        end_index=None if completion is None else history.number(completion.index),
        has_result=has_result,
    )


def title_of(op: Op) -> str:
    """Return a short label for an invocation: its operation name and main arguments, such as ``write 3``."""
    value = op.value if isinstance(op.value, dict) else {}
    amount, source, target = value.get("amount"), value.get("from"), value.get("to")
    if type(amount) is int and isinstance(source, (int, str)) and isinstance(target, (int, str)):
        return printable(f"{op.f} {amount}: {source} {_ARROW} {target}", 60)
    if op.f == "read" and isinstance(query := value.get(SELECT), dict):
        return f"select: {kind_words(query.get('kind'))}"
    if op.f == "read" and isinstance(value.get("via"), str):
        return f"{'final read' if value.get('final') is True else 'read'} by {_VIA.get(value['via'], value['via'])}"
    if op.f == "read" and isinstance(op.value, list) and op.value[1:] == [None]:  # null stands for the result
        return f"read key {printable(op.value[0], 60)}"
    if op.f == "readback" and type(value.get("of")) is int:
        return f"read back T{value['of']}"
    return op.f if is_txn(op) or value or op.value is None else f"{op.f} {printable(op.value, 60)}"


def _facts(invocation: Op, op: Op, written: frozenset[int]) -> list[str]:
    """Return short lines on what the completion ``op`` read, wrote or requested.

    Of a read of a bank, only the accounts in ``written`` get a line.
    """
    if is_txn(op):
        facts = [micro_op_text(micro_op) for micro_op in op.value]
        return facts if len(facts) <= _FACTS else [*facts[: _FACTS - 1], f"and {len(facts) - _FACTS + 1} more"]
    if requests := (op.ext or {}).get("requests"):
        return [_request(invocation.time, *request) for request in requests]
    read = {record.account: record for record in records_of(op, "read")}
    wrote = {record.account: record for record in records_of(op, "write")}
    if wrote:
        return [_change(account, read.get(account), wrote.get(account)) for account in sorted(read | wrote)][:_FACTS]
    if read and op.f == "read":
        return _of_read(list(read.values()), written)
    return [_seen(record) for record in read.values()]


def _request(began: int, sent: int, answered: int, status: int, line: str) -> str:
    """Say when a client sent the HTTP request ``line``, and its ``status``; 0 means that the client gave up.

    ``sent`` and ``answered`` are in ns after ``began``, the start of the operation.
    """
    took = f"after {(answered - sent) / SECOND:.3g} s"
    return f"{line} at {instant(began + sent)}: {f'answered with {status}' if status else 'gave up'} {took}"


def _of_read(seen: Sequence[SeenAccount], written: frozenset[int]) -> list[str]:
    """Describe a read of a bank: a line for each account that is in ``written``, and the sum of all balances."""
    facts = [_seen(record) for record in seen if record.account in written]
    if len(facts) > _FACTS - 1:
        facts = [*facts[: _FACTS - 2], f"{ELLIPSIS} and {len(facts) - _FACTS + 2} more"]
    return [*facts, f"sum {sum(record.balance for record in seen):,} over {len(seen)} accounts"]


def _seen(record: SeenAccount) -> str:
    return f"account {record.account}: read version {record.version} (balance {record.balance:,})"


def _change(account: int, read: SeenAccount | None, wrote: SeenAccount | None) -> str:
    if wrote is None:
        return _seen(read) if read else f"account {account}"
    if read is None:
        return f"account {account}: wrote version {wrote.version} (balance {wrote.balance:,})"
    versions = f"version {read.version} {_ARROW} {wrote.version}"
    return f"account {account}: {versions}, balance {read.balance:,} {_ARROW} {wrote.balance:,}"
