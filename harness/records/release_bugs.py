"""What a build of TiKV or PD is known to have: bugs that upstream has fixed later, and our findings.

This only informs. No verdict rests on it, and no entry excuses an anomaly.
"""

import datetime as dt
import tomllib
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final, Literal, NamedTuple

import msgspec

from quorumquake.harness.core.known import fix_words
from quorumquake.harness.records.shipped import ShippedFinding, is_before, numbers_of, shipped_findings

Server = Literal["TiKV", "PD"]

_LIST: Final = Path(__file__).parents[2] / "checkers" / "shipped" / "release_bugs.toml"
_TRACKERS: Final = frozendict({
    "TiKV": "https://github.com/tikv/tikv/issues/",
    "PD": "https://github.com/tikv/pd/issues/",
})
_GRAVEST_FIRST: Final = ("lost data", "lost write", "wrong data", "wrong read", "crash")


class ReleaseBug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of ``release_bugs.toml``.

    Attributes:
        issue: its number in the tracker of the component.
        fixed_in: the first release with the fix in each line. A line without an entry has the fix only if it is newer
            than all entries.
        fixed_on: instead of ``fixed_in``, the upstream branches that have the fix, if no release has it yet.
        since: the first release with the bug, in the same form; none if we do not know it.
        not_before: instead of ``since``, the first release that can have the bug.
    """

    component: Server
    issue: int
    harm: Literal["lost data", "wrong data", "crash", "stall"]
    title: str
    fixed_in: tuple[str, ...] = ()
    fixed_on: tuple[str, ...] = ()
    since: tuple[str, ...] = ()
    not_before: tuple[str, ...] = ()


class BugList(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of ``release_bugs.toml``.

    Attributes:
        sources: what was read, as a phrase.
        commits: for each release that the list covers, the beginning of its commit's hash.
    """

    dated: dt.date
    sources: str
    commits: dict[Server, dict[str, str]]
    bugs: list[ReleaseBug] = msgspec.field(name="bug")


@cache
def bug_list() -> BugList:
    """Return the list that this version of quorumquake ships."""
    return msgspec.convert(tomllib.loads(_LIST.read_text(encoding="utf-8")), BugList)


class Build(NamedTuple):
    """A build of TiKV or PD that was tested. Unknown fields are empty.

    Attributes:
        version: the version that it reports. A hotfix reports the version of its release.
        commits: the hashes that its processes report.
        tag: the tag of its image.
        is_published: whether that image is PingCAP's.
        is_own: whether the user has built it, so that it may differ from its commit.
    """

    component: Server
    version: str
    commits: tuple[str, ...] = ()
    tag: str = ""
    is_published: bool = False
    is_own: bool = False

    @property
    def name(self) -> str:
        """The version as releases are named: ``v8.5.4``."""
        return f"v{self.version.removeprefix('v')}"

    @property
    def has_commit_of_release(self) -> bool:
        """Whether it was built from the commit of the release whose version it reports."""
        commit = bug_list().commits[self.component].get(self.name)
        return bool(commit and self.commits and all(reported.startswith(commit) for reported in self.commits))

    @property
    def has_image_of_release(self) -> bool:
        """Whether its image is PingCAP's for the version that it reports."""
        return self.is_published and self.tag == self.name

    @property
    def is_release(self) -> bool:
        """Whether it is a release that the list covers, and not a hotfix, a nightly or a build of the user."""
        if self.is_own or self.name not in bug_list().commits[self.component]:
            return False
        if self.has_image_of_release:
            return True
        return self.has_commit_of_release if self.commits else self.tag in ("", self.name)

    @property
    def may_precede_release(self) -> bool:
        """Whether it may lack the fixes of its own version. A branch gets its next version before that release."""
        is_hotfix = self.tag.startswith(f"{self.name}-")
        return not (self.is_release or self.has_commit_of_release or self.has_image_of_release or is_hotfix)


class KnownBug(msgspec.Struct, frozen=True):
    """A bug that a build has, or may have.

    Attributes:
        link: the upstream report, or else the bug's row in docs/findings.md.
        is_certain: whether the build has it. Otherwise it may have it.
        fixed_in: the first later release with the fix; empty for an open bug, which no release fixes.
        fixed_on: for an open bug, the upstream branches that have the fix.
    """

    component: Literal[Server, "TiDB"]
    title: str
    harm: str
    link: str
    is_certain: bool
    fixed_in: str = ""
    fixed_on: tuple[str, ...] = ()

    @property
    def fix(self) -> str:
        """Where the bug is fixed, as ``fix_words`` says it."""
        return fix_words([self.fixed_in] if self.fixed_in else [], self.fixed_on)


