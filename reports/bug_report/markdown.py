"""Writes the text of a bug report, with the sections of the project that gets it.

All text from a run stands in fenced blocks. Anywhere else, GitHub turns ``@name`` into a mention and ``#1`` into a
link, even after a backslash. Each block has a limit, and the limits add up to less than ``ISSUE_BYTES``.
"""

import re
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.harness.core.broken_rule import BrokenRule
from quorumquake.harness.core.text import count, instant, printable
from quorumquake.reports.bug_report.archive import ARCHIVE, PackedRun
from quorumquake.reports.bug_report.steps import HARNESS
from quorumquake.reports.bug_report.trackers import TIKV_HEADINGS, Headings, Topic
from quorumquake.reports.rules.section import message_lines
from quorumquake.reports.shrink.result import ShrinkResult
from quorumquake.reports.shrink.scripts import ShrunkScript, ShrunkScripts
from quorumquake.reports.shrink.views import failure_rate_words, variant_words
from quorumquake.reports.story.model import Step, Story, VersionTable
from quorumquake.reports.words.advisory import rule_heading

ISSUE_BYTES: Final = 65_536  # GitHub's limit is in characters, and a text has no more characters than bytes
_SMALL: Final = 2_000  # bytes of a block
_MEDIUM: Final = 4_000
_LARGE: Final = 7_000
_WITHOUT_STORY: Final = 9_000
_TITLE: Final = 120  # characters
_LINE: Final = 1_200  # characters
_WIDTH: Final = 110  # of sentences, because GitHub does not wrap a block
_FENCE: Final = "````"
_LIKE_FENCE: Final = re.compile("```(?=`)")
_HIDDEN: Final = "The cluster is the reporter's own, so its logs, settings and bounds of regions are left out."


class IssueFacts(NamedTuple):
    """What a bug report says besides the story. Each list has lines of plain text.

    Attributes:
        machine: the operating system and the CPU.
        settings: the servers' settings that differ from the defaults.
        verdict: the headline, and the anomalies.
        hides_cluster: whether the details of a user's cluster were removed.
        program: the steps of the program, if the report is about a program of ``fuzz``.
        broken: the broken rules of the run.
        title: a title for the issue.
        known: a sentence on each known bug that the finding matches or resembles.
        notes: paragraphs of Markdown for the steps. They must contain no text from the run.
        scenario: the text of the scenario, if the command needs one.
        scripts: the SQL to which ``shrink`` has reduced the run's findings. ``script`` is that of this report.
        variant: counts the reports of one command that have this title, from 1.
    """

    versions: list[str]
    machine: list[str]
    command: str
    settings: list[str]
    shrunk: ShrinkResult | None
    expected: list[str]
    verdict: list[str]
    hides_cluster: bool
    program: Sequence[str] = ()
    broken: Sequence[BrokenRule] = ()
    title: str = ""
    known: Sequence[str] = ()
    notes: Sequence[str] = ()
    scenario: str = ""
    variant: int = 1
    scripts: ShrunkScripts | None = None
    script: ShrunkScript | None = None

    @property
    def short_title(self) -> str:
        """The title as one line of limited length."""
        mark = f" (variant {self.variant})" if self.variant > 1 else ""
        return printable(self.title, _TITLE - len(mark)) + mark


