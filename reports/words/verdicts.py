"""Plain English for verdicts, consistency models, anomalies and the exits of servers."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, get_args

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.client_library import CLIENT_CHECKERS, CLIENT_LIBRARY, FALSE_FAILURE, REPEATED_WRITE
from quorumquake.checkers.incidents.gist import further_crashes, gist
from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.run.fault_proofs import NEVER_VERIFIED
from quorumquake.checkers.run.server_exits import SERVERS
from quorumquake.checkers.stalls.checker import PROBING
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.core.op import CommitMode, ServedAs
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import abridged, count, either, listed, lower_first, printable, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Doubt, Incident, Verdict
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.server_exits import ServerExit, equal_failures
from quorumquake.harness.records.results import Results
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.words.advisory import reported_words
from quorumquake.reports.words.blame import culprit_words, origin_words
from quorumquake.reports.words.known import known_labels, recognition_words
from quorumquake.reports.words.leading import leading
from quorumquake.reports.words.losses import whole_loss

_NAME: Final = 60  # characters of a name from outside
_SENTENCE: Final = 600  # characters of a sentence of an incident
_NEMESES: Final = 3  # the most nemeses that the first line of a run names
_PHRASE: Final = 300  # characters of an assumption


def describe_anomaly(name: str) -> tuple[str, str]:
    """Return a heading and a sentence for an anomaly; for an unknown one its name and no sentence."""
    if name in ANOMALIES:
        return ANOMALIES[name].heading, ANOMALIES[name].sentence
    return printable(name, _NAME), ""


def headline(results: Results) -> str:
    """Return the verdict in one line, with the tested cluster, a permitted loss, and what a valid verdict assumes."""
    return _verdict_words(results) + qualifying_words(results) + assumption_words(results)


def qualifying_words(results: Results) -> str:
    """Return the words that follow the verdict in every headline: further crashes, the blame, and a permitted loss."""
    crashes = further_crashes(leading_anomaly(results), results.anomalies()) if _has_proof(results) else ""
    loss = results.permitted_loss()
    return crashes + culprit_words(results) + (loss and f"; {loss}")


def _has_proof(results: Results) -> bool:
    return results.valid is False and bool(results.anomalies())


def assumptions(results: Results) -> list[str]:
    """Return what a valid verdict assumes. A permitted loss is no assumption, and has its own place."""
    loss = results.permitted_loss()
    return [phrase for phrase in results.assumptions() if phrase != loss]


def assumption_words(results: Results) -> str:
    """Return the end of the headline of a valid verdict: ``; initial value 0 assumed``. Empty if it assumes nothing."""
    return "".join(f"; {printable(phrase, _PHRASE)}" for phrase in assumptions(results))


def _verdict_words(results: Results) -> str:
    where = tested_cluster(results.cluster)
    found = results.anomalies()
    if results.valid is False:
        what = incident_words(results) or (found and anomaly_headline(leading_anomaly(results)))
        return f"Anomaly found{where}" + (f": {what}" if what else "")
    if _client_note(results) and not _reasons(results):
        verdict = f"Valid{where}, except for" if results.valid is True else f"Client anomaly{where}:"
        return f"{verdict} {_client_error(results) or 'half commits'}"
    if results.valid is True and (known := known_labels(results.known)):
        return f"Valid{where}, apart from what is known: {known}"
    return f"Valid: no anomaly found{where}" if results.valid is True else f"Unknown: the run{where} proves nothing"


def anomaly_headline(anomaly: Anomaly) -> str:
    """Name an anomaly, and say what happened where: ``stalled region. Region 4 did not serve for 12 s ...``."""
    if anomaly.name == "server-crash":  # its heading would only repeat the verb
        return gist(anomaly)
    return f"{lower_first(describe_anomaly(anomaly.name)[0])}. {upper_first(gist(anomaly))}"


def incident_words(results: Results) -> str:
    """Return a headline phrase on the whole loss, or else on the first problem that clients saw.

    It is empty if there is no such problem, or if it has no count of the affected operations.
    """
    first = leading(results).incident
    if (loss := whole_loss(results)) or first is None or first.count is None:
        return loss
    return printable(first.sentence.removesuffix(".").replace("At least", "at least", 1), _SENTENCE)


def incident_sentences(results: Results) -> list[str]:
    """Return what the history proves about the leading incident, without the sentence that the headline has."""
    first, anomaly = leading(results)
    if first is None:
        return []
    is_quoted = first.count is not None or (anomaly and first.sentence.startswith(upper_first(gist(anomaly))))
    return first.details if is_quoted and not whole_loss(results) else [first.sentence, *first.details]


def incident_title(incident: Incident) -> str:
    """Return the kind of an incident as a title. For the kind ``other``, return the heading of its first anomaly."""
    is_other = incident.kind == "other" and incident.anomalies
    title = describe_anomaly(incident.anomalies[0])[0] if is_other else incident.kind.replace("-", " ")
    return printable(upper_first(title), 2 * _NAME)


def leading_anomaly(results: Results) -> Anomaly:
    """Return the anomaly to report first. The results must have at least one."""
    return leading(results).anomaly or results.anomalies()[0]


def leading_first(results: Results) -> list[Anomaly]:
    """Return all anomalies, beginning with the leading one."""
    found = results.anomalies()
    if found:
        found.insert(0, found.pop(found.index(leading_anomaly(results))))
    return found


def incident_summary(results: Results) -> str:
    """Describe the first problem that clients saw, such as lost writes, and the faults at that time; empty if none.

    The text omits the sentence that the report's headline already has.
    """
    first = leading(results).incident
    if first is None:
        return ""
    proved = incident_sentences(results)
    return " ".join(filter(None, (*(printable(sentence, _SENTENCE) for sentence in proved), coincidence_words(first))))


def coincidence_words(incident: Incident) -> str:
    """Return text that names the faults at the time of a problem, and warns that this proves no cause; or empty."""
    faults = " ".join(printable(sentence, _SENTENCE) for sentence in incident.coincides)
    return faults and f"At the same time, which proves no cause: {faults}"


def tested_cluster(cluster: str) -> str:
    """Return `` on a simulated cluster`` and the like, for the value of ``--cluster``; empty if it is not known."""
    choice = parse_cluster(cluster)
    return choice.title and f" on {choice.title.format(printable(choice.place))}"


def summary(results: Results, seen: Overview, *, names_faults: bool = True) -> str:
    """Explain the verdict in a sentence or two. With ``names_faults``, a valid or unknown one counts the faults."""
    return _outcome_words(results, seen, names_faults=names_faults) + remarks(results)


def remarks(results: Results) -> str:
    """Return sentences on who is to blame, on known bugs, and on what is only reported, each after a space."""
    return origin_words(results) + recognition_words(results) + reported_words(results)


def _outcome_words(results: Results, seen: Overview, *, names_faults: bool) -> str:
    client = upper_first(_client_note(results))
    if results.valid is False:
        found = results.anomalies()
        broken = describe_anomaly(leading_anomaly(results).name)[1] if found else "A checker found a broken guarantee."
        broken = incident_summary(results) if leading(results).incident else broken
        return f"{broken} {client}.".lstrip() if client else broken
    done = f"{seen.ok:,} of {count(seen.operations, 'operation')} succeeded"
    if names_faults:
        done += f", under {fault_counts(seen.faults)}" if seen.faults else ", without faults"
    if results.valid is True:
        ignored = f" {client}; --client-anomalies ignores this." if client else ""
        shown = (
            verdict for verdict in results.verdicts if verdict.checker not in PROBING and MEASURED in verdict.details
        )
        measured = "".join(f" {upper_first(verdict.details[MEASURED])}." for verdict in shown)
        passed = (
            "Every check of the history passed."
            if any(advisory.found for advisory in results.advisories())
            else "Every check passed."
        )
        passed = "No other anomaly was found." if known_labels(results.known) else passed
        return f"{passed}{measured} {done}.{ignored}{_never_verified_words(results)}"
    reasons = _reasons(results)
    if excused := [verdict.checker for verdict in results.verdicts if Doubt.CLIENT_DAMAGE in verdict.doubts]:
        reasons.append(f"the client's damage may hide anomalies of TiKV from the checks of {listed(excused)}")
    if client and not reasons:
        doubt = "" if _client_error(results) else ", but they cannot prove that TiKV kept its guarantees"
        return f"{client}. All other checks passed{doubt}. {done}."
    if client:
        reasons.insert(0, client)
    return f"{upper_first('; '.join(reasons)) or 'No checker reached a verdict'}. {done}."


def _never_verified_words(results: Results) -> str:
    """Return a space and a sentence that names the nemeses without a verified fault; empty if there are none."""
    names = [printable(name, _NAME) for name in results.details_of(Coverage.name).get(NEVER_VERIFIED, ())]
    return f" No fault of {either(names)} was verified, so the verdict does not cover that." if names else ""


def planned_faults(nemeses: Sequence[str], *, details: bool) -> str:
    """Name the nemeses for the first line of a run or a search. Without ``details``, count all but the first few."""
    if not nemeses:
        return "no faults"
    if details or len(nemeses) <= _NEMESES + 1:
        return f"faults: {', '.join(nemeses)}"
    return f"faults: {listed(abridged(nemeses, _NEMESES))}"


def left_out_words(names: Sequence[str]) -> str:
    """Name the faults for which a run has no time; empty if there are none."""
    faults = ", ".join(printable(name, _NAME) for name in names)
    return faults and f"Faults left out for lack of time: {faults}. Raise --time-limit, or name them with --nemesis."


def reading_words(results: Results) -> str:
    """Say how a file was read: ``register history, 4,018 operations, Jepsen's EDN``; empty for a run."""
    reading = results.reading
    if reading is None:
        return ""
    what = f"{results.kind} history, {count(reading.operations, 'operation')}, {reading.format}"
    return ", ".join([what, *reading.assumed])


