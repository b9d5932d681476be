"""A second option with a list adds to the first."""

import click
import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.cli.parser import cli
from quorumquake.harness.core.errors import UsageError


def parsed(command, words):
    return cli.commands[command].make_context(command, words.split()).params


def options_below(command):
    for each in getattr(command, "commands", {}).values():
        yield from options_below(each)
    yield from (each for each in command.params if isinstance(each, click.Option))


@pytest.mark.parametrize(
    ("command", "words", "value"),
    [
        ("drill", "--only pd-dies --only store-dies,pd-dies", ("pd-dies", "store-dies")),
        ("guarantees", "--only a --only b", ("a", "b")),
        ("run", "--nemesis all --nemesis -kill", ("all", "-kill")),
        ("run", "--nemesis none --nemesis none", ()),
        ("run", "--seeds 1-2 --seeds 7", (1, 2, 7)),
        ("run", "--prelude split --prelude split", ("split", "split")),
        ("run", "--zones east --zones west", "east,west"),
        ("run", "--seed 1 --seed 2", 2),
    ],
)
def test_lists_add_up(command, words, value):
    assert parsed(command, words)[words.split()[0].removeprefix("--")] == value


def test_each_option_with_a_list_may_be_repeated():
    assert {each.name for each in options_below(cli) if "," in (each.metavar or "") and not each.multiple} == set()


@pytest.mark.parametrize("words", [("--nemesis", "none", "--nemesis", "kill"), ("--seeds", ""), ("--repeat", "")])
def test_a_contradiction_or_an_empty_list_is_refused(words):
    with pytest.raises(UsageError, match=words[0]):
        invoke(["run", "bank", "--dry-run", *words])