def issue_text(
    facts: IssueFacts,
    story: Story | None,
    packed: PackedRun,
    left_out: Mapping[str, str],
    headings: Headings = TIKV_HEADINGS,
) -> str:
    """Return the body of an issue. ``left_out`` says why the archive lacks some files of the run."""
    absent = {**left_out, **dict.fromkeys(packed.too_large, "GitHub's limit leaves no room for it")}
    sections: dict[Topic, list[str]] = {
        "versions": [_fenced(facts.versions)],
        "machine": [_fenced(facts.machine)],
        "steps": _reproduction(facts),
        "expected": [_fenced(_wrapped(facts.expected))],
        "happened": [
            _fenced(_wrapped(facts.verdict)),
            *(_story_parts(story) if story else ()),
            _rules_part(facts.broken, _SMALL if story else _WITHOUT_STORY),
        ],
    }
    parts = [
        "## Bug Report",
        _fenced([facts.short_title]) if facts.title else "",
        _titled("Related known bugs", _wrapped(facts.known), _SMALL * 3 // 4),
        *(part for topic, title in headings for part in (title and f"### {title}", *sections[topic])),
        "### Attachment",
        f"`{ARCHIVE}` has these files in the folder `run`:",
        _fenced(_aligned([name, count(size, "byte")] for name, size in sorted(packed.sizes.items())), _MEDIUM),
        _titled("Not in the archive", [f"{name}: {why}" for name, why in absent.items()]),
        _HIDDEN if facts.hides_cluster else "",
    ]
    return "\n\n".join(filter(None, parts)) + "\n"


def _reproduction(facts: IssueFacts) -> list[str]:
    command = _fenced([f"unzip {ARCHIVE} && cd run", facts.command])
    parts = [HARNESS, "These commands repeat the faults, but not the timing, so a run may pass.", command]
    if facts.program:
        parts = [
            "In this program, the steps with ! show it. The archive has it as `main.go`, which needs nothing of ours.",
            _fenced(facts.program, _WITHOUT_STORY),
            HARNESS,
            "These commands repeat the program:",
            command,
        ]
    if script := facts.script:
        parts = [
            f"This SQL needs nothing but a client. It {script.frequency}.",
            _fenced(script.lines, _LARGE),
            "The archive has it, and a shell script that opens a `mysql` client for each connection:",
            _fenced([f"unzip {ARCHIVE} && cd run", script.command(Path())]),
            *parts,
        ]
    if shrunk := facts.shrunk:
        kept = variant_words(shrunk.best.kinds, shrunk.best.changes)
        parts += [f"{failure_rate_words(shrunk.best)} It is in the archive.", _fenced([f"# {kept}", shrunk.repeat])]
    settings = _folded("Settings that replace the defaults", facts.settings, _MEDIUM)
    return [*parts, *facts.notes, _short_scenario(facts), settings]


def _short_scenario(facts: IssueFacts) -> str:
    """Return the shrunk scenario, or else the run's scenario, if a block has room for all of it."""
    scenarios = {"The shrunk scenario": facts.shrunk.scenario if facts.shrunk else "", "The scenario": facts.scenario}
    for title, text in scenarios.items():
        lines = text.splitlines()
        if lines and len(text.encode()) < _SMALL and max(map(len, lines)) < _LINE:
            return _titled(title, lines)
    return ""


def _rules_part(broken: Sequence[BrokenRule], room: int) -> str:
    lines = []
    for rule in broken:
        first = rule.breaches[0]
        lines += [f"# {rule_heading(rule)}", *_wrapped([first.explanation, *rule.doubts(), *message_lines(first)])]
    return _titled("Broken rules, each with its first breach", lines, room)


def _story_parts(story: Story) -> list[str]:
    transactions = [
        [txn.label, str(txn.start_ts or "-"), str(txn.commit_ts or "-"), txn.outcome, txn.title, txn.role]
        for txn in story.transactions
    ]
    crash = [f"{story.crash.node}: {story.crash.panic}", *story.crash.backtrace] if story.crash else []
    logs = [f"{instant(line.time)} {line.node} {line.text}" for line in story.logs]
    return [
        _titled("Observed", _wrapped([story.title, story.sentence, *story.observed]), _MEDIUM),
        _titled("Inferred, not proved", _wrapped([story.cause, *story.inferred])),
        _titled("Transactions", _aligned(transactions, ["", "start_ts", "commit_ts", "outcome", "", ""])),
        _titled("Panic", crash, _MEDIUM),
        _titled("MVCC records", [line for table in story.versions for line in _version_lines(table)], _LARGE),
        _titled(
            "Faults that touched these operations or regions", _wrapped(fault.sentence for fault in story.touching)
        ),
        _folded("Requests and events", _request_lines(story.steps), _LARGE),
        _folded("Lines of the servers' logs", logs, _MEDIUM),
        _titled("Missing evidence", _wrapped(story.missing)),
    ]


def _request_lines(steps: Sequence[Step]) -> list[str]:
    """Return a line for each step, or only for the central ones if a block has no room for all."""

    def line_of(step: Step) -> str:
        return " | ".join(filter(None, [instant(step.time), step.who, step.what, step.where, step.answer, step.fault]))

    lines = [line_of(step) for step in steps]
    if len("\n".join(lines).encode()) < _LARGE:
        return lines
    return ["(only the central steps; report.html has more)", *(line_of(step) for step in steps if step.is_central)]


def _version_lines(table: VersionTable) -> list[str]:
    rows = []
    for row in table.rows:
        stores = " ".join(row.stores) + (f", but not {' '.join(row.differs)}" if row.differs else "")
        rows.append([row.kind, str(row.start_ts or "-"), str(row.commit_ts or "-"), row.writer, stores, row.mark])
    return [table.key, *_aligned(rows, ["record", "start_ts", "commit_ts", "by", "on", ""]), *_wrapped(table.notes)]


def _aligned(rows: Iterable[Sequence[str]], heading: Sequence[str] = ()) -> list[str]:
    """Return the lines of a table; none if it has no rows."""
    table = list(rows)
    table = [heading, *table] if table and heading else table
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in table]


def _wrapped(sentences: Iterable[str]) -> list[str]:
    wrapper = textwrap.TextWrapper(_WIDTH, subsequent_indent="  ", break_on_hyphens=False)
    return [line for sentence in sentences for line in wrapper.wrap(sentence[:_LARGE])]


def _titled(title: str, lines: Sequence[str], room: int = _SMALL) -> str:
    return f"**{title}**\n\n{_fenced(lines, room)}" if lines else ""


def _folded(title: str, lines: Sequence[str], room: int) -> str:
    return f"<details><summary>{title}</summary>\n\n{_fenced(lines, room)}\n\n</details>" if lines else ""


def _fenced(lines: Sequence[str], room: int = _SMALL) -> str:
    """Return a block with the first lines that fit into ``room`` bytes. No line can end the block."""
    shown = []
    for line in lines:
        text = _LIKE_FENCE.sub("``` ", printable(line, _LINE))
        room -= len(text.encode()) + 1
        if room < 0:
            shown.append(f"({count(len(lines) - len(shown), 'more line')}; see the archive)")
            break
        shown.append(text)
    return "\n".join([f"{_FENCE}text", *shown, _FENCE])
