"""Which known bugs concern a cluster: what each needs, and how to get around it. No verdict rests on this."""

import tomllib
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.known import link_label
from quorumquake.harness.records.release_bugs import KnownBug
from quorumquake.harness.records.shipped import shipped_findings

_LIST: Final = Path(__file__).parents[2] / "checkers" / "shipped" / "conditions.toml"


class Condition(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What some bugs need.

    Attributes:
        needs: a feature, as it follows the word "needs".
        bugs: the ids of our findings, and upstream's issues as ``tikv#123``.
        shown_by: what a topology has if its cluster uses the feature.
        is_proof: whether each cluster with that uses the feature.
    """

    needs: str
    bugs: tuple[str, ...]
    shown_by: Literal["", "auto-sync", "api-v2", "tidb", "change-feed"] = ""
    is_proof: bool = False


class Conditions(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of ``conditions.toml``. ``around`` has a way around some findings, by their ids."""

    condition: list[Condition]
    around: dict[str, str]


class Concern(msgspec.Struct, frozen=True):
    """A known bug, and whether it concerns a cluster.

    Attributes:
        name: the id of our finding, or else upstream's issue.
        applies: ``if-used`` if it needs a feature of which the topology says nothing.
        source: where we have ``needs`` and ``around`` from: our page on a finding, or upstream's report.
    """

    name: str
    bug: KnownBug
    applies: Literal["yes", "if-used", "no"]
    needs: str = ""
    around: str = ""
    source: str = ""


@cache
def conditions() -> Conditions:
    """Return the conditions that this version of quorumquake ships."""
    return msgspec.convert(tomllib.loads(_LIST.read_text(encoding="utf-8")), Conditions)


def concerns(bugs: Sequence[KnownBug], features: Mapping[str, bool]) -> list[Concern]:
    """Say of each bug whether it concerns a cluster with these ``features``. A bug without a condition does."""
    findings = {(finding.link, finding.title): name for name, finding in shipped_findings().items()}
    of_bugs = {name: condition for condition in conditions().condition for name in condition.bugs}
    found = []
    for bug in bugs:
        finding = findings.get((bug.link, bug.title))
        name = finding or link_label(bug.link)
        source, around = f"docs/findings/{name}.md" if finding else bug.link, conditions().around.get(name, "")
        if (condition := of_bugs.get(name)) is None:
            found.append(Concern(name, bug, "yes", "", around, source if around else ""))
            continue
        has_it = features.get(condition.shown_by)
        applies = "no" if has_it is False else "yes" if has_it and condition.is_proof else "if-used"
        found.append(Concern(name, bug, applies, condition.needs, around, source))
    return found
