"""Says what the tested release is known to have: in two sentences."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from quorumquake.harness.config.image_names import LOCAL_TAG, split_image
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.known import UNRELEASED
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import listed
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.release_bugs import Build, KnownBug, Server, bug_list, known_bugs, newest_patch
from quorumquake.harness.stored.spec import read_description
from quorumquake.reports.words.run_facts import store_versions

KNOWN_BUGS: Final = "known bugs"  # the name of the line on a screen


class _Upgrade(msgspec.Struct):
    versions: dict[str, tuple[str, str]] = {}
    images: dict[str, str] = {}
    git_hashes: dict[str, list[str]] = {}


class _Described(msgspec.Struct):
    """The facts in the description of a cluster. ``images`` has the keys ``pd`` and ``kv``."""

    kind: str = ""
    pd_version: str | None = None
    stores: Any = None
    images: dict[str, str] = {}
    git_hashes: dict[str, list[str]] = {}
    upgrade: _Upgrade | None = None


def build_in(component: Server, version: str, commits: Sequence[str], image: str) -> Build:
    """Return the build that reports this version and these commits. ``image`` is empty if it is unknown."""
    name, tag = split_image(image)
    published = SERVERS["kv-image" if component == "TiKV" else "pd-image"].default
    return Build(component, version, tuple(commits), tag, name == published, tag.startswith(LOCAL_TAG))


def builds_of(folder: RunFolder) -> list[Build]:
    """Return the real servers of a run, the stores first; after an upgrade the new ones. Other runs have none."""
    return described_builds(read_description(folder))


def described_builds(description: Any) -> list[Build]:
    """Return the real servers in the description of a cluster, as ``builds_of`` does. It may be damaged."""
    about = convert_or(description, _Described, _Described())
    if about.kind == "simulated" or about.pd_version is None:
        return []
    stores, pd, source = sorted(set(store_versions(about.stores))) or [""], about.pd_version, about
    if about.upgrade and about.upgrade.versions.keys() >= {"tikv", "pd"}:
        stores, pd, source = [about.upgrade.versions["tikv"][1]], about.upgrade.versions["pd"][1], about.upgrade
    return [
        *(
            build_in("TiKV", version, source.git_hashes.get("tikv", ()), source.images.get("kv", ""))
            for version in stores
        ),
        build_in("PD", pd, source.git_hashes.get("pd", ()), source.images.get("pd", "")),
    ]


def bugs_line(builds: Sequence[Build], subject: str = "The tested build") -> str:
    """Count the known bugs of these builds in a sentence, and name the newest patch in another; empty without builds.

    If no upgrade would mend a bug, the second sentence counts the fixes that wait for a release instead. The text never
    has a zero, which would read as "no bugs".
    """
    if not builds:
        return ""
    bugs = known_bugs(builds)
    certain, possible = by_certainty(bugs)
    if certain:
        counted = f"has {_counts(certain)}" + (f", and may have {len(possible)} more" if possible else "")
    else:
        counted = f"may have {_counts(possible)}" if possible else "may have bugs that we do not list"
    newest, waiting = newest_patch(builds[0]), sum(bool(bug.fixed_on) for bug in bugs)
    if waiting and builds[0].name == newest and not any(bug.fixed_in for bug in bugs):
        return f"{subject} {counted}. Of these, {waiting} {'is' if waiting == 1 else 'are'} {UNRELEASED}."
    return f"{subject} {counted}. The newest known patch is {newest}."


def named_bugs_line(builds: Sequence[Build]) -> str:
    """Return ``bugs_line`` with the version of the stores, for a screen on several releases."""
    versions = [build.name for build in builds if build.component == "TiKV" and build.version]
    return bugs_line(builds, f"TiKV {listed(versions, 'or')}") if versions else bugs_line(builds)


def by_certainty(bugs: Sequence[KnownBug]) -> tuple[list[KnownBug], list[KnownBug]]:
    """Return the bugs that a build has, and those that it may have."""
    return [bug for bug in bugs if bug.is_certain], [bug for bug in bugs if not bug.is_certain]


def _counts(bugs: Sequence[KnownBug]) -> str:
    fixed = sum(bool(bug.fixed_in) for bug in bugs)
    numbers = ((fixed, "serious"), (len(bugs) - fixed, "open"))
    return f"{listed([f'{number} {word}' for number, word in numbers if number])} {'bug' if len(bugs) == 1 else 'bugs'}"


def method_words() -> str:
    """Say which bugs the shipped list has, and how far it can be trusted."""
    return (
        "Serious bugs lose data, give wrong data or crash a server, and a patch release fixes them. No release fixes "
        "the open ones: upstream has fixed some on a branch, and the others are our findings, for which we have looked "
        "in only a few releases. "
        f"The list is of {bug_list().dated}, model-labelled from {bug_list().sources}, and not complete. "
        "Many bugs need a certain feature. None of them changes the verdict."
    )
