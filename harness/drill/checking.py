"""``check`` for the folder of a drill, and for one of its runs."""

from collections.abc import Callable
from pathlib import Path

from quorumquake.harness.check.kept_results import keeps_figures
from quorumquake.harness.core.errors import ExitCode, UsageError, worst_code
from quorumquake.harness.drill.folder import read_drill, runs_in, write_drill
from quorumquake.harness.stored.drill import DRILL_FILE
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.drill.result import DRILL_RESULT, DrillResult
from quorumquake.reports.drill.views import drill_document
from quorumquake.reports.terminal.console import as_json, say, show


def check_drill(folder: Path, check_runs: Callable[[list[str]], ExitCode], *, as_text: bool) -> ExitCode:
    """Check all runs of a drill, and print its table. Raises UsageError if its folder is damaged."""
    runs = [str(run.path) for run in runs_in(folder).values()]
    if not runs:
        raise UsageError(f"the drill {folder} has no run to check")
    of_runs = check_runs(runs)
    result = read_drill(folder)
    code = worst_code([of_runs, result.code])
    if code == result.code:
        show(f"\n{screen_text(drill_document(result))}" if as_text else as_json(result))
    else:
        say("the drill keeps its table, because these verdicts of its runs were not stored")
    return code


def update_drill(folder: Path, *, save: bool) -> None:
    """Write the result and the page of a drill again, if a check has changed a run; to lose anything needs ``save``."""
    try:
        result = read_drill(folder)
    except UsageError as error:
        say(f"warning: the drill of this run was not updated: {error}")
        return
    stored = DRILL_FILE.read_if_sound(folder / DRILL_RESULT, DrillResult)
    if stored and stored.has_ended and not save and _loses(stored, result):
        say(f"{DRILL_RESULT} keeps a failure or figures that its runs no longer show; add --save to replace them")
    elif stored is None or (stored.code, stored.headline, stored.rows) != (result.code, result.headline, result.rows):
        try_writing(lambda: write_drill(result), result.code)


def _loses(stored: DrillResult, new: DrillResult) -> bool:
    tables = ([repeat.table for repeat in drill.repeats] for drill in (stored, new))
    return stored.code == ExitCode.ANOMALY != new.code or not keeps_figures(*tables)
