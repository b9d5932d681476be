"""Writes the tables and lists of the manual that come from the code. ``make docs`` runs it.

A page marks each such table with ``<!-- generated: NAME -->`` and ``<!-- end -->``; ``TABLES`` has the names.
"""

import re
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import get_args

import click

from quorumquake.checkers.anomalies import ANOMALIES, GROUPS, rests_on_time
from quorumquake.checkers.shipped.programs import PROVABLE
from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.sim.states import STATES
from quorumquake.harness.campaigns.job_plan import plan_jobs
from quorumquake.harness.cli.help_layout import COMMANDS_BY_TASK, options_by_heading
from quorumquake.harness.cli.parser import cli
from quorumquake.harness.config.option_table import Group
from quorumquake.harness.config.options import IN_FILE
from quorumquake.harness.core.known import fix_words, link_label
from quorumquake.harness.explore.rounds.command import demand_of_round
from quorumquake.harness.explore.rounds.deep_run import round_spec
from quorumquake.harness.explore.rounds.draw import draw_sample
from quorumquake.harness.explore.rounds.left_out import TRIGGERS
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.guarantees.promises import GUARANTEES
from quorumquake.harness.records.shipped import Component, Harm, ShippedFinding, shipped_findings
from quorumquake.harness.system.memory import GB
from quorumquake.nemesis.registry import NEMESES
from quorumquake.workloads.parts.registry import WORKLOADS, summary

DOCS = Path(__file__).resolve().parents[2] / "docs"
MARKED = re.compile(r"(<!-- generated: ([\w-]+) -->\n).*?(<!-- end -->)", re.DOTALL)
USUAL_CLAIM = "strict-serializable"
ORDER_WORDS = {"process": "the order of one process", "realtime": "real time"}


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table in Markdown."""
    first, *others = (f"| {' | '.join(cells)} |\n" for cells in (head, *rows))
    return first + "|---" * len(head) + "|\n" + "".join(others)


def code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def wrapped(text: str) -> str:
    """Break a paragraph into lines."""
    return textwrap.fill(text, 120, break_on_hyphens=False, break_long_words=False) + "\n"


def items(lines: Iterable[str]) -> str:
    """Return a list in Markdown."""
    return "".join(f"- {line}\n" for line in lines)


def options_of(command: click.Command) -> list[click.Option]:
    return [each for each in command.params if isinstance(each, click.Option)]


def anchor_of(heading: str) -> str:
    """Return the anchor that GitHub and MkDocs make for a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def has_section(page: str, title: str) -> bool:
    """Return whether a page has this heading outside its generated parts."""
    return f"## {title}\n" in MARKED.sub("", page)


def link_to(title: str) -> str:
    """Return a link to the page of the manual with this title, or else to the only section with this heading."""
    pages = {page.name: page.read_text(encoding="utf-8") for page in DOCS.glob("*.md")}
    found = [name for name, text in pages.items() if text.startswith(f"# {title}\n")]
    found = found or [f"{name}#{anchor_of(title)}" for name, text in pages.items() if has_section(text, title)]
    if len(found) != 1:
        raise LookupError(f"the help names {title!r}, but {len(found)} pages or sections have this title")
    return f"[{title}]({found[0]})"


def as_markdown(help_text: str) -> str:
    """Format the options and URLs in a help text as code, and turn the titles of pages into links."""
    text = re.sub(r"--[a-z-]+|\w+://[^\s,)]*(?<![.:])", r"`\g<0>`", help_text)
    return re.sub(r"'([^']+)' in the manual", lambda found: link_to(found[1]), text)


def sentence(option: click.Option) -> str:
    """Return the help of an option without its default, as Markdown."""
    return as_markdown((option.help or "").partition(" [default")[0])


def meaning(option: click.Option) -> str:
    """Return what an option does, which values it takes, and its default."""
    name, metavar = option.opts[0].removeprefix("--"), option.metavar or ""
    is_of_run = name in IN_FILE and option in cli.commands["run"].params  # other commands may have other bounds
    bounds = re.search(r"number (from \d+ to \d{1,15})$", IN_FILE[name].type.expected) if is_of_run else None
    values = f"One of {code(metavar.split('|'))}" if re.fullmatch(r"[a-z-]+(\|[a-z-]+)+", metavar) else ""
    values = values or (bounds[1].capitalize() if bounds else "")
    stated = re.search(r"\[default: (.*)\]", option.help or "")
    default = stated[1] if stated else str(option.default) if option.show_default else ""
    default = re.sub(r"--[a-z-]+", r"`\g<0>`", default)
    return " ".join(filter(None, (sentence(option), values and f"{values}.", default and f"Default: {default}.")))


def option_list(options: Iterable[click.Option]) -> str:
    return items(f"{code(option.opts[:1])}: {meaning(option)}" for option in options)