def known_bugs(builds: Sequence[Build]) -> list[KnownBug]:
    """Return each bug that one of these builds has or may have. Certain bugs come first; see ``_rank``."""
    found: dict[tuple[str, str], KnownBug] = {}
    for bug in sorted((bug for build in builds for bug in _bugs_of(build)), key=_rank):
        found.setdefault((bug.link, bug.title), bug)
    return list(found.values())


def only_in(one: Sequence[Build], other: Sequence[Build]) -> list[KnownBug]:
    """Return the bugs of the builds ``one`` that the builds ``other`` certainly lack."""
    possible = {(bug.link, bug.title) for bug in known_bugs(other)}
    return [bug for bug in known_bugs(one) if (bug.link, bug.title) not in possible]


def newest_patch(build: Build) -> str:
    """Return the newest release that the list has in the line of a build, or else in any line."""
    releases = bug_list().commits[build.component]
    return max([release for release in releases if _line(release) == _line(build.version)] or releases, key=numbers_of)


def _rank(bug: KnownBug) -> tuple[bool, bool, bool, int]:
    gravity = _GRAVEST_FIRST.index(bug.harm) if bug.harm in _GRAVEST_FIRST else len(_GRAVEST_FIRST)
    return not bug.is_certain, not bug.fixed_in, not bug.fixed_on, gravity


def _line(version: str) -> tuple[int, ...]:
    return numbers_of(version)[:2]


def _bugs_of(build: Build) -> Iterator[KnownBug]:
    server = build.component
    for bug in bug_list().bugs:
        is_old_enough = not is_before(build.version, bug.since or bug.not_before)
        if bug.component == server and is_old_enough and _may_lack_fix(build, bug):
            # The newest release of a branch has the bugs that the branch has fixed since.
            is_known = bool(bug.since) or (_branch(build) in bug.fixed_on and build.name == newest_patch(build))
            link, fix = f"{_TRACKERS[server]}{bug.issue}", _next_fix(build, bug.fixed_in)
            yield KnownBug(server, bug.title, bug.harm, link, build.is_release and is_known, fix, bug.fixed_on)
    for finding in shipped_findings().values():
        is_open = not finding.fixed_in and not _follows_fix_on_branch(build, finding.fixed_on)
        if finding.component == server and is_open and not is_before(build.version, finding.since):
            is_certain = _has_finding(build, finding)
            yield KnownBug(server, finding.title, finding.harm or "", finding.link, is_certain, "", finding.fixed_on)


def _branch(build: Build) -> str:
    return "release-" + ".".join(map(str, _line(build.version)))


def _follows_fix_on_branch(build: Build, fixed_on: Sequence[str]) -> bool:
    """Return whether a build comes from a patch release that is newer than the list, on a branch that has the fix."""
    if _branch(build) not in fixed_on:
        return False
    patches_ahead = numbers_of(build.version)[2] - numbers_of(newest_patch(build))[2]
    return patches_ahead > (1 if build.may_precede_release else 0)


def _may_lack_fix(build: Build, bug: ReleaseBug) -> bool:
    if not (fixed_in := bug.fixed_in):
        return not _follows_fix_on_branch(build, bug.fixed_on)
    tested, fixes = numbers_of(build.version), list(map(numbers_of, fixed_in))
    if not tested or is_before(build.version, fixed_in):
        return True
    if tested in fixes:
        return build.may_precede_release
    # The list does not say when master got a fix after the newest line had left it.
    newest_line = _line(newest_patch(build))
    return tested[:2] > newest_line and max(fixes) > (*newest_line, 0)


def _next_fix(build: Build, fixed_in: Sequence[str]) -> str:
    in_line = [release for release in fixed_in if _line(release) == _line(build.version)]
    return max(in_line or fixed_in, key=numbers_of, default="")


def _has_finding(build: Build, finding: ShippedFinding) -> bool:
    """Return whether a build certainly has an open finding, given that it is not older than ``finding.since``.

    It must be a release. Without ``since``, we must have seen the finding in this or an earlier patch of its line.
    """
    seen = [release for release in finding.seen if _line(release) == _line(build.version)]
    follows_sighting = any(numbers_of(release) <= numbers_of(build.version) for release in seen)
    return build.is_release and (bool(finding.since) or follows_sighting)
