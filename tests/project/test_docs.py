"""The commands, links and generated tables of the pages agree with the program."""

import ast
import functools
import re
import shlex
from pathlib import Path

import click
import pytest

from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.cli.parser import cli, invoke
from quorumquake.harness.config.options import IN_FILE, RESERVED
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.nemesis.registry import NEMESES, NemesisOption
from quorumquake.workloads.parts.registry import mistakes, workload_class
from tests.project import reference_tables

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = sorted([*ROOT.glob("*.md"), *DOCS.rglob("*.md")])
SOURCES = (".py", ".j2", ".js", ".toml", ".go", ".rs")

OPTIONS = (DOCS / "commands.md").read_text()


# Commands.


def command_lines():
    for page in PAGES:
        for number, raw in enumerate(page.read_text().replace(" \\\n", " ").splitlines(), start=1):
            if not raw.startswith("    ") or raw.endswith("[options]"):
                continue  # prose, or a pattern
            line = raw.strip().removeprefix("- ").removeprefix("run: ").removeprefix(".venv/bin/")
            for part in re.split(r" · ", line):
                if part.startswith("quorumquake "):
                    yield pytest.param(part, id=f"{page.name}:{number}")


def with_start(words):
    """Add the command that ``lab`` takes if none is named."""
    is_named = words[:1] != ["lab"] or set(words[1:2]) & {*cli.commands["lab"].commands}
    return words if is_named else ["lab", "start", *words[1:]]


def parse(line):
    """Parse the command line, callbacks and all, without running the command."""
    line = line.partition("  #")[0].partition(" >")[0].replace("[", "").replace("]", "")
    line = line.replace("--hosts hosts.toml", f"--hosts {__file__}")  # the reader has drafted it
    line = re.sub(r"(--(?:cacert|cert|key|topology|diff|\w+-binary)) \S+", lambda given: f"{given[1]} {__file__}", line)
    line = re.sub(r"--against \./\S+", lambda _: f"--against {__file__}", line)
    line = re.sub(r"\$\{\{.+?\}\}|\$\w+", "7", line)
    words = with_start(shlex.split(line, comments=True)[1:])
    name, command, rest = cli.resolve_command(click.Context(cli), words)
    assert name is not None
    assert command is not None
    if isinstance(command, click.Group) and rest:
        name, command, rest = command.resolve_command(click.Context(command), rest)
    with command.make_context(name, list(rest)) as context:
        return name, context.params


LINES = list(command_lines())


def test_the_documentation_has_command_lines():
    assert len(LINES) > 15


@pytest.mark.parametrize("line", LINES)
def test_command_lines_are_valid(line):
    name, given = parse(line)
    if name != "run" or given["workload"] in (None, "WORKLOAD"):  # a scenario has a workload of its own
        return
    assert ":" in given["workload"] or workload_class(given["workload"])  # the reader has written one with a colon
    assert given["bug"] is None or given["bug"] in {**BUGS, **mistakes()}
    NemesisOption.of(name for name in given["nemesis"] or () if name != "none")


@pytest.mark.parametrize(
    "line", ["quorumquake run bank --sede 7", "quorumquake rune bank", "quorumquake check", "quorumquake cluster dwon"]
)
def test_a_wrong_command_line_is_detected(line):
    with pytest.raises(click.ClickException):
        parse(line)


def quoted_commands(text):
    """The command lines between backticks; they may lack arguments, and have placeholders."""
    return re.findall(r"`(quorumquake [a-z][^`]*)`", " ".join(text.split()))


def wrong_word(line):
    """The first word that is no command, no option of its command or no choice of its argument; None if all are."""
    command, words = cli, with_start(line.split()[1:])
    while words and isinstance(command, click.Group) and words[0].islower():
        if words[0] not in command.commands:
            return words[0]
        command = command.commands[words.pop(0)]
    options = {"--help", *(name for parameter in command.params for name in parameter.opts)}
    choices = getattr(command.params[0].type, "choices", ()) if command.params else ()
    if choices and words and re.fullmatch(r"[a-z]+", words[0]) and words[0] not in choices:
        return words[0]
    return next((word for word in words if word.startswith("--") and word not in options), None)