def run_options() -> str:
    sections = []
    for heading, options in options_by_heading(cli.commands["run"].params).items():
        title = "General" if heading == Group.GENERAL else heading.partition(" (")[0]
        sections.append(f"### {title}\n\n{option_list(options)}")
    return "\n".join(sections)


def leaves(command: click.Command, words: str) -> Iterator[tuple[str, click.Command]]:
    """Yield the subcommands of a command, or the command if it has none, each with the words that call it."""
    if isinstance(command, click.Group):
        for name, each in command.commands.items():
            yield from leaves(each, f"{words} {name}")
    else:
        yield words, command


def command_section(words: str, command: click.Command, explained: set[tuple[str, str]]) -> str:
    """Describe a command, and those of its options that ``explained`` lacks. Adds them to ``explained``.

    An option that ``run`` lacks is explained again if it has another default.
    """
    of_run = {(each.opts[0], sentence(each)) for each in options_of(cli.commands["run"])}
    options = [each for each in options_of(command) if (each.opts[0], sentence(each)) not in of_run]
    own = {(each.opts[0], meaning(each)): each for each in options}
    new = [option for key, option in own.items() if key not in explained]
    explained.update(own)
    context = click.Context(command)
    arguments = [each.make_metavar(context) for each in command.params if isinstance(each, click.Argument)]
    usage = " ".join([words, *arguments])
    parts = [f"### `{usage}`\n", wrapped(as_markdown(" ".join(command.help.split()))), option_list(new)]
    return "\n".join(filter(None, parts))


def other_commands() -> str:
    """Describe all commands but ``run``, in the order of the help. Each option is explained once."""
    explained: set[tuple[str, str]] = set()
    names = [name for names in COMMANDS_BY_TASK.values() for name in names if name != "run"]
    return "\n".join(command_section(*leaf, explained) for name in names for leaf in leaves(cli.commands[name], name))


def faults() -> str:
    lines = [
        f"`{name}`{f' ({code(each.kinds)})' if each.kinds != (name,) else ''}: {each.summary}."
        for name, each in NEMESES.items()
    ]
    in_all = code(name for name, each in NEMESES.items() if each.in_all and name != "connection-cut")
    return items(lines) + "\n" + wrapped(f"The set `all` has {in_all}, and on SQL also `connection-cut`.")


def workloads() -> str:
    return items(
        f"`{name}`{'' if each.claim == USUAL_CLAIM else f' ({each.claim})'}: {summary(each)}."
        for name, each in WORKLOADS.items()
    )


def workload_options() -> str:
    """List the options, each with the workloads that share its default. The mistakes have a list of their own."""
    users: dict[tuple[str, str], dict[str, list[str]]] = {}
    for name, workload in WORKLOADS.items():
        for option in workload.OPTIONS:
            if option.name != "mistake":
                text = option.help + (f": {code(option.choices)}" if option.choices else "")
                users.setdefault((option.name, text), {}).setdefault(str(option.default), []).append(name)
    return items(
        f"`{name}`: {text} ({'; '.join(f'{default} in {code(names)}' for default, names in defaults.items())})."
        for (name, text), defaults in users.items()
    )


def mistakes() -> str:
    return items(
        f"`{mistake}` (`{name}`): {text}"
        for name, workload in WORKLOADS.items()
        for mistake, text in workload.MISTAKES.items()
    )


def anomalies() -> str:
    sections = []
    for title, group in GROUPS.items():
        lines = [
            f"`{name}`{f' ({entry.breaks})' if entry.breaks else ''}: {short_sentence(name)}"
            for name, entry in group.items()
        ]
        checkers = dict.fromkeys(name for entry in group.values() for name in entry.checkers.split(", "))
        sections.append(f"## {title}\n\n{items(lines)}\n{wrapped(f'Checkers: {code(checkers)}.')}")
    return "\n".join(sections)


def short_sentence(anomaly: str) -> str:
    """Return the sentence of an anomaly. One that only adds an order to a cycle refers to that cycle."""
    text = ANOMALIES[anomaly].sentence
    cycle, _, order = anomaly.rpartition("-")
    if order in ORDER_WORDS and cycle in ANOMALIES and text.startswith(ANOMALIES[cycle].sentence):
        return f"`{cycle}`, by {ORDER_WORDS[order]}."
    return text


def bugs() -> str:
    origins = {name: bug.seen_in.partition(" (")[0] for name, bug in BUGS.items()}
    return items(f"`{name}` ({origin})" if "#" in origin else f"`{name}`" for name, origin in origins.items())


def promises() -> str:
    rows = [
        (code([each.name]), each.promise, code(dict.fromkeys(name for name, _ in each.workloads)))
        for each in GUARANTEES
    ]
    return table(("name", "guarantee", "workloads"), rows)


def states() -> str:
    return wrapped(f"{code(STATES)}.")


