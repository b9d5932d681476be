"""The help on a terminal of 80 columns."""

import re
import shlex

import click
import pytest

from quorumquake import BUGS, WORKLOADS
from quorumquake.harness.cli.parser import cli, invoke
from quorumquake.harness.config.option_types import ISOLATION_LEVELS
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.guarantees.promises import GUARANTEES
from quorumquake.harness.past_bugs.command import SCENARIOS
from quorumquake.harness.records.drill.table import FAILURES
from tests.support.forked import quorumquake

FILES = (
    "known.toml",
    "hosts.toml",
    "target/debug/tikv-server",
    "tikv",
    "base",
    "pr.diff",
    "topology.yaml",
)  # which the examples expect to exist


def command_paths(command=cli, words=()):
    yield words
    if isinstance(command, click.Group):
        for name, each in command.commands.items():
            yield from command_paths(each, (*words, name))


every_command = pytest.mark.parametrize("words", list(command_paths()), ids=" ".join)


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


def test_each_command_is_listed_under_one_task(printed):
    tasks = sections(printed("--help"))
    del tasks["Options"]
    listed = [name for names in tasks.values() for name in names]
    assert sorted(listed) == sorted(cli.commands)


def examples(text):
    """Return the words of each example, without the program's name and without a redirection."""
    return [shlex.split(line.partition(" >")[0]) for line in re.findall(r"^    quorumquake (.*)", text, re.MULTILINE)]


def option_names(text):
    return set(re.findall(r"^  (--[a-z-]+)", text.partition("    quorumquake ")[2], re.MULTILINE)) - {"--help"}


def parsed(words):
    """Parse a command line without running it, and return its values by name."""
    command, rest = cli, list(words)
    while isinstance(command, click.Group):
        is_named = command.name != "lab" or (rest and rest[0] in command.commands)
        command = command.commands[rest.pop(0) if is_named else "start"]
    return command.make_context(command.name, rest).params


@every_command
def test_every_help_fits_the_terminal_and_has_examples_that_parse(printed, words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for file in map(tmp_path.joinpath, FILES):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    short, whole = printed(*words, "-h"), printed(*words, "--help")
    assert max(map(len, (short + whole).splitlines())) <= 80
    assert option_names(short) <= option_names(whole)
    omits = option_names(short) != option_names(whole)
    assert (f"`{' '.join(['quorumquake', *words])} --help`" in short) == omits
    found = examples(short)
    assert found == examples(whole)
    assert any(tuple(each[: len(words)]) == words for each in found)
    for given in map(parsed, found):
        assert given.get("workload") in (None, *WORKLOADS)
        assert {given.get("bug"), *given.get("bugs", ())} <= {None, *BUGS}
        assert set(given.get("only") or ()) <= {*(each.name for each in GUARANTEES), *ISOLATION_LEVELS, *FAILURES}
        assert set(given.get("names", ())) <= {file.stem for file in SCENARIOS.iterdir()}


@pytest.mark.long
@pytest.mark.parametrize("words", [(), ("run",)], ids=" ".join)
def test_the_examples_of_run_that_need_no_running_cluster_can_be_planned(printed, words, tmp_path):
    planned = [each for each in examples(printed(*words, "-h")) if "://" not in " ".join(each)]
    assert planned
    for each in planned:
        done = quorumquake(*each, "--dry-run", cwd=tmp_path, DOCKER_HOST=f"unix://{tmp_path}/no-engine")
        assert done.returncode == ExitCode.VALID, done.stderr


def test_the_short_help_of_run_omits_options(printed):
    assert set() < option_names(printed("run", "-h")) < option_names(printed("run", "--help"))


def test_a_shortened_text_keeps_the_default_of_its_command(printed):
    assert re.search(r"--time-limit TIME .*\[default: 10m\]", printed("fuzz", "-h"))


def test_the_short_help_ignores_the_rest_of_the_command_line(printed):
    assert printed("run", "bank", "--seed", "wrong", "-h") == printed("run", "-h")


def test_the_long_help_of_run_has_each_option_once_by_kind_of_cluster(printed):
    groups = sections(printed("run", "--help"))
    options = [each.opts[0] for each in cli.commands["run"].params[1:]]
    assert sorted(name for names in groups.values() for name in names) == sorted([*options, "-h", "--help"])
    assert not any({"--nodes", "--kv-image"} <= set(names) for names in groups.values())