def test_commands_in_sentences_of_pages_help_texts_and_messages_exist():
    texts = [page.read_text() for page in PAGES]
    for package in (path for path in (ROOT / "quorumquake").iterdir() if path.is_symlink()):
        sources = (path.read_text() for path in package.resolve().rglob("*.py"))
        texts += [source for source in sources if "`quorumquake " in source]
    lines = {line for text in texts for line in quoted_commands(text)}
    assert {"quorumquake list faults", "quorumquake cluster down {name}"} <= lines
    assert {line: word for line in lines if (word := wrong_word(line))} == {}


@pytest.mark.parametrize("words", ["lsit", "list fault", "cluster hael", "check --seed"])
def test_a_wrong_command_in_a_sentence_is_detected(words):
    assert wrong_word(f"quorumquake {words}") == words.split()[-1]


def test_list_takes_the_documented_names(capsys):
    names = re.findall(r"`list \[(.+?)\]`", OPTIONS)[0].split("|")
    for name in names:
        assert invoke(["list", name]) == ExitCode.VALID
    capsys.readouterr()
    invoke(["list", "faults"])
    assert [line.split()[0] for line in capsys.readouterr().out.splitlines()] == [*NEMESES, "all", "deep"]


# Files and links.


@functools.cache
def anchors(page):
    """The anchors of a page: its own, and those that GitHub makes for the headings."""
    text = page.read_text()
    made = {reference_tables.anchor_of(heading) for heading in re.findall(r"^#+ (.+)", text, re.MULTILINE)}
    return made | set(re.findall(r'<a id="([\w-]+)"></a>', text))


@pytest.mark.parametrize("page", [*PAGES, *sorted(ROOT.glob("tests/recipes/*.md"))], ids=lambda page: page.name)
def test_links_lead_to_files_and_headings(page):
    for target, heading in re.findall(r"\]\(([^)#]*)#?([^)]*)\)", page.read_text()):
        if "://" not in target:
            there = page.parent / target if target else page
            assert there.exists(), target
            assert not heading or heading in anchors(there), f"{target}#{heading}"


def test_the_index_has_every_page():
    index, findings = (DOCS / "README.md").read_text(), (DOCS / "findings.md").read_text()
    lists = {page: findings if page.parent.name == "findings" else index for page in DOCS.rglob("*.md")}
    assert [page.name for page, text in lists.items() if f"]({page.relative_to(DOCS)})" not in text] == ["README.md"]


# Tables that come from the code.


@pytest.mark.long
def test_the_generated_tables_are_current():
    texts = {page.name: page.read_text() for page in DOCS.rglob("*.md")}
    assert [name for name, text in texts.items() if reference_tables.refreshed(text) != text] == [], "run `make docs`"
    marked = [found[2] for text in texts.values() for found in reference_tables.MARKED.finditer(text)]
    assert sorted(marked) == sorted(reference_tables.TABLES)


def test_a_stale_table_is_written_again():
    text = reference_tables.refreshed("before\n<!-- generated: faults -->\n| `gone` |\n<!-- end -->\nafter\n")
    assert "`gone`" not in text
    assert "- `clock` (`clock-skew`, `clock-drift`): " in text
    assert (text.split()[0], text.split()[-1]) == ("before", "after")


@functools.cache
def sources():
    """The texts of the program, its examples and its benchmarks."""
    folders = [path.resolve() for path in (ROOT / "quorumquake").iterdir() if path.is_symlink()]
    files = [path for folder in (*folders, ROOT / "benchmarks") for path in folder.rglob("*") if path.suffix in SOURCES]
    return {path: path.read_text() for path in (*files, ROOT / "Makefile", ROOT / "Dockerfile")}


