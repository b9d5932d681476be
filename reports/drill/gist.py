"""The result of a drill in plain sentences: whether money was lost, the longest outage, and what is missing."""

from collections.abc import Sequence

from quorumquake.harness.core.text import count
from quorumquake.harness.records.drill.table import Down, Seconds
from quorumquake.reports.drill.figures import FORCED, NO_FAILOVER, UNKNOWN, seconds
from quorumquake.reports.drill.lines import NOT_RUN, Line
from quorumquake.reports.drill.result import Repeat
from quorumquake.reports.drill.summary import is_audited, known_losses


def gist_of(repeats: Sequence[Repeat], lines: Sequence[Line]) -> str:
    """Return the sentences on the losses, on the longest outage, and on the failures that were not measured."""
    return f"{loss_sentence(repeats)} {outage_sentence(lines)} {coverage_sentence(lines)}".rstrip()


def loss_sentence(repeats: Sequence[Repeat]) -> str:
    """Say whether acknowledged payments were lost. Only a complete audit of every run proves that none was."""
    lost, is_complete = known_losses(repeats), is_audited(repeats)
    if lost.count:
        payments = f"{'' if is_complete else 'at least '}{count(lost.count, 'acknowledged payment')}"
        return f"Money was lost: {payments}, worth {lost.money:,}."
    if is_complete:
        return "No acknowledged payment was lost."
    unaudited = sum(not is_audited([repeat]) for repeat in repeats)
    lacking = f" of {unaudited} of {len(repeats)} runs" if unaudited < len(repeats) else ""
    return f"It is unknown whether money was lost: the final audit{lacking} is incomplete."


def outage_sentence(lines: Sequence[Line]) -> str:
    """Name the most downtime of writes in any run, as the table has it. A missing failover outranks any other."""
    downs = [
        (row.down, line)
        for line in lines
        for row in line.rows
        if row.down and (row.state == "measured" or row.down.state in NO_FAILOVER)  # then a row may be unknown
    ]
    if not downs:
        return "No outage was measured."
    outages = [(down, line) for down, line in downs if down.state != "none"]
    if not outages:
        unseen = seconds(0, max(down.seconds.most for down, _ in downs)).removeprefix("< ")
        return f"No measured failure stopped writes for more than {unseen}."
    down, line = max(outages, key=lambda outage: _rank(outage[0]))
    failure = _in_sentence(line)
    if down.state == "failover" and any(row.aftermath for row in line.rows):  # writes may have been down before
        return f"After the disaster, writes were down for {_length(down)} ({failure})."
    if down.state not in NO_FAILOVER:
        return _failover_sentence(down, failure)
    if down.longest:
        sentence = f"Writes were down for {_length(down)} in all ({failure}), and {NO_FAILOVER[down.state]}."
    elif down.state == "never":
        sentence = f"Writes stayed down even after the repair, for {_length(down)} ({failure})."
    else:
        lasted = next(row.lasted for row in line.rows if row.down is down)
        repair = "the repair" if lasted is None else f"the repair after {lasted:.0f} s"
        sentence = f"Writes were down for {_length(down)} ({failure}), and did not return before {repair}."
    if others := {other.name for outage, other in outages if outage.state in NO_FAILOVER} - {line.name}:
        sentence += f" {count(len(others), 'more failure')} had no failover."
    most, where = max(outages, key=lambda outage: outage[0].seconds.least)
    if most.seconds.least > down.seconds.least:
        sentence += f" The longest downtime was {_length(most)} ({_in_sentence(where)})."
    return sentence


def _failover_sentence(down: Down, failure: str) -> str:
    sentence = f"The longest outage of writes lasted {_length(down)} ({failure})."
    if down.longest:
        longest = _length(down, down.longest)
        sentence = f"Writes were down for {_length(down)} in all ({failure}), and for up to {longest} at a time."
    if down.state == "forced":
        sentence += f" {f'Of all that, {_length(down, down.forced)} were' if down.forced else 'That was'} {FORCED}."
    return sentence


def _in_sentence(line: Line) -> str:
    return line.title if line.title.startswith("PD") else line.title[:1].lower() + line.title[1:]


def _rank(down: Down) -> tuple[bool, bool, float]:
    return down.state == "never", down.state == "until-repair", down.seconds.least


def _length(down: Down, time: Seconds | None = None) -> str:
    time = time or down.seconds
    text = seconds(time.least, None if down.state == "never" else time.most)
    return text.replace(">", "more than").replace("<", "less than")


def coverage_sentence(lines: Sequence[Line]) -> str:
    """Say how many failures were measured; empty if all were."""
    states = [line.state for line in lines if line.rows]
    if not any(states):
        return ""
    unknown, skipped = states.count(UNKNOWN), states.count(NOT_RUN)
    rest = [f"{unknown} {'is' if unknown == 1 else 'are'} unknown"] if unknown else []
    rest += [f"{skipped} did not run"] if skipped else []
    measured = states.count("")
    verb = "was" if measured == 1 else "were"
    return f"{measured} of {count(len(states), 'failure')} {verb} measured; {' and '.join(rest)}."
