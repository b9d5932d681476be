"""The summary of a gate, a drill or many runs as Markdown: the verdict, the limits, each drill's table, the runs."""

from collections.abc import Iterator, Mapping, Sequence

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import upper_first
from quorumquake.reports.campaigns.many_runs import bugs_lines, known_in, outcomes_headline, remarks_of, tested_facts
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.model import Document, Section
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.result import LimitOutcome
from quorumquake.reports.drill.views import drill_document
from quorumquake.reports.terminal.markdown import markdown_table, markdown_text
from quorumquake.reports.words.known import known_labels


def markdown_summary(
    outcomes: Mapping[str, RunOutcome], tested: str, limits: Sequence[LimitOutcome], headline: str = ""
) -> str:
    """Return the summary. ``tested`` names the cluster, and ``limits`` are those of a gate on its ordinary runs.

    Without a ``headline``, it counts the outcomes as runs.
    """
    heading = f"### {markdown_text(headline or outcomes_headline(outcomes))}"
    return "".join(f"{block}\n\n" for block in (heading, *_blocks(outcomes, tested, limits)) if block)


def _blocks(outcomes: Mapping[str, RunOutcome], tested: str, limits: Sequence[LimitOutcome]) -> Iterator[str]:
    for name, fact in tested_facts(outcomes, tested).items():
        yield f"{upper_first(name)}: {markdown_text(fact)}"
    yield _limits_table(limits)
    for name, outcome in sorted(outcomes.items(), key=lambda entry: not entry[1].comparison):
        table = outcome.drill and drill_document(outcome.drill)
        if document := table or (outcome.comparison and comparison_document(outcome.comparison)):
            section = Section(f"{upper_first(name)}: {outcome.headline}", document.blocks)
            yield markdown_of(Document("", outcome.code, [section])).partition("\n\n")[2].rstrip()
    runs = {name: outcome for name, outcome in outcomes.items() if not (outcome.drill or outcome.comparison)}
    yield markdown_table(["Run", "Verdict", "Why"], ([name, run.verdict, _why(run)] for name, run in runs.items()))
    known = known_in(outcomes.values())
    yield markdown_table(
        ["Known", ""], ([entry.name, entry.problem() or entry.words(len(outcomes))] for entry in known)
    )
    for line in bugs_lines(outcomes.values()):
        yield f"Known bugs: {markdown_text(line)}"


def _limits_table(limits: Sequence[LimitOutcome]) -> str:
    rows = ([limit.text, limit.verdict, limit.margin, limit.why] for limit in limits)
    return markdown_table(["Limit", "Verdict", "Margin", "Measured"], rows)


def _why(outcome: RunOutcome) -> str:
    """Return why a run is not valid, or else its caveats. An anomaly begins with its headline, as on the terminal."""
    if outcome.code == ExitCode.VALID and not outcome.dropped:
        known = known_labels(outcome.known)
        why = [f"known: {known}", *outcome.assumed] if known else outcome.assumed
    else:
        why = [f"{outcome.headline}. {outcome.summary}" if outcome.verdict == "anomaly" else outcome.summary]
    return "; ".join([*why, *remarks_of(outcome)])
