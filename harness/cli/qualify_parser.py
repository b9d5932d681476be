"""Parses ``quorumquake qualify`` and ``quorumquake new qualification``."""

from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from quorumquake.harness.cli.click_options import (
    CONFIG,
    JUNIT_OPTION,
    MARKDOWN_OPTION,
    PATH,
    dry_run_option,
    path_option,
    takes,
    watchable,
    with_run_images,
)
from quorumquake.harness.cli.help_layout import Command, GroupedCommand, GroupedOption
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER, SIMULATED
from quorumquake.harness.config.command_options import BINARIES, DETAILED_OUTPUT, QUALIFY, WATCH
from quorumquake.harness.config.option_table import Group
from quorumquake.harness.config.option_types import choice
from quorumquake.harness.config.options import OWN_PROGRAM, RUN, SERVERS, run_options
from quorumquake.harness.core.errors import ExitCode
lazy from quorumquake.harness.qualify import command, file

RESUME: Final = path_option(
    "--resume", "Continue the qualification in this folder from its finished runs; repeat its other options.", "DIR"
)
_CLUSTER: Final = frozendict({
    "cluster": replace(
        RUN["cluster"], type=choice(NEW_IN_DOCKER, SIMULATED), help="sim only tries the command out. [default: docker]"
    )
})
_SERVERS: Final = frozendict({
    name: option for name, option in SERVERS.items() if name not in ("small-limits", "disks", "tick-ms")
})


@click.command(cls=GroupedCommand)
@takes(
    QUALIFY,
    _CLUSTER,
    run_options("seed", "bug", "known", "only-new", "payments", "out", "name", "note", "no-keep-data"),
    OWN_PROGRAM,
    _SERVERS,
    BINARIES,
    DETAILED_OUTPUT,
    WATCH,
)
@click.option(
    "--limit",
    cls=GroupedOption,
    heading=Group.CHECKS,
    metavar="LIMIT",
    multiple=True,
    help="Bound for the cost of all failures or of one, as in drill: 'store-dies: down < 30s'. May be repeated.",
)
@click.option(
    "--scenario",
    cls=GroupedOption,
    heading=Group.FAULTS,
    metavar="FILE",
    type=PATH,
    multiple=True,
    help="Also require this scenario as a row of the drill. May be repeated.",
)
@CONFIG
@RESUME
@dry_run_option("Print the plan with its minutes, and stop.")
@JUNIT_OPTION
@MARKDOWN_OPTION
@watchable()
def qualify(
    typed: dict[str, Any], limit: tuple[str, ...], scenario: tuple[Path, ...], junit: Path | None, **given: Any
) -> ExitCode:
    """Decide whether you may deploy a release.

    Tests it in Docker with your topology, within a budget, and writes one page to sign.

    The exit code is 0 if it has passed, 1 if it has failed, and 3 without enough evidence.
    `quorumquake new qualification` writes the plan as a gate file that you can edit.
    """
    typed = with_run_images(typed, given["config"], dry_run=given["dry_run"])
    gate = file.shipped_gate(typed, limit, scenario)
    return command.qualify(gate, {"cluster": NEW_IN_DOCKER} | typed, junit, **given)


@click.command("qualification", cls=Command)
@takes(QUALIFY, _CLUSTER, run_options("topology", "version"))
def new_qualification(typed: dict[str, Any]) -> ExitCode:
    """Write the plan of `qualify` to this folder, as a gate file to edit."""
    click.echo(file.write_gate(typed, Path.cwd()))
    return ExitCode.VALID
