"""The workloads, options and nemeses from which the sorts of rounds draw.

Here ``given`` has the options that the user has fixed, ``lacking`` is the result of ``beyond_driver``, and ``parent``
is the earlier round of which the new round is a variant.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.cluster.tikv.releases import KEYSPACES_SINCE, MODES_SINCE, is_older, lacks
from quorumquake.cluster.tikv.settings.varied import draw_settings
from quorumquake.cluster.tikv.setup.release_notices import ignored_limits
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import CLIENT, SERVERS
from quorumquake.harness.config.small_limits import LIMIT_NAMES
from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.harness.explore.rounds.ruled_out import WITH_REPLICAS, WITH_SETTINGS, WITH_STORE_SETTINGS
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.history.fault_table import nemesis_row
from quorumquake.harness.records.table.selects import TABLE
from quorumquake.harness.run.asked import read_asked_run
from quorumquake.nemesis.registry import CHURN, NEMESES, RAFT
from quorumquake.workloads.parts.hot_account import HOT_NEEDS, LONG_RUN
from quorumquake.workloads.parts.registry import traits_of, workload_class
from quorumquake.workloads.table import ENGINE_MB

Choices = Mapping[str, Sequence[Any]]  # the values of each option; a repeated value is drawn more often

BANK: Final = "bank"
RAW: Final = "raw"
WEAK_READS: Final = "weak-reads"
SINGLE_REQUESTS: Final = "single requests"  # stands for the workload in tallies and reports
SMALL_LIMITS: Final = "small-limits"
API_VERSION: Final = "api-version"
# The workloads with transactions whose checkers judge every read. The bank sees the most kinds of harm.
WORKLOADS: Final = by_weight({"bank": 4, "register": 2, "scans": 2, "append": 1})
_LONG_TICK_MS: Final = 1000
# To draw a further option, add a line to one of these three tables.
OF_CLUSTERS: Final[Choices] = frozendict({
    "replicas": (3, 3, 3, 5),  # --deep adds a spare store
    # A short tick gives more elections; a restart fits into a long lease.
    "tick-ms": (200, 200, 200, 200, 400, _LONG_TICK_MS),
})
OF_TRANSACTIONS: Final[Choices] = frozendict({
    "locks": ("optimistic", "pessimistic", "fair", MIXED),
    "commit": ("two-phase", "async", "async", "one-phase", "one-phase", MIXED),
    "read-from": ("leader", "follower", "stale", "safe-ts", "safe-ts", MIXED),
    "staleness": ("1s", "2s", "5s"),
    "value-size": (MIXED, MIXED, "none"),  # long values fill files and regions; short ones allow more operations
    "change-feed": (False, False, True),  # the subscriber takes CPU time, and resolves locks that readers would meet
})
OF_WORKLOADS: Final[Mapping[str, Choices]] = frozendict({
    "bank": {
        "accounts": (20, 40),  # with fewer, one delayed request stops all clients
        "scans": ("forward", "both", "reverse"),
        "lock_runs": (0, LONG_RUN),
    },
    TABLE: {"lock_runs": (0, 0, LONG_RUN), ENGINE_MB: (0, 1, 4, 4)},  # 1 MB makes the engine evict by itself
    RAW: {"keys": (8, 8, 100), "batch": (4, 100), "arguments": ("plain", "extreme")},
})
NOT_WITH_TABLE: Final = ("value-size", "change-feed", "backups")
_LIMITS_AT_ONCE: Final = (0, 1, 2, 3, 3)  # many together would leave few operations

_FURTHER_NEMESES: Final = (1, 2, 2, 3)  # how many a round has besides raft and churn

_CHANGED_ONE_IN: Final = 4  # a variant redraws one option in four: few, so that it reaches its parent's states


def usual_nemeses() -> tuple[str, ...]:
    """Return the nemeses from which a search draws without ``--nemesis``."""
    return tuple(
        name for name, nemesis in NEMESES.items() if not nemesis.beyond_assumptions and nemesis_row(name).is_explored
    )


def possible_workloads(given: Mapping[str, Any], lacking: Sequence[Any], nemeses: Sequence[str]) -> list[str]:
    """Return the workloads to draw from, each repeated according to its weight."""
    asks_for_transactions = any(name in given for name in (*OF_TRANSACTIONS, "backups") if name != "value-size")
    raw = [RAW] if nemeses_for(RAW, nemeses) and not asks_for_transactions else []
    return [name for name in (*WORKLOADS, WEAK_READS, *raw) if name not in lacking]


def nemeses_for(workload: str, nemeses: Sequence[str], named: Sequence[str] = ()) -> list[str]:
    """Return the nemeses that suit a workload, or that the user has ``named`` for it."""
    return [name for name in nemeses if workload != RAW or nemesis_row(name).fits_raw or name in named]


class OpenChoices:
    """The options that a round of a workload may draw. Finding them takes longer than drawing from them."""

    def __init__(self, workload: str, given: Mapping[str, Any], lacking: Sequence[Any]) -> None:
        self._given = given
        self._of_run = open_options(workload, given, lacking)
        # The options of a workload may depend on each other, such as a total and its accounts.
        own = {} if given.get("workload-opt") else OF_WORKLOADS.get(workload, {})
        self._of_workload = {name: [value for value in values if value not in lacking] for name, values in own.items()}
        if not _may_have_engine(given):
            self._of_workload.pop(ENGINE_MB, None)

    def draw(self, stream: Stream, parent: Recipe | None) -> tuple[dict[str, Any], dict[str, Any]]:
        """Draw the options of a round's run, and those of its workload."""
        options = draw_values(stream, self._of_run, parent.options if parent else {})
        if {**options, **self._given}.get("read-from") not in ("stale", MIXED):
            options.pop("staleness", None)
        return options, draw_values(stream, self._of_workload, parent.workload_options if parent else {})


