"""The shipped findings, and the releases that have each. Checkers and clusters both need to know them."""

import re
import tomllib
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.text import listed
from quorumquake.harness.system.version_numbers import Version, parse_version

Component = Literal["TiKV", "PD", "TiDB", "client-go", "client-rust", "PostgreSQL"]
# The gravest harm comes first.
Harm = Literal["lost write", "wrong read", "false failure", "outage", "crash", "failed call", "wrong timestamp"]
Trials = Literal["runs", "programs"]  # the two kinds of trials in a search

PAGE: Final = "docs/findings.md"
_LIST: Final = Path(__file__).parents[2] / "checkers" / "shipped" / "findings.toml"
_PSEUDO_VERSION: Final = re.compile(r"(?:.+\.)?(\d{14})-[0-9a-f]{12}")  # its suffix has the time of the commit


class Symptom(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How a finding shows in a run. An anomaly with this symptom resembles the finding.

    Attributes:
        anomalies: the names that the anomaly may have.
        kind: its ``Facts.kind``, or the label of its rule.
        message: a part of its ``Facts.message``, or of the last lines of a driver; ``*`` stands for any text.
        fault: a word that the kind or the plan of a fault of the run must have.
        commits: the values that ``--commit`` may have; any if there are none.
        setting: a line of TOML that the settings of the stores must have, if the run has recorded them.
    """

    anomalies: tuple[str, ...]
    kind: str = ""
    message: str = ""
    fault: str = ""
    commits: tuple[str, ...] = ()
    setting: str = ""


class ShippedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of ``findings.toml``.

    Attributes:
        id: its name in stored results. It never changes.
        title: the bug in a few words.
        component: the program that has the bug.
        section: the anchor of its row in docs/findings.md. Stored results link to the anchor, so it never changes.
        seen: the versions of the component on which we saw it; none if we have only read of it.
        harm: the worst harm that we saw; None if we have only read of the bug.
        drawn_in: the rounds in which ``explore`` can meet it. Each kind needs a proof, or must leave its trigger out.
        not_drawn: why no round of ``explore`` reports it.
        servers: for a client library, the versions of TiKV with which we saw it.
        read: the releases in whose source we have read its cause, as a phrase.
        report: the address of the upstream report; empty if we found none.
        further_reports: the addresses of other reports of the same bug.
        remark: what the table says about other reports, as Markdown.
        since: the first version with the bug in each line of releases; none if it is older than all that we support,
            or if we do not know. A line without an entry has the bug if it is newer than all entries.
        fixed_in: the first version with the fix, in the same form.
        fixed_on: the upstream branches that have the fix, if no release has it yet. It changes no verdict, because the
            version of a branch's build does not tell whether it has the fix.
        symptom: how it shows in a run; None if no run can show it, or only in a way that many bugs share.
    """

    id: str
    title: str
    component: Component
    section: str
    seen: tuple[str, ...]
    harm: Harm | None = None
    drawn_in: tuple[Trials, ...] = ()
    not_drawn: str = ""
    servers: tuple[str, ...] = ()
    read: str = ""
    report: str = ""
    further_reports: tuple[str, ...] = ()
    remark: str = "none found"
    since: tuple[str, ...] = ()
    fixed_in: tuple[str, ...] = ()
    fixed_on: tuple[str, ...] = ()
    symptom: Symptom | None = None

    @property
    def versions(self) -> str:
        """The versions on which we saw it, as a phrase without the name of the component."""
        return listed(self.seen) + (f", with {listed(self.servers)}" if self.servers else "")

    @property
    def link(self) -> str:
        """The upstream report, or else the bug's row in docs/findings.md."""
        return self.report or f"{PAGE}#{self.section}"

    def affects(self, version: str) -> bool:
        """Return whether a version of the component, or the tag of an image, certainly has the bug."""
        return parse_version(version) is not None and self.is_expected_in(version)

    def is_expected_in(self, version: str) -> bool:
        """Return whether a version is expected to have the bug. Without a fix, that includes ``nightly``."""
        return not is_before(version, self.since) and (not self.fixed_in or is_before(version, self.fixed_in))

    def spares(self, version: str) -> bool:
        """Return whether a version certainly lacks the bug, because it is too old or has the fix."""
        tested = parse_version(version)
        if tested is None or self.is_expected_in(version):
            return False
        if is_before(version, self.since):
            return True
        fix = _entry_for(tested, self.fixed_in)
        is_preview = tested.suffix and not (_commit_time(tested) and _commit_time(fix))
        return not is_preview or tested.numbers > fix.numbers

    def resemblance(self, versions: Sequence[str] = ()) -> Recognition | None:
        """Return the label of an anomaly that has only the symptom; None if none of these versions can have the bug."""
        return None if versions and all(map(self.spares, versions)) else self._label("resembles")

    def match(self, versions: Sequence[str]) -> Recognition | None:
        """Return the label of an anomaly whose record proves this cause, on these versions of the component.

        If the bug has a fix, the anomaly is known only if each version certainly lacks it. Versions that are all older
        than the bug get no label.
        """
        new_enough = [version for version in versions or [""] if not is_before(version, self.since)]
        if not new_enough:
            return None
        return self._label("matches" if all(map(self.is_expected_in, new_enough)) else "regression")

    def _label(self, relation: Literal["matches", "resembles", "regression"]) -> Recognition:
        seen, read = (f"{self.component} {phrase}" if phrase else "" for phrase in (self.versions, self.read))
        return Recognition(self.id, self.title, self.link, seen, relation, read, self.fixed_in, self.fixed_on)


@cache
def shipped_findings() -> Mapping[str, ShippedFinding]:
    """Return the shipped findings by their ids, in the order of the manual."""
    content = tomllib.loads(_LIST.read_text(encoding="utf-8"))
    return {finding.id: finding for finding in msgspec.convert(content["finding"], list[ShippedFinding])}


def is_before(version: str, firsts: Sequence[str]) -> bool:
    """Return whether a version is certainly older than a change. ``firsts`` has its first version in each line."""
    tested = parse_version(version)
    if tested is None or not firsts:
        return False
    first = _entry_for(tested, firsts)
    if _commit_time(tested) and _commit_time(first):
        return _commit_time(tested) < _commit_time(first)
    # Many nightly builds share a version, such as 9.0.0-beta.2. So a preview of that release may have the change.
    return tested.numbers < first.numbers


def numbers_of(version: str) -> tuple[int, ...]:
    """Return the three numbers of a version; none for a word such as ``nightly``."""
    return tested.numbers if (tested := parse_version(version)) else ()


def _entry_for(tested: Version, firsts: Sequence[str]) -> Version:
    """Return the entry in the tested line of releases, or else the newest one."""
    entries = [entry for entry in map(parse_version, firsts) if entry]
    in_line = [entry for entry in entries if entry.numbers[:2] == tested.numbers[:2]]
    return max(in_line or entries, key=lambda entry: entry.numbers)


def _commit_time(version: Version) -> str:
    """Return the time in the pseudo-version of a Go module; empty for any other version."""
    return found[1] if (found := _PSEUDO_VERSION.fullmatch(version.suffix)) else ""