def _client_error(results: Results) -> str:
    """Name the client library's bugs, such as ``failed commits that took effect``; empty for half commits or none."""
    words = {FALSE_FAILURE: "failed commits that took effect", REPEATED_WRITE: "repeated writes"}
    noted = [name for verdict in results.verdicts if verdict.checker == CLIENT_LIBRARY for name in verdict.counts]
    headings = [lower_first(describe_anomaly(name)[0]) for name in noted]
    return ", ".join([*(text for name, text in words.items() if name in results.counts()), *headings])


def _client_note(results: Results) -> str:
    """Return the remarks of the checkers of the client library, joined by semicolons; empty if there are none."""
    return "; ".join(
        verdict.note.rstrip(".")
        for verdict in results.verdicts
        if verdict.checker in CLIENT_CHECKERS
        and verdict.note
        and {Doubt.NOT_READ_BACK, Doubt.CLIENT_DAMAGE}.isdisjoint(verdict.doubts)
    )


def _reasons(results: Results) -> list[str]:
    """Return the reason of each unknown verdict, except for the checkers of the client library."""
    return [
        (note_of(verdict) or f"the checker {verdict.checker} reached no verdict").rstrip(".")
        for verdict in results.verdicts
        if verdict.valid == "unknown"
        and verdict.checker not in CLIENT_CHECKERS
        and Doubt.CLIENT_DAMAGE not in verdict.doubts
    ]