def leads_to_text(link):
    page, _, anchor = link.partition("#")
    return (ROOT / page).is_file() and (not anchor or anchor in anchors(ROOT / page))


def test_the_links_in_messages_and_comments_lead_to_their_text():
    links = {link for text in sources().values() for link in re.findall(r"(?<!/)docs/[\w/-]+\.md[#\w-]*", text)}
    assert {"docs/compatibility.md", "docs/checks.md#stalls"} <= links
    assert [link for link in links if not leads_to_text(link)] == []


def test_the_links_that_results_give_for_known_bugs_lead_to_their_text():
    links = [each.link for each in shipped_findings().values() if not each.link.startswith("https://")]
    assert links
    assert [link for link in links if not leads_to_text(link)] == []


@pytest.mark.long
def test_the_fields_that_the_references_define_are_in_the_source():
    pages = ("formats", "driver-protocol", "drill-reference", "fuzz-reference", "gate-files", "scenario-reference")
    text = "".join((DOCS / f"{page}.md").read_text() for page in pages)
    fields = set(re.findall(r"`([a-z]+(?:_[a-z0-9]+)+)`", text)) - {"latency_ms"}  # a column of the reader's sheet
    assert len(fields) > 100
    assert fields - set(re.findall(r"\w+", "\n".join(sources().values()))) == set()


def test_the_titles_that_messages_name_are_in_the_manual():
    trees = [ast.parse(text) for path, text in sources().items() if path.suffix == ".py" and "manual" in text]
    texts = [str(node.value) for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Constant)]
    titles = {title for text in texts for title in re.findall(r"'([^']+)' in the manual", " ".join(text.split()))}
    assert {"Hosts files", "Accept a known bug"} <= titles
    for title in titles:
        assert reference_tables.link_to(title)


@pytest.mark.parametrize("link", ["docs/gone.md", "docs/faults.md#gone"])
def test_a_broken_link_is_detected(link):
    assert not leads_to_text(link)


# Options.


RUN = {parameter.opts[0]: parameter for parameter in cli.commands["run"].params if isinstance(parameter, click.Option)}


def test_every_key_of_the_file_is_an_option():
    once = {"--details", "--config", "--dry-run", "--seeds", "--repeat", "--junit", "--scenario", "--save-scenario"}
    once |= {"--kv-binary", "--pd-binary", "--tidb-binary", "--jobs", "--watch", "--port", "--markdown"}
    assert {f"--{key}" for key in IN_FILE if key not in RESERVED} == set(RUN) - once


def test_the_scenario_in_the_documentation_is_valid(tmp_path):
    text = (DOCS / "scenarios.md").read_text() + (DOCS / "scenario-reference.md").read_text()
    by_hand, link, ordered, operations = re.findall(r"```toml\n(.*?)```", text, re.DOTALL)
    steps = [f"scenario = 1\nfaults = [\n{each}]" for each in (link, ordered)]
    for scenario, faults in zip((by_hand, *steps), (2, 1, 2), strict=True):
        (tmp_path / "a.toml").write_text(scenario)
        assert len(plan_run(read_scenario(tmp_path / "a.toml", {}).spec).schedule.faults) == faults
    (tmp_path / "b.toml").write_text(f'scenario = 1\nworkload = "append"\n{operations}\nfaults = []')
    assert len(read_scenario(tmp_path / "b.toml", {}).spec.operations or ()) == 2


# Benchmarks.


def test_every_documented_benchmark_exists():
    page = (DOCS / "results.md").read_text()
    named = re.findall(r"`bench_(\w+)\.py([^`]*)`", page)
    assert len(named) >= 8
    for name, arguments in named:
        script = (ROOT / "benchmarks" / f"bench_{name}.py").read_text()
        for option in re.findall(r"--\w+", arguments):
            assert option in script, (name, option)
