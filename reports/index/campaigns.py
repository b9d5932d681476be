"""The rows of drills, searches and gates in an index. Each can have a worse verdict than all of its runs."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import printable, upper_first
from quorumquake.harness.stored.gate import GATE_RESULT_FILE
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.drill.result import DrillResult
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.gate.result import GateEntry, GateResult, gates_above, gates_below
from quorumquake.reports.index.rows import TEXT, VERDICTS, IndexRow, read_for_index
from quorumquake.reports.words.run_facts import label_words


def drill_row(drill: DrillResult) -> IndexRow:
    """Return the row of a drill, without its name and its link."""
    has_anomaly = any(repeat.code == ExitCode.ANOMALY for repeat in drill.repeats)
    verdict = "broken limit" if drill.code == ExitCode.ANOMALY and not has_anomaly else verdict_of(drill.code)
    failures = ", ".join(row.failure for row in drill.rows if row.state != "skipped")
    has_loss = any(repeat.table and repeat.table.lost and repeat.table.lost.count for repeat in drill.repeats)
    return IndexRow(
        "drill",
        verdict=verdict if drill.has_ended or verdict != "unknown" else "unfinished",
        sentence=f"{printable(drill.headline, TEXT)}.",
        label=label_words(drill.facts),
        about=printable(f"{drill.facts.get('cluster', drill.tested)}; faults: {failures or 'none'}", TEXT),
        has_loss=has_loss and verdict == "valid",
        gravity=(has_loss,),
    )


def fuzz_row(result: FuzzResult) -> IndexRow:
    """Return the row of a search of ``fuzz``, without its name and its link."""
    against = f"; in lockstep with {result.against}" if result.against else ""
    return IndexRow(
        "search",
        verdict=verdict_of(result.exit_code),
        sentence=f"{printable(result.headline, TEXT)}.",
        workload="lockstep" if result.against else "fuzz",
        about=printable(f"fuzz; seed {result.seed}{against}"),
        findings={
            printable(upper_first(listed.title), TEXT): printable(listed.finding.summary, TEXT)
            for listed in result.listed()
            if not listed.is_accepted
        },
    )


def apply_gates(base: Path, rows: Mapping[Path, IndexRow]) -> Iterator[IndexRow]:
    """Apply each gate's verdicts to ``rows``, whose keys are folders. Yield a row for each gate below ``base``."""
    by_place = {os.path.realpath(folder): row for folder, row in rows.items()}
    below = list(gates_below(base))
    for file in (*below, *gates_above(base)):
        try:
            gate: GateResult = read_for_index(GATE_RESULT_FILE, file, GateResult)
        except UsageError as error:
            row = IndexRow("gate", file.name, sentence=f"{error}.")
        else:
            reasons = [
                _apply_entry(entry, by_place.get(_place_of(entry, file)))
                for entry in gate.entries
                if entry.verdict != "valid"
            ]
            row = _gate_row(gate, file, reasons)
        if file in below:
            yield row


def _place_of(entry: GateEntry, file: Path) -> str:
    is_path = entry.folder and "\0" not in entry.folder
    return os.path.realpath(file.parent.parent / entry.folder) if is_path else ""


def _apply_entry(entry: GateEntry, row: IndexRow | None) -> IndexRow:
    """Give the row of a valid run the verdict of the gate's entry. Return the entry as a row for ``reasons``."""
    verdict = entry.verdict if entry.verdict in VERDICTS else "unknown"
    sentences = dict.fromkeys(text.rstrip(".") for text in (entry.headline, entry.summary) if text)
    sentence = " ".join(f"{upper_first(printable(text, TEXT))}." for text in sentences)
    if row and row.verdict == "valid":
        row.verdict, row.sentence = verdict, f"{sentence} Without the gate: {row.sentence}"
    return IndexRow("run", entry.name, row.link if row else "", verdict, sentence)


def _gate_row(gate: GateResult, file: Path, reasons: list[IndexRow]) -> IndexRow:
    reasons.sort(key=lambda reason: VERDICTS.index(reason.verdict))
    is_of_limit = gate.code == ExitCode.ANOMALY and reasons and reasons[0].verdict == "broken limit"
    limits = f"limits: {', '.join(gate.limits)}" if gate.limits else ""
    return IndexRow(
        "gate",
        printable(gate.file, TEXT),
        verdict="broken limit" if is_of_limit else verdict_of(gate.code),
        sentence=f"{printable(gate.headline, TEXT).rstrip('.')}.",
        about=printable("; ".join(filter(None, (file.name.partition(".")[0], gate.tested, limits))), TEXT),
        reasons=reasons,
    )
