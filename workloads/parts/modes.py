"""How transactions lock, commit and read: the modes of a run, from which each transaction draws its own."""

from functools import partial
from typing import Any, Final, get_args

import msgspec

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom
from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import SAFE_TS
from quorumquake.harness.core.rng import Stream

# What an operation without modes does.
PLAIN: Final = frozendict({"locks": "optimistic", "commit": "two-phase", "read_from": "leader"})
MIXED_COMMITS: Final = ("two-phase", "async", "one-phase")  # pipelined transactions would block the others
FAIR: Final = "fair"
# The operations of a run with one of these variants have the ordinary mode. A feature changes how the store serves it.
_VARIANT_OF: Final = frozendict({FAIR: "pessimistic", SAFE_TS: "stale"})


class Modes(msgspec.Struct, frozen=True):
    """The modes that the transactions of a run may have.

    Attributes:
        locks: how they lock.
        commit: how they commit.
        read_from: which replicas answer them.
        staleness_ms: the age of the snapshots that stale reads use.
        reads_replicas: whether clients can read from a replica of their choice.
        has_reader: only transactions that do not write use replicas, which may be far behind: ``--reader``.
        varies: whether ``workloads.append.Varied`` applies.
        at_safe_ts: whether stale reads use the safe timestamp of a replica.
    """

    locks: tuple[Locks, ...] = ("optimistic",)
    commit: tuple[CommitMode, ...] = ("two-phase",)
    read_from: tuple[ReadFrom, ...] = ("leader",)
    staleness_ms: int = 5000
    reads_replicas: bool = False
    has_reader: bool = False
    varies: bool = False
    at_safe_ts: bool = False

    @staticmethod
    def of(options: RunSpec, usual_locks: str = PLAIN["locks"]) -> Modes:
        """Return the lock modes, commit protocols and read sources that a run's options ask for.

        ``usual_locks`` is the workload's default lock mode. ``mixed`` means those that the driver has.
        """
        chosen = partial(_chosen, options.library)
        return Modes(
            chosen(options.locks or ("optimistic" if options.commit == "pipelined" else usual_locks), get_args(Locks)),
            chosen(options.commit, MIXED_COMMITS),
            chosen("follower" if options.reader else options.read_from, get_args(ReadFrom)),
            round(options.staleness_s * 1000),
            not options.simulated and options.used_library != "tikv-client" and not options.through_tidb,
            bool(options.reader),
            varies=options.cluster_choice.sql and not options.steady,
            at_safe_ts=options.read_from == SAFE_TS,
        )

    def unusual(self) -> tuple[str, ...]:
        """Return the names of the run's commit protocols and read sources.

        Omit the protocols if there is only ``two-phase``, and the sources if there is only ``leader``.
        """
        read_from = (SAFE_TS,) if self.at_safe_ts else self.read_from
        chosen = [ways for ways in (self.commit, read_from) if ways not in (("two-phase",), ("leader",))]
        return tuple(mode for modes in chosen for mode in modes)

    def draw_write(self, stream: Stream) -> dict[str, Any]:
        """Draw a writing transaction's options ``locks``, ``commit`` and ``read_from`` (never stale); omit defaults."""
        return _without_defaults(
            locks=stream.choice(self.locks),
            commit=stream.choice(self.commit),
            read_from=stream.choice(
                [way for way in self.read_from if way != "stale" and not self.has_reader] or ["leader"]
            ),
        )

    def draw_read(self, stream: Stream, *, may_be_stale: bool) -> dict[str, Any]:
        """Draw which replicas a read-only transaction reads from, and return its options; empty for the leader.

        Without ``may_be_stale``, a stale read becomes a read from the leader.
        """
        read_from = stream.choice(self.read_from)
        return self.reading_from("leader" if read_from == "stale" and not may_be_stale else read_from)

    def reading_from(self, read_from: ReadFrom) -> dict[str, Any]:
        """Return the transaction options ``read_from`` and, if stale, ``staleness_ms``; empty for the leader."""
        staleness = {"staleness_ms": self.staleness_ms} if read_from == "stale" else {}
        return _without_defaults(read_from=read_from) | staleness


def require_client_go(options: RunOptions, option: str) -> None:
    """Raise a UsageError that names ``option`` unless the run's clients use the pinned client-go on a real TiKV."""
    if options.simulated or options.cluster_choice.sql:
        raise UsageError(f"{option} needs a real TiKV: use --cluster docker or --cluster pd://HOST:PORT")
    if options.library:
        raise UsageError(f"{option} does not work with {options.library.title}; it needs the pinned client-go")
    if options.client != "client-go":
        raise UsageError(f"{option} does not work with {options.client}; add --client client-go")


def _chosen(library: LibraryFacts | None, name: str, all_of_them: tuple[Any, ...]) -> tuple[Any, ...]:
    if name != MIXED:
        return (_VARIANT_OF.get(name, name),)
    return tuple(mode for mode in all_of_them if library is None or not library.lacks(mode))


def _without_defaults(**modes: str) -> dict[str, Any]:
    return {name: mode for name, mode in modes.items() if mode != PLAIN[name]}
