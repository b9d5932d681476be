"""Parses ``quorumquake lab`` and its orders."""

from dataclasses import replace
from pathlib import Path
from typing import Any, Final, override

import click

from quorumquake.harness.cli.click_options import CONFIG, takes, with_run_images
from quorumquake.harness.cli.help_layout import CommandGroup, GroupedCommand
from quorumquake.harness.config.command_options import BINARIES, DETAILED_OUTPUT, PAGE
from quorumquake.harness.config.option_types import PAIRS
from quorumquake.harness.config.options import OUTPUT
from quorumquake.harness.core.errors import ExitCode, UsageError, similar_name, unknown_name
from quorumquake.harness.lab.options import LAB_PAGE, OF_LAB
lazy from quorumquake.harness.cli.lab import start as start_command
lazy from quorumquake.harness.lab import terminal
lazy from quorumquake.harness.records.orders import Heal, Inject, LabOrder, SetRate, WaitFor, WriteNote

START: Final = "start"

_PORT: Final = frozendict({"port": replace(PAGE["port"], help="Port of the lab, if several are running.")})
_MISTYPED: Final = 0.75  # the likeness to a command from which a word is taken for no workload


class _LabGroup(CommandGroup):
    """Takes the command ``start`` if the first word names no other."""

    @override
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        first = args[0] if args else ""
        if first in (*self.commands, "-h", "--help") or (ctx.resilient_parsing and not args):
            return super().parse_args(ctx, args)
        if not first.startswith("-") and similar_name(first, self.commands, _MISTYPED):
            raise unknown_name("command", first, self.commands)
        return super().parse_args(ctx, [START, *args])


@click.group(cls=_LabGroup, subcommand_metavar="[WORKLOAD | COMMAND [ARGS]...]")
def lab() -> None:
    """Break a cluster by hand, and watch on a page.

    Without a COMMAND, it starts a lab. The other commands act on that lab.
    """


@lab.command(START, cls=GroupedCommand)
@click.argument("workload", required=False)
@takes(OF_LAB, BINARIES, LAB_PAGE, DETAILED_OUTPUT)
@CONFIG
def start(workload: str | None, typed: dict[str, Any], config: Path | None) -> ExitCode:
    """Start a lab; you may omit the word start.

    It runs WORKLOAD, by default payments, until you end it. You order the faults on its page or from another terminal.

    At the end, also after Ctrl-C, it heals the faults, checks the history, and writes the report and a scenario.
    """
    if workload in lab.commands:
        raise UsageError(f"put the options behind the word {workload}")
    return start_command.start(workload, with_run_images(typed, config), config)


def _give(order: LabOrder, typed: dict[str, Any]) -> ExitCode:
    return terminal.give(order, typed.get("port"))


def _given(**values: str | None) -> dict[str, str]:
    return {name.removesuffix("_"): value for name, value in values.items() if value is not None}


@lab.command()
@click.argument("kind")
@click.argument("keys", metavar="[KEY=VALUE]...", nargs=-1)
@click.option("--on", metavar="TARGET", help="Nodes to hit, such as kv1 or most-leaders.")
@click.option("--to", metavar="TARGET", help="Other end of the links, for a fault of the network.")
@click.option("--for", "for_", metavar="TIME", help="How long it lasts. [default: until you heal it]")
@click.option("--yes", is_flag=True, help="Agree if it takes a majority away.")
@takes(_PORT)
def inject(kind: str, keys: tuple[str, ...], yes: bool, typed: dict[str, Any], **options: str | None) -> ExitCode:
    """Start a fault, and wait until it is in force.

    KIND and each KEY are those of a scenario's step. The exit code is 2 if the lab refuses the fault, and 3 if it has
    tried in vain.
    """
    further, named = PAIRS.read(keys, "each key of a fault"), _given(kind=kind, **options)
    names = [*(key.partition("=")[0].strip() for key in keys), *named]
    if twice := [name for name in names if names.count(name) > 1]:
        raise UsageError(f"give {twice[0]} only once")
    return _give(Inject(fault=named | further, confirmed=yes), typed)


@lab.command()
@click.argument("fault", metavar="[ID]", type=int, required=False)
@takes(_PORT)
def heal(fault: int | None, typed: dict[str, Any]) -> ExitCode:
    """End the fault with this ID, or else all faults."""
    return _give(Heal(id=fault), typed)


@lab.command()
@click.argument("rate", metavar="N", type=float)
@takes(_PORT)
def rate(rate: float, typed: dict[str, Any]) -> ExitCode:
    """Change the operations per second, up to the lab's --max-rate."""
    return _give(SetRate(rate=rate), typed)


@lab.command()
@click.argument("words", metavar="TEXT...", nargs=-1, required=True)
@takes(_PORT)
def note(words: tuple[str, ...], typed: dict[str, Any]) -> ExitCode:
    """Put a text on the timeline."""
    return _give(WriteNote(text=" ".join(words)), typed)


@lab.command()
@click.argument("state", required=False)
@click.option("--on", metavar="TARGET", help="Stores that must have the state.")
@click.option("--limit", metavar="TIME", help="Longest wait. [default: depends on the state]")
@takes(_PORT)
def wait(typed: dict[str, Any], **options: str | None) -> ExitCode:
    """Wait until the servers show a state.

    STATE is one that a scenario can wait for, such as leaders-left. The exit code is 3 if the limit passes. Without
    STATE, it waits until the lab takes orders.
    """
    given = _given(**options)
    if "state" in given:
        return _give(WaitFor(wait=given), typed)
    if given:
        raise UsageError(f"--{next(iter(given))} needs a STATE, such as leaders-left")
    return terminal.wait_until_open(typed.get("port"))


@lab.command()
@takes(_PORT, OUTPUT)
def status(typed: dict[str, Any]) -> ExitCode:
    """Print the servers, the faults and the anomalies so far."""
    return terminal.status(typed)


@lab.command()
@takes(_PORT)
def end(typed: dict[str, Any]) -> ExitCode:
    """End the lab, and print its verdict.

    The exit code is that of the lab.
    """
    return terminal.end(typed.get("port"))