def fault_counts(faults: Sequence[InjectedFault]) -> str:
    """Count the faults by kind: ``12 verified faults (5 partition, 7 kill)``."""
    verified = [printable(fault.kind, _NAME) for fault in faults if fault.verified]
    if not faults:
        return "none"
    if not verified:
        return f"{count(len(faults), 'fault')}, none of them verified"
    kinds = ", ".join(f"{verified.count(kind)} {kind}" for kind in dict.fromkeys(verified))
    rest = len(faults) - len(verified)
    more = f" and {count(rest, 'unverified one')}, not counted" if rest else ""
    return f"{count(len(verified), 'verified fault')} ({kinds}){more}"


def modes_used(results: Results) -> str:
    """Count the transactions by commit protocol and read source: ``commits: 5 two-phase; reads: 3 follower``.

    The text is empty if the run asked only for two-phase commits and reads from the leader.
    """
    used = results.details_of(Coverage.name).get("modes", {})
    commits = [f"{used[mode]:,} {mode}" for mode in get_args(CommitMode) if mode in used]
    reads = [f"{used[mode]:,} {mode}" for mode in get_args(ServedAs) if mode in used]
    parts = [f"{title}: {', '.join(found)}" for title, found in (("commits", commits), ("reads", reads)) if found]
    return "; ".join(parts)


