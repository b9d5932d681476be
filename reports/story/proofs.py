"""Incidents and the anomalies that prove them, as the report shows them."""

import re
from typing import Final
from urllib.parse import quote

import msgspec

from quorumquake.harness.core.text import abridged, listed, upper_first
from quorumquake.harness.core.verdict import Anomaly, Edge, Incident
from quorumquake.harness.history.history import History
from quorumquake.harness.history.panic_words import split_backtrace
from quorumquake.harness.records.results import Results
from quorumquake.reports.servers.node_logs import LogWindow, LogWindows
from quorumquake.reports.upgrade.words import anomaly_words
from quorumquake.reports.words.faults import in_force_words
from quorumquake.reports.words.operations import OpView, Traces, views
from quorumquake.reports.words.verdicts import describe_anomaly, leading_first, split_explanation

_EXPLAINED: Final = 40  # anomalies with all their operations; the others have their explanation only
_STEPS: Final = 40  # operations of one anomaly
_LINKED: Final = 8  # operations of one incident
_DESCRIPTION: Final = re.compile(r" \(index \d+, process [^()]*\)")  # of an operation, in an explanation


class ShownAnomaly(msgspec.Struct):
    """An anomaly with everything that the report shows of it.

    Attributes:
        title: its heading and the operations concerned.
        gloss: what such an anomaly is.
        intro: the explanation up to the steps.
        steps: the operations, each with the edge of the cycle that leads to the next one.
        conclusion: the explanation after the steps.
        faults: when it happened, under which faults, and between which steps of an upgrade.
        rules_out: the consistency models that it breaks.
        logs: lines of the nodes' logs from that time.
        backtrace: that of a crashed server, which ``intro`` omits.
        anchor: the address on the page, if it is the first anomaly of its name.
    """

    title: str
    gloss: str
    intro: str
    steps: list[tuple[OpView | None, Edge | None]]
    left_out: int
    conclusion: str
    faults: str
    rules_out: str
    logs: list[LogWindow]
    backtrace: list[str]
    anchor: str = ""

    @property
    def ops(self) -> list[OpView]:
        """The operations concerned."""
        return [op for op, _ in self.steps if op]


def show_incidents(history: History | None, results: Results, traces: Traces) -> list[tuple[Incident, list[OpView]]]:
    """Return each incident (a problem as clients saw it, such as lost writes) with its first few operations."""
    if history is None:
        return [(msgspec.structs.replace(incident, ops=[]), []) for incident in results.incidents]
    return [(incident, list(views(history, incident.ops[:_LINKED], traces).values())) for incident in results.incidents]


def show_anomalies(history: History | None, results: Results, logs: LogWindows, traces: Traces) -> list[ShownAnomaly]:
    """Return all anomalies for the report, with explanations and log lines; the leading one first.

    The report on a long run passes no ``history``, because only the reports on its epochs show operations.
    """
    found = leading_first(results)
    shown = [
        _show_anomaly(history, anomaly, logs, results, traces, number=number) for number, anomaly in enumerate(found)
    ]
    names = [anomaly.name for anomaly in found]
    for name in dict.fromkeys(names):
        shown[names.index(name)].anchor = anchor_of(name)
    return shown


def anchor_of(anomaly: str) -> str:
    """Return the anchor of the first anomaly of this name. The headline's anomaly is at the top, and has no anchor."""
    return f"anomaly-{quote(anomaly, safe='', errors='replace')}"


def _show_anomaly(
    history: History | None, anomaly: Anomaly, logs: LogWindows, results: Results, traces: Traces, *, number: int
) -> ShownAnomaly:
    heading, gloss = describe_anomaly(anomaly.name)
    steps = [] if history is None else _steps(history, anomaly, traces)
    names = [op.label for op, _ in steps if op]
    names = names if len(names) <= 4 else abridged(names, 3)
    if history is not None and traces.seed:  # the cause is often in the trace of an operation outside of the proof
        named = views(history, anomaly.about.further_ops[:_STEPS], traces)
        steps += [(op, None) for index, op in named.items() if index not in {own.index for own, _ in steps if own}]
    steps = steps if number < _EXPLAINED else []
    intro, conclusion = split_explanation(anomaly) if steps else (upper_first(anomaly.text), "")
    intro, backtrace = split_backtrace(_DESCRIPTION.sub("", intro) if steps else intro)
    return ShownAnomaly(
        title=f"{heading}: {listed(names)}" if names else heading,
        gloss=gloss,
        intro=intro,
        steps=steps[:_STEPS],
        left_out=max(len(steps) - _STEPS, 0),
        conclusion=conclusion,
        faults=" ".join(filter(None, (in_force_words(anomaly), anomaly_words(anomaly, results)))),
        rules_out=listed(anomaly.rules_out),
        logs=logs.of_operations([op for op, _ in steps[:_STEPS] if op]),
        backtrace=backtrace,
    )


def _steps(history: History, anomaly: Anomaly, traces: Traces) -> list[tuple[OpView | None, Edge | None]]:
    """Return the edges of an anomaly's cycle, each after its source, and then its other operations."""
    ops = views(history, [*(edge.source for edge in anomaly.cycle), *anomaly.ops][: _STEPS * 2], traces)
    cycle = [(ops.pop(edge.source, None), edge) for edge in anomaly.cycle]
    return [*cycle, *((op, None) for op in ops.values())]
