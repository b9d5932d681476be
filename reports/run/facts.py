"""What a run has tested, how the cluster served, and what the verdict does not cover."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.run.stats import NOTABLE_NS
from quorumquake.checkers.stalls.checker import NAME as PROGRESS
from quorumquake.checkers.stalls.checker import UNJUDGED
from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.text import count, duration, instant, length
from quorumquake.harness.core.verdict import Validity
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.reach import ROWS
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.lists import first_names, verified_faults
from quorumquake.reports.document.model import Fact, Level, Text, facts
from quorumquake.reports.epochs.words import EPOCHS, epoch_lines
from quorumquake.reports.servers.leaders import leader_moves, leader_terms, leaders_words, read_leaders
from quorumquake.reports.stalls.words import probe_sentences
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.table.section import Selects
from quorumquake.reports.upgrade.words import steps_in, upgrade_words
from quorumquake.reports.words.faults import (
    has_other_length,
    has_tabled_outage,
    outage_faults,
    untabled_outage,
    write_outage_words,
)
from quorumquake.reports.words.model_table import boundary, boundary_words, promised, read_levels, scope_words
from quorumquake.reports.words.reach import event_count, unseen_words
from quorumquake.reports.words.run_facts import tested_build
from quorumquake.reports.words.verdicts import fault_counts, modes_used, note_of, request_counts, served_words

_STATES: Final[Mapping[Validity, str]] = frozendict({False: "anomaly", "unknown": "unknown", True: "valid"})


def load_facts(results: Results, seen: Overview, folder: RunFolder, *, details: bool) -> Iterator[Fact]:
    """Yield what the run has tested, and how hard."""
    epochs = results.details_of(EPOCHS).get("epochs")
    subject = [results.workload, tested_build(folder), count(epochs, "epoch") if epochs else ""]
    yield Fact("tested", ", ".join(filter(None, subject)))
    yield operations_fact(seen, seen.duration_ns)
    yield from facts(dict(zip(("epochs", "old data"), epoch_lines(results), strict=False)), Level.DETAILS)
    yield Fact("faults", fault_counts(seen.faults)) if details else faults_fact(seen)
    yield from request_facts(results)
    yield Fact(STORM, results.details_of(STORM).get(MEASURED, ""))
    if selects := Selects.of(results):
        yield Fact("selects", selects.totals())
    if steps := steps_in(results):
        yield Fact("upgrade", upgrade_words(steps), is_optional=True)


def operations_fact(seen: Overview, length_ns: int) -> Fact:
    """Count the operations by outcome. A terminal shows the share of ``info`` only if it is too high."""
    took = f" in {length(length_ns)}" if length_ns else ""  # some formats record no times
    share = Text(f"{seen.info_share:.2%}" if seen.info else "", is_aside=True, level=Level.PAGE)
    if seen.much_info:
        share = Text(f"{seen.info_share:.0%}", is_aside=True, mark="unsure")
    outcomes = f"{seen.ok:,} ok, {seen.fail:,} fail, {seen.info:,} info"
    return Fact("operations", [f"{seen.operations:,}{took}: {outcomes}", share])


def faults_fact(seen: Overview) -> Fact:
    """Count the verified faults by kind, and the others in all."""
    verified = Counter(fault.kind for fault in seen.faults if fault.verified)
    return Fact("faults", verified_faults(verified, len(seen.faults) - verified.total()) if seen.faults else "none")


def request_facts(results: Results) -> list[Fact]:
    """Count the faults of single requests, and the transactions in each mode."""
    return facts({"requests": request_counts(results), "modes": modes_used(results)}, Level.DETAILS)


def service_facts(results: Results, seen: Overview) -> Iterator[Fact]:
    """Yield how long the cluster served, its longest outages and its slowest recovery."""
    if words := write_outage_words(untabled_outage(results), seen.causes):
        yield Fact("writes", f"the longest outage took {words}")
    if seen.served_share is not None:
        of_reads = Text("reads count too" if words else "", is_aside=True, level=Level.PAGE)
        served = served_words(seen.served_share, in_part=has_tabled_outage(results))
        yield Fact("served", [served, of_reads], is_optional=True)
    if (outage := seen.longest_outage) is not None and seen.outages:
        is_told = has_other_length(outage, results)
        words = f"no operation succeeded for {'a time' if is_told else duration(outage.length)}"
        cause = Text(outage_faults(outage) if outage.faults or outage.last else "", is_aside=True, level=Level.DETAILS)
        level = Level.DETAILS if is_told else Level.SCREEN
        yield Fact("outage", [f"{words}, from {instant(outage.begin)} on", cause], is_optional=True, level=level)
    yield Fact("recovery", _recovery_words(seen), level=Level.DETAILS)


def server_facts(results: Results) -> Iterator[Fact]:
    """Yield the events that the servers reached, and the totals of the advisory checks."""
    if results.reach:
        events = [event_count(row, times) for row in ROWS if (times := results.reach.counts.get(row))]
        yield Fact("reached", first_names(events), is_optional=True)
    for advisory in results.advisories():
        level = Level.DETAILS if advisory.why_unjudged else Level.SCREEN
        yield Fact(advisory.check, advisory.totals, is_optional=True, level=level)


def _recovery_words(seen: Overview) -> str:
    recoveries = [(fault.recovery.last_ns or 0, fault.kind) for fault in seen.faults if fault.recovery]
    slowest, kind = max(recoveries, key=lambda recovery: recovery[0], default=(0, ""))
    if slowest <= NOTABLE_NS:
        return ""
    never = max(fault.recovery.failed for fault in seen.faults if fault.recovery)
    words = f"succeeded again within {duration(slowest)} after a fault (slowest: {kind})"
    return f"clients {words}, but after one, {count(never, 'client')} never did" if never else f"every client {words}"


def scope_facts(results: Results, untested: Sequence[str]) -> Iterator[Fact]:
    """Yield in short what a valid verdict promises, and what it says nothing about."""
    apart = ", apart from the lost transfers" if results.lost_in_disaster() else ""
    yield Fact("holds", first_names(boundary(results.models).get("holds", []), after=apart))
    yield Fact("not tested", first_names(results.left_out or (), after=", for lack of time; raise --time-limit"))
    yield from (Fact("not tested", phrase) for phrase in untested)
    if selects := Selects.of(results):
        yield Fact("not tested", selects.untested())
    yield Fact("not judged", results.details_of(PROGRESS).get(UNJUDGED, ""))
    yield Fact("not seen", unseen_words(results.reach) if results.reach else "")


def detail_facts(results: Results, seen: Overview, folder: RunFolder) -> Iterator[Fact]:
    """Yield the changes of leaders, what the probes have verified, and the verdict of each checker and model."""
    if moves := leader_moves(leader_terms(read_leaders(folder)), seen.causes):
        yield Fact("leaders", f"{count(len(moves), 'change')}: {leaders_words(moves)}")
    if results.valid is True:
        yield from (Fact("probes", sentence) for sentence in probe_sentences(results))
    yield from checker_facts(results)
    yield from facts(boundary_words(results.models, promised(results)))
    yield Fact("", scope_words(results))
    yield from (Fact("levels", f"{reads}: {words}") for reads, words in read_levels(results).items())


def checker_facts(results: Results) -> Iterator[Fact]:
    """Yield the checkers by their verdict, each with its note."""
    for state, word in _STATES.items():
        notes = [(verdict.checker, note_of(verdict)) for verdict in results.verdicts if verdict.valid == state]
        if checkers := [f"{checker} ({note})" if note else checker for checker, note in notes]:
            yield Fact("checkers", f"{word}: {', '.join(checkers)}")