def request_counts(results: Results) -> str:
    """Say how many faults each kind of request had; empty without such faults."""
    counted = results.details_of(Coverage.name).get("requests", {})
    totals = sorted(((sum(faults.values()), request) for request, faults in counted.items()), reverse=True)
    words = ", ".join(f"{total:,} {printable(request, _NAME)}" for total, request in totals)
    return words and f"faults by kind of request: {words}"


def served_words(share: float, *, in_part: bool = False) -> str:
    """Format a share as ``62% of the time``, rounded down, so that an outage never counts as 100%.

    Any success counts as service. ``in_part`` says that writes to some regions were down nevertheless.
    """
    if in_part:
        return f"some operations {served_words(share)}, but writes had an outage"
    return f"{int(100 * share)}% of the time" if share < 1 else "all the time"


def anomaly_counts(counts: Mapping[str, int]) -> str:
    """Count the anomalies by name: ``3 lost-update, 12 wrong-total``."""
    return ", ".join(f"{number:,} {printable(name, _NAME)}" for name, number in counts.items())


def first_finding(results: Results, name: str = "") -> str:
    """Return ``heading: explanation.`` for the first anomaly called ``name``, or else for the one in the headline.

    If the run has anomalies that match or resemble shipped findings, sentences on them follow.
    """
    anomalies = results.anomalies()
    found = next((anomaly for anomaly in anomalies if anomaly.name == name), None) or leading_anomaly(results)
    heading, _ = describe_anomaly(found.name)
    return f"{heading}: {found.explanation.removeprefix(f'{found.name}: ').rstrip('.')}.{recognition_words(results)}"


def split_explanation(anomaly: Anomaly) -> tuple[str, str]:
    """Return the text of an anomaly's explanation before and after the sentences on its dependency cycle's edges.

    Without such sentences, return the whole text and an empty string.
    """
    text = upper_first(anomaly.text)
    whys = [edge.why for edge in anomaly.cycle]
    first, last = (text.find(whys[0]), text.rfind(whys[-1])) if whys else (-1, -1)
    if first < 0 or last < first:
        return text, ""
    return text[:first].strip(), text[last + len(whys[-1]) :].strip()


def exits_in(results: Results) -> list[ServerExit]:
    """Return the unexpected exits of servers; none if they were not watched, or the results are damaged."""
    return _exits(results.details_of(SERVERS))


def _exits(details: Mapping[str, Any]) -> list[ServerExit]:
    return convert_or(details.get("exits", []), list[ServerExit], [])


def note_of(verdict: Verdict) -> str:
    """Return a verdict's note. In the note on the servers, equal failures are merged."""
    exits = _exits(verdict.details) if verdict.checker == SERVERS else []
    groups = equal_failures(exits)
    return verdict.note if len(groups) == len(exits) else "; ".join(map(describe_equal, groups))


def describe_equal(exits: Sequence[ServerExit]) -> str:
    """Describe a group of equal server failures: the first, their number, and which servers stayed down."""
    first, last = exits[0], exits[-1]
    if len(exits) == 1:
        return first.describe() + first.describe_end()
    times = sum(failure.failed_starts or 1 for failure in exits)
    nodes = listed(sorted({failure.node for failure in exits}))
    until = "" if first.failed_starts else f", last at {last.time / SECOND:.1f} s"
    down = sorted({failure.node for failure in exits if failure.restarted is None and failure.describe_end()})
    end = f"; {listed(down)} {'were' if len(down) > 1 else 'was'} down until the end" if down else ""
    return f"{first.describe()}; the same happened {times:,} times in all, to {nodes}{until}{end}"
