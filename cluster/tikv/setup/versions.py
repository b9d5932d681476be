"""The versions of the programs in images, and whether one follows another.

A tag can be anything. So the programs themselves say their versions.
"""

import contextlib
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Literal

import msgspec

from quorumquake.cluster.tikv.setup.layout import PROGRAMS, ClusterLayout
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.system.version_numbers import parse_version

Order = Literal["newer", "older", "same", "unknown"]
RunOnce = Callable[[str, Sequence[str]], Awaitable[str]]  # runs a command of an image, and returns its output

_RELEASE: Final = re.compile(r"^Release Version:\s*(\S+)", re.MULTILINE)
_COMMIT: Final = re.compile(r"^Git Commit Hash:\s*(\S+)", re.MULTILINE)
_STAGES: Final = re.compile(r"(alpha|beta|rc)\.?(\d*)")  # alphabetical order is also the order of release


class ProgramVersion(msgspec.Struct, frozen=True):
    """The version that a program reports; both fields are empty if it reports none."""

    release: str = ""
    commit: str = ""

    @staticmethod
    def parse(text: str) -> ProgramVersion:
        """Read the output of ``pd-server -V`` or ``tikv-server -V``."""
        found = [match[1] if (match := pattern.search(text)) else "" for pattern in (_RELEASE, _COMMIT)]
        return ProgramVersion(*("" if field == "None" else field for field in found))

    def __str__(self) -> str:
        """The release without the v that only PD puts before it."""
        return self.release.removeprefix("v")


def compare(old: ProgramVersion, new: ProgramVersion) -> Order:
    """Return how ``new`` relates to ``old``: ``newer``, ``older``, ``same`` or ``unknown``."""
    if str(old) == str(new):
        return "same" if old.commit == new.commit and old.release else "unknown"
    before, after = parse_version(old.release), parse_version(new.release)
    if not (before and after and before.has_patch and after.has_patch):
        return "unknown"
    if before.numbers != after.numbers:
        return "newer" if before.numbers < after.numbers else "older"
    stages = [_stage(version.suffix) if version.suffix else (1,) for version in (before, after)]
    if not all(stages) or stages[0] == stages[1]:
        return "unknown"
    return "newer" if stages[0] < stages[1] else "older"


def _stage(text: str) -> tuple[int, str, int] | tuple[()]:
    """Return the sort key ``(0, stage, number)`` of a pre-release suffix such as ``rc.2``; empty if it is unknown."""
    match = _STAGES.fullmatch(text)
    return (0, match[1], int(match[2] or 0)) if match else ()


def check_tags(old: str, new: str) -> None:
    """Refuse an upgrade whose tags alone show that it changes nothing or is a downgrade.

    Raises:
        UsageError: the tags are the same, or those of releases in the wrong order.
    """
    if old == new:
        raise UsageError(f"--upgrade-to {new} changes nothing: it is also the --version")
    if compare(ProgramVersion(old), ProgramVersion(new)) == "older":
        raise UsageError(f"--upgrade-to {new} is a downgrade from {old}, which TiKV does not support")


def refuse_downgrade(
    layout: ClusterLayout, tag: str, versions: dict[str, tuple[ProgramVersion, ProgramVersion]]
) -> str:
    """Return a warning if the versions do not say whether ``tag`` is newer than the cluster's images; else nothing.

    Args:
        layout: the cluster.
        tag: the tag of the images to upgrade to.
        versions: the old and the new version of each program.

    Raises:
        UsageError: it is a downgrade, or no change.
    """
    orders: dict[str, Order] = {role: compare(*pair) for role, pair in versions.items()}
    for role, order in orders.items():
        if order == "older":
            old, new = versions[role]
            raise UsageError(
                f"--upgrade-to {tag} is a downgrade, which TiKV does not support: "
                f"{layout.image(role, tag)} has version {new}, and {layout.image(role)} has {old}"
            )
    if set(orders.values()) == {"same"}:
        raise UsageError(f"--upgrade-to {tag} changes nothing: its images have the version {versions['tikv'][1]}, too")
    unknown: list[str] = [role for role, order in orders.items() if order == "unknown"]
    if not unknown:
        return ""
    pairs = " and ".join(f"{layout.image(role, tag)} is newer than {layout.image(role)}" for role in unknown)
    return f"the versions do not say whether {pairs}; TiKV does not support downgrades"


async def read_versions(run: RunOnce, layout: ClusterLayout, tag: str = "") -> dict[str, ProgramVersion]:
    """Run ``-V`` in the images with this tag, or else in those of the start; return the version by role.

    Raises:
        EnvironmentFailure: one does not start.
    """
    roles = layout.options.counts
    return {role: ProgramVersion.parse(await run(layout.image(role, tag), [PROGRAMS[role], "-V"])) for role in roles}


async def version_of_tikv(run: RunOnce, options: DockerOptions) -> str:
    """Return the version that the image of TiKV reports, or else its tag. The start of a store reports a broken one."""
    with contextlib.suppress(EnvironmentFailure):
        output = await run(f"{options.kv_image}:{options.version}", [PROGRAMS["tikv"], "-V"])
        return ProgramVersion.parse(output).release or options.version
    return options.version
