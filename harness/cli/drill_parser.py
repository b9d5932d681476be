"""Parses ``quorumquake drill``."""

from pathlib import Path
from typing import Any

import click

from quorumquake.harness.cli.click_options import (
    JUNIT_OPTION,
    MARKDOWN_OPTION,
    dry_run_option,
    takes_with_file,
    watchable,
    with_images,
)
from quorumquake.harness.cli.help_layout import GroupedCommand, GroupedOption
from quorumquake.harness.config.command_options import BINARIES, DRILL, OF_DRILLS_RUNS, WATCH
from quorumquake.harness.config.option_table import Group
from quorumquake.harness.core.errors import ExitCode
lazy from quorumquake.harness.drill import command as drill_command


@click.command(cls=GroupedCommand)
@takes_with_file(DRILL, OF_DRILLS_RUNS, BINARIES, WATCH)
@click.option(
    "--limit",
    cls=GroupedOption,
    heading=Group.CHECKS,
    metavar="LIMIT",
    multiple=True,
    help="Bound for a column, for all failures or for one: 'lost <= 0', 'pd-dies: down < 15s'. May be repeated.",
)
@click.option(
    "--scenario",
    cls=GroupedOption,
    heading=Group.FAULTS,
    metavar="FILE",
    type=click.Path(path_type=Path),
    multiple=True,
    help="Measure this scenario as a row that is named after the file. May be repeated.",
)
@dry_run_option("Print the failures and stop.")
@JUNIT_OPTION
@MARKDOWN_OPTION
@watchable()
def drill(
    typed: dict[str, Any], limit: tuple[str, ...], scenario: tuple[Path, ...], junit: Path | None, **given: Any
) -> ExitCode:
    """Measure what each failure costs in money and seconds.

    Stores and PD fail in turn under payments at a fixed rate. A table shows each loss and each outage.

    By default the cluster is simulated, so its seconds are those of a model. The exit code is 1 for an anomaly or a
    broken limit, and 3 if a row or a limit is unknown, or a named row did not run. With --versus, it is also 1 if
    side B is worse, and 3 if a figure needs more repeats.
    """
    options = with_images(typed, dry_run=given["dry_run"]) | ({"scenario": scenario} if scenario else {})
    return drill_command.drill(options, limit, junit, **given)
