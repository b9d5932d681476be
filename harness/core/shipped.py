"""The shipped findings, and the releases that have each. Checkers and clusters both need to know them."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.text import listed

Component = Literal["TiKV", "PD", "client-go", "client-rust", "PostgreSQL"]

PAGE: Final = "docs/findings.md"
_LIST: Final = Path(__file__).parents[2] / "checkers" / "shipped" / "findings.toml"
# A release, a preview, or the pseudo-version of a Go module, which has the time of its commit.
_VERSION: Final = re.compile(r"v?(\d+)\.(\d+)(?:\.(\d+))?(?:-(?:(?:.+\.)?(\d{14})-[0-9a-f]{12}|.+))?")


class Symptom(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How a finding shows in a run. An anomaly with this symptom resembles the finding.

    Attributes:
        anomalies: the names that the anomaly may have.
        text: a part of its explanation, or of the last lines of a driver; ``*`` stands for any text.
        fault: a word that the kind or the plan of a fault of the run must have.
        commit: the value that ``--commit`` must have.
    """

    anomalies: tuple[str, ...]
    text: str = ""
    fault: str = ""
    commit: str = ""


class ShippedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of ``findings.toml``.

    Attributes:
        id: its name in stored results. It never changes.
        title: the bug in a few words.
        component: the program that has the bug.
        section: the anchor of its section in docs/findings.md.
        seen: the versions of the component on which we saw it; none if we have only read of it.
        command: what shows it, as Markdown.
        servers: for a client library, the versions of TiKV with which we saw it.
        report: the address of the upstream report; empty if we found none.
        remark: what the table says about other reports, as Markdown.
        since: the first release that has it; empty if the oldest one that we support has it, or if we do not know.
        fixed_in: the first version with the fix in each line of releases that has got it.
        symptom: how it shows in a run; None if no run can show it, or only in a way that many bugs share.
    """

    id: str
    title: str
    component: Component
    section: str
    seen: tuple[str, ...]
    command: str
    servers: tuple[str, ...] = ()
    report: str = ""
    remark: str = "none found"
    since: str = ""
    fixed_in: tuple[str, ...] = ()
    symptom: Symptom | None = None

    @property
    def versions(self) -> str:
        """The versions on which we saw it, as a phrase without the name of the component."""
        return listed(self.seen) + (f", with {listed(self.servers)}" if self.servers else "")

    def affects(self, version: str) -> bool:
        """Return whether a version of the component, or the tag of an image, certainly has the bug."""
        return _parsed(version) is not None and self.is_expected_in(version)

    def is_expected_in(self, version: str) -> bool:
        """Return whether the bug is no news in a version. If it has no fix, that holds for ``nightly`` too."""
        return not self._came_after(version) and (not self.fixed_in or _lacks_fix(version, self.fixed_in))

    def _came_after(self, version: str) -> bool:
        tested, first = _parsed(version), _parsed(self.since)
        return tested is not None and first is not None and _numbers(tested) < _numbers(first)

    def resemblance(self) -> Recognition:
        """Return the label of an anomaly that has only the symptom of this finding."""
        versions = f"{self.component} {self.versions}"
        return Recognition(self.id, self.title, self.report or f"{PAGE}#{self.section}", versions, "resembles")

    def match(self, versions: Sequence[str]) -> Recognition:
        """Return the label of an anomaly whose record proves this cause, on these versions of the component.

        If the bug has a fix, the anomaly is known only if each version certainly lacks it.
        """
        is_known = not self.fixed_in or all(_lacks_fix(each, self.fixed_in) for each in versions or [""])
        return msgspec.structs.replace(self.resemblance(), relation="matches" if is_known else "regression")


@cache
def shipped_findings() -> Mapping[str, ShippedFinding]:
    """Return the shipped findings by their ids, in the order of the manual."""
    content = tomllib.loads(_LIST.read_text(encoding="utf-8"))
    return {each.id: each for each in msgspec.convert(content["finding"], list[ShippedFinding])}


def _lacks_fix(version: str, fixed_in: Sequence[str]) -> bool:
    """Return whether a version is certainly older than the fix in its line of releases, or else than the newest fix."""
    tested = _parsed(version)
    if tested is None:
        return False
    fixes = [found for found in map(_VERSION.fullmatch, fixed_in) if found]
    fix = max([each for each in fixes if each.group(1, 2) == tested.group(1, 2)] or fixes, key=_numbers)
    if tested[4] and fix[4]:
        return tested[4] < fix[4]
    # Many nightly builds share a version, such as 9.0.0-beta.2. So a preview of the fixed release may have the fix.
    return _numbers(tested) < _numbers(fix)


def _parsed(version: str) -> re.Match[str] | None:
    return _VERSION.fullmatch(version.partition("+")[0])


def _numbers(version: re.Match[str]) -> tuple[int, ...]:
    return tuple(int(each or 0) for each in version.group(1, 2, 3))
