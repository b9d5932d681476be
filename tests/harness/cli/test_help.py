"""The help on a terminal of 80 columns."""

import re

import click
import pytest

from quorumquake.harness.cli.parser import cli, invoke
from quorumquake.harness.core.errors import ExitCode

TWO_SCREENS = 48


def command_paths(command=cli, words=()):
    yield words
    if isinstance(command, click.Group):
        for name, each in command.commands.items():
            yield from command_paths(each, (*words, name))


@pytest.fixture
def printed(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")

    def run(*words):
        assert invoke(list(words)) == ExitCode.VALID
        return capsys.readouterr().out

    return run


def sections(text):
    """Return the names of the commands or options below each heading, which is cut at its parenthesis."""
    _, *parts = re.split(r"^(\w[\w ]*?)(?: \(.*\))?:$", text, flags=re.MULTILINE)
    return {
        heading: re.findall(r"^  ([a-z-]+)", body.partition("\n\n")[0], re.MULTILINE)
        for heading, body in zip(parts[::2], parts[1::2], strict=True)
    }


def test_each_command_is_listed_under_one_task_and_run_comes_first(printed):
    tasks = sections(printed("--help"))
    del tasks["Options"]
    listed = [name for names in tasks.values() for name in names]
    assert sorted(listed) == sorted(cli.commands)
    assert listed[0] == "run"
    assert "guarantees" in tasks["Test TiKV"]
    assert "isolation" in tasks["Other systems"]


@pytest.mark.parametrize("words", [["--help"], ["run", "-h"], ["run", "--help"]])
def test_the_help_has_three_examples_that_parse(printed, words):
    examples = re.findall(r"^    quorumquake (.*)", printed(*words), re.MULTILINE)
    assert len(examples) == 3
    for name, *arguments in map(str.split, examples):
        cli.commands[name].make_context(name, arguments)


def test_the_short_help_of_run_fits_two_screens_and_leads_to_the_long_one(printed):
    text = printed("run", "-h")
    assert len(text.splitlines()) <= TWO_SCREENS
    assert max(map(len, text.splitlines())) <= 80
    assert {"--cluster", "--nemesis", "--deep"} <= set(sections(text)["Common options"])
    assert "quorumquake run --help" in text
    assert printed("run", "bank", "--seed", "wrong", "-h") == text


def test_the_long_help_of_run_has_each_option_once_by_kind_of_cluster(printed):
    groups = sections(printed("run", "--help"))
    options = [each.opts[0] for each in cli.commands["run"].params[1:]]
    assert sorted(name for names in groups.values() for name in names) == sorted([*options, "-h", "--help"])
    general = {"--cluster", "--seed", "--config", "--seeds", "--repeat", "--scenario", "--help", "-h"}
    assert set(groups["Options"]) == general, "a new option needs a group"
    assert "--nodes" in groups["The simulated cluster"]
    assert "--kv-image" in groups["TiKV in Docker"]
    assert {"--isolation", "--target"} <= set(groups["Other systems"])


@pytest.mark.parametrize("words", list(command_paths()), ids=" ".join)
def test_every_help_fits_the_terminal_cuts_no_summary_and_names_no_file_of_the_repository(printed, words):
    text = printed(*words, "--help")
    assert max(map(len, text.splitlines())) <= 80
    assert not re.search(r"[a-z,]\.\.\.$", text, re.MULTILINE)
    assert not re.search(r"docs/|tests/|\.md\b", text)