def draw_seed(stream: Stream, settings: Mapping[str, Any]) -> int:
    """Draw a seed for a round's run that gives the stores these settings."""
    while True:
        seed = stream.below(2**32)
        if settings.items() <= draw_settings(seed, {}, varies_log=True, has_outages=True).items():
            return seed


def draw_limits(stream: Stream, given: Mapping[str, Any], parent: Recipe | None = None) -> dict[str, Any]:
    """Draw ``--small-limits`` for a round, unless the limits would override the user's own settings."""
    if not given.keys().isdisjoint((SMALL_LIMITS, *WITH_SETTINGS)):
        return {}
    drawn = sorted(stream.sample(LIMIT_NAMES, stream.choice(_LIMITS_AT_ONCE)))
    if parent and not stream.chance(1, _CHANGED_ONE_IN):
        drawn = (parent.options.get(SMALL_LIMITS) or "").split(",")  # a round of the corpus may be of another release
    ignored = ignored_limits(version_in(given))
    names = ",".join(name for name in drawn if name not in ignored)
    return {SMALL_LIMITS: names} if names else {}


def too_new_modes(given: Mapping[str, Any]) -> list[str]:
    """Return the commit and read modes that the searched release of TiKV lacks."""
    return [mode for mode, since in MODES_SINCE.items() if is_older(version_in(given), since)]


def version_in(given: Mapping[str, Any]) -> str:
    """Return the release of TiKV that the search tests: the option ``version``, or else its default."""
    return given.get("version", SERVERS["version"].default)


