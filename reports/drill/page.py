"""The page of a drill: one file that an operator signs, and that a manager can read."""

from pathlib import Path

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.reports.drill.detail import report_address
from quorumquake.reports.drill.gist import coverage_sentence, loss_sentence, outage_sentence
from quorumquake.reports.drill.lines import general_remarks, load_words
from quorumquake.reports.drill.result import DrillResult
from quorumquake.reports.drill.summary import known_losses
from quorumquake.reports.drill.table import shown_table
from quorumquake.reports.pages.render import render_page


def write_drill_page(result: DrillResult, path: Path) -> None:
    """Write the page. Its links to the reports of the runs work if it is in the folder of the drill.

    Raises:
        EnvironmentFailure: it cannot be written.
    """
    write_whole(path, render_drill(result).encode())


def render_drill(result: DrillResult) -> str:
    """Return the page as HTML."""
    table = shown_table(result.repeats, result.rows)
    sentences = [loss_sentence(result.repeats), outage_sentence(table.lines), coverage_sentence(table.lines)]
    # A drill can fail without a loss, and then "nothing was lost" must not be the heading.
    title = sentences.pop(0) if result.code == ExitCode.VALID else result.headline
    runs = sum(len(repeat.runs) for repeat in result.repeats)
    times = "once" if len(result.repeats) == 1 else f"{len(result.repeats)} times"
    repeats = {"repeats": f"each failure {times}" + (f", in {count(runs, 'run')}" if result.repeats[0].further else "")}
    return render_page(
        "drill/page",
        title,
        result.code,
        subject="drill",
        result=result,
        lead=" ".join(filter(None, sentences)),
        has_loss=known_losses(result.repeats).count > 0,
        notes=general_remarks(result.repeats, result.notes),
        tested={"cluster": result.tested, **result.facts, **load_words(result.repeats), **repeats},
        table=table,
        report_address=report_address,
    )