def report_links(finding: ShippedFinding) -> str:
    reports = filter(None, (finding.report, *finding.further_reports))
    return ", ".join(f"[{link_label(each)}]({each})" for each in reports) or finding.remark


def under_only_new(finding: ShippedFinding) -> str:
    proofs = [name for name, ids in (("runs", acceptable_findings()), ("programs", PROVABLE)) if finding.id in ids]
    words = [f"accepts it in {' and '.join(proofs)}"] if proofs else []
    own = [each for each in TRIGGERS if each.finding == finding.id]
    unless = [[f" unless it has `--{a} {b}`" for a, b in each.harmless_with.items()] for each in own]
    if triggers := [each.what + "".join(clauses) for each, clauses in zip(own, unless, strict=True)]:
        words.append(f"a search leaves out {', and '.join(triggers)}")
    return "; ".join([*words, *filter(None, [finding.not_drawn])])


# Released versions of docs/findings.md had these headings too. Each anchor leads to the row of this finding.
FORMER_ANCHORS = {
    "pd-without-leader": "seen-once-pd-without-a-leader-after-a-rolling-restart",
    "unlisted-check": "found-by-fuzz",
    "rust-skips-keys": "client-rust",
}


def finding_link(finding: ShippedFinding) -> str:
    return f"[{finding.title}](findings/{finding.id}.md)"


def command_of(finding: ShippedFinding) -> str:
    """Return the command on a finding's page, without the options that name our build."""
    page = re.sub(r" \\\n +", " ", (DOCS / f"findings/{finding.id}.md").read_text(encoding="utf-8"))
    if "No command" in page:
        return "none; its page says how we met it"
    if "quorumquake-standin/" in page:
        return "it needs our mock of TiKV; see its page"
    commands = re.findall(r"^    quorumquake ((?:run|fuzz) .+)", page, re.MULTILINE)
    if not commands:
        return "a short program on its page"
    return code([re.sub(r" --(?:pd-image|kv-image|version) \S+", "", commands[0])])


def finding_row(finding: ShippedFinding) -> tuple[str, ...]:
    anchors = "".join(f'<a id="{name}"></a>' for name in (finding.section, FORMER_ANCHORS.get(finding.id)) if name)
    state = fix_words(finding.fixed_in, finding.fixed_on) or "no fix known"
    return anchors + finding_link(finding), finding.harm, state, command_of(finding)


def findings() -> str:
    """Return a table for each owner, which begins with the gravest harm."""
    seen = [each for each in shipped_findings().values() if each.seen]
    seen.sort(key=lambda each: get_args(Harm).index(each.harm))
    rows = {owner: [finding_row(each) for each in seen if each.component == owner] for owner in get_args(Component)}
    head = ("finding", "harm", "state", "command")
    return "\n".join(f"## In {owner}\n\n{table(head, own)}" for owner, own in rows.items() if own)


def only_new() -> str:
    seen = [each for each in shipped_findings().values() if each.seen]
    return table(("finding", "`--only-new`"), [(finding_link(each), under_only_new(each)) for each in seen])


def unseen_findings() -> str:
    rows = [
        (each.title, each.read, ", ".join(each.fixed_in), report_links(each), under_only_new(each))
        for each in shipped_findings().values()
        if not each.seen
    ]
    return table(("bug", "releases, by their source", "fixed in", "upstream report", "`--only-new`"), rows)


def job_plans() -> str:
    """Return what ``explore --dry-run`` prints on a machine with eight cores."""
    sample = RoundOrder(0, draw_sample(RoundsTally(1, None, {})), 90, {})
    plan = plan_jobs(Capacity(tuple(range(8)), 30 * GB), demand_of_round(round_spec(sample)))
    return "```text\n" + "\n".join(plan.lines()) + "\n```\n"


def timed_anomalies() -> str:
    return wrapped(f"These anomalies rest on time: {code(filter(rests_on_time, ANOMALIES))}.")


TABLES: dict[str, Callable[[], str]] = {
    "options": run_options,
    "commands": other_commands,
    "faults": faults,
    "workloads": workloads,
    "workload-options": workload_options,
    "mistakes": mistakes,
    "anomalies": anomalies,
    "bugs": bugs,
    "job-plans": job_plans,
    "timed-anomalies": timed_anomalies,
    "promises": promises,
    "states": states,
    "findings": findings,
    "only-new": only_new,
    "unseen-findings": unseen_findings,
}


def refreshed(text: str) -> str:
    """Return the text of a page with its marked tables as the code has them now."""
    return MARKED.sub(lambda found: f"{found[1]}\n{TABLES[found[2]]()}\n{found[3]}", text)


if __name__ == "__main__":
    for page in DOCS.rglob("*.md"):
        before = page.read_text(encoding="utf-8")
        if (after := refreshed(before)) != before:
            page.write_text(after, encoding="utf-8")