def draw_nemeses(stream: Stream, nemeses: Sequence[str], fixed: Sequence[str]) -> tuple[str, ...]:
    """Draw a few nemeses, and add ``fixed``. Only ``fixed`` adds raft and churn. Keep the order of ``nemeses``.

    The result is empty only if ``nemeses`` is empty.
    """
    chosen = set(fixed)
    further = {name: nemesis_row(name).weight for name in nemeses if name not in (RAFT, CHURN)}
    for _ in range(min(stream.choice(_FURTHER_NEMESES), len(further))):
        name = stream.choice(by_weight(further))
        chosen.add(name)
        del further[name]
    return tuple(name for name in nemeses if name in chosen) or tuple(nemeses)


def beyond_driver(given: Mapping[str, Any]) -> list[Any]:
    """Return the workloads, and the values of options, that a run would refuse with the search's driver or TiDB."""
    if given.get("tidb"):
        return [WEAK_READS, TABLE, RAW, "safe-ts"]
    choice = {name: given[name] for name in CLIENT if name in given}
    library = read_asked_run("bank", {**choice, "cluster": NEW_IN_DOCKER}, {}).options.library if choice else None
    if library is None:
        return []
    modes = [mode for name in ("locks", "commit", "read-from") for mode in OF_TRANSACTIONS[name] if mode != MIXED]
    needs: dict[Any, Sequence[str]] = {"reverse": ["scan-reverse"], LONG_RUN: HOT_NEEDS}  # of the bank's options
    needs |= {mode: [str(mode)] for mode in modes}
    needs |= {name: traits_of(workload_class(name)).driver_needs for name in (*WORKLOADS, RAW)}
    return [WEAK_READS, TABLE, *(value for value, abilities in needs.items() if any(map(library.lacks, abilities)))]


def open_options(workload: str, given: Mapping[str, Any], lacking: Sequence[Any]) -> Choices:
    """Return the options that the user has not given, with the values that workload, release and driver can have."""
    choices: dict[str, Sequence[Any]] = dict(OF_CLUSTERS)
    if not given.keys().isdisjoint(WITH_REPLICAS):
        del choices["replicas"]
    traits = traits_of(workload_class(workload))
    if traits.has_transactions:
        choices |= OF_TRANSACTIONS
    if workload == TABLE:
        choices = {name: values for name, values in choices.items() if name not in NOT_WITH_TABLE}
    if workload == RAW and given.keys().isdisjoint((*CLIENT, *WITH_STORE_SETTINGS)) and not _lacks_keyspaces(given):
        choices[API_VERSION] = (1, 2)
    if given.get("commit") == "pipelined":  # this mode fixes the way to lock
        choices.pop("locks", None)
    if given.get("commit") == "pipelined" or given.get("tidb"):
        choices.pop("change-feed", None)
    impossible = [*lacking, *too_new_modes(given)]
    if workload in (BANK, TABLE):  # each read needs all regions, so slow elections often leave too few operations
        impossible.append(_LONG_TICK_MS)
    if traits.reach_ms or "stale" in traits.own_modes:  # the workload chooses its own timestamps
        impossible.append("safe-ts")
    return {
        name: [value for value in values if value not in impossible]
        for name, values in choices.items()
        if name not in given
    }


def _may_have_engine(given: Mapping[str, Any]) -> bool:
    """Return whether a round may switch the in-memory engine on. It may not if the user gave settings."""
    is_open = given.keys().isdisjoint(WITH_STORE_SETTINGS) and given.get(API_VERSION) != 2 and not given.get("keyspace")
    return is_open and not lacks(version_in(given), "in-memory-engine.enable")


def _lacks_keyspaces(given: Mapping[str, Any]) -> bool:
    return is_older(version_in(given), KEYSPACES_SINCE)


def draw_values(stream: Stream, choices: Choices, inherited: Mapping[str, Any]) -> dict[str, Any]:
    """Draw a value for each option. Most of the options in ``inherited`` keep their value."""
    drawn = {}
    for name, values in choices.items():
        is_kept = inherited.get(name) in values and not stream.chance(1, _CHANGED_ONE_IN)
        drawn[name] = inherited[name] if is_kept else stream.choice(values)
    return drawn
