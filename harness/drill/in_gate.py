"""The table ``[drill]`` of a gate file: a drill for each version."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.campaigns.announcements import tested_words
from quorumquake.harness.campaigns.parts import Part, in_turn
from quorumquake.harness.config.command_options import DRILL, LOAD_OF_DRILL
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.text import count
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.drill.versus import conclude_drills, plan_sides
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import say

_KEYS: Final = frozendict({name: DRILL[name] for name in ("only", "repeat", "versus", "judge")}) | LOAD_OF_DRILL
_OTHER_KEYS: Final = ("limits", "scenario")
_UPGRADE: Final = "upgrade"


class Drills(Part):
    """Drills as a part of a suite. ``title`` is what announcements call the suite."""

    why_alone = "drills run one at a time, because they measure time"

    def __init__(self, title: str, drills: Sequence[PlannedDrill]) -> None:
        self._title = title
        self._drills = drills
        self.repetitions = self._repeats()

    def announce(self) -> None:
        """Say what each drill tests."""
        for drill in self._drills:
            what = "a side B of that drill" if drill.against else "a drill"
            say(f"{self._title} has {what} with {count(drill.repeats, 'repeat')}: {tested_words([drill.first])}")
            for note in drill.notes:
                say(note)

    def open(self) -> None:
        """Create the folder of each drill, and let its runs record there."""
        for drill in self._drills:
            drill.open_folder()
        self.repetitions = self._repeats()

    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> Mapping[str, Conclusion]:
        """Return the table of each drill, and each comparison of two sides."""
        return conclude_drills(self._drills, outcomes)

    def _repeats(self) -> list[dict[str, RunSpec]]:
        return in_turn(drill.runs_by_repeat() for drill in self._drills)


def plan_drills(
    table: Mapping[str, Any], clusters: Sequence[Mapping[str, str]], of_runs: Mapping[str, Any], seed: int
) -> list[PlannedDrill]:
    """Return the drills that a table asks for. Each records beside the runs of its version.

    Args:
        table: the content of ``[drill]``, with paths for its ``scenario``.
        clusters: the options that choose each version of the gate. An upgrade has two, and gets only that failure.
        of_runs: the options that all runs of the gate have. A drill uses those that ``quorumquake drill`` has.
        seed: the seed of the first repeat.

    Raises:
        UsageError: a key or a value is wrong.
    """
    with UsageError.at("[drill]"):
        require_names("key", (name.replace("_", "-") for name in table), [*_KEYS, *_OTHER_KEYS])
        own = read_options({key: table[key] for key in table if key not in _OTHER_KEYS}, _KEYS)
        own["scenario"] = table.get("scenario", ())
        return _drills({**of_runs, **own, "seed": seed}, _read_limits(table.get("limits", [])), clusters)


def _drills(
    options: Mapping[str, Any], limits: Sequence[DrillLimit], clusters: Sequence[Mapping[str, str]]
) -> list[PlannedDrill]:
    failures = options.get("only", () if options["scenario"] else (ALL,))
    is_empty = not failures and not options["scenario"]  # ``PlannedDrill`` refuses that
    is_wanted = not {ALL, _UPGRADE}.isdisjoint(failures)
    has_own_drill = is_wanted and any(len(cluster) > 1 for cluster in clusters)
    drills: list[PlannedDrill] = []
    for cluster in clusters:
        only, files, own_limits = failures, options["scenario"], limits
        if len(cluster) > 1:
            only, files = (_UPGRADE,) if is_wanted else (), ()
            own_limits = [limit for limit in limits if limit.failure in ("", _UPGRADE)]
        elif has_own_drill:
            only = tuple(name for name in failures if name != _UPGRADE)
            own_limits = [limit for limit in limits if limit.failure != _UPGRADE]
        if only or files or is_empty:
            release = "-to-".join(cluster.values())
            own = {"only": only, "scenario": files, "out": str(Path(options.get("out", RUN["out"].default)) / release)}
            drills += plan_sides({**options, **read_options(cluster, RUN | SERVERS), **own}, own_limits, release)
    if idle := [limit.text for limit in limits if all(limit not in drill.limits for drill in drills)]:
        raise UsageError(f"the limit {idle[0]!r} is for a failure that `only` leaves out")
    return drills


def _read_limits(texts: Any) -> list[DrillLimit]:
    if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
        raise UsageError('limits must be a list such as ["down < 30s", "lost <= 0"]')
    return [DrillLimit.read(text) for text in texts]
