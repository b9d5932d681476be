"""The components of TiKV by their paths, each with the rounds and the failpoints that reach its code."""

from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple

from quorumquake.harness.config.given_options import DEFAULT_KEYSPACE


class Aim(NamedTuple):
    """The rounds of one sort that reach a component. An empty field leaves the choice to the sort.

    Attributes:
        options: the wanted values of options, of the run or of its workload.
        limits: the wanted names of ``--small-limits``.
        themes: patterns for the wanted themes.
    """

    sort: str
    workloads: Sequence[str] = ()
    nemeses: Sequence[str] = ()
    options: Mapping[str, Sequence[Any]] = frozendict()
    limits: Sequence[str] = ()
    themes: Sequence[str] = ()


class Component(NamedTuple):
    """A part of TiKV's source.

    Attributes:
        name: a phrase for the user, which tallies store.
        paths: how the paths of its files begin.
        aims: the rounds that reach the component. They take turns, so the aim that finds most comes first.
        failpoints: patterns for the failpoints in its code, among those in ``nemesis/failpoint_faults.py``.
    """

    name: str
    paths: Sequence[str]
    aims: Sequence[Aim]
    failpoints: Sequence[str] = ()


_STORE: Final = "components/raftstore/src/store/"
_NOT_OF_SERVER: Final = ("*/tests/*", "*/benches/*", "*/test_*", "*/tests.rs")

_REGIONS: Final = ("raft", "churn", "schedule", "kill", "partition", "slow-threads")
_CLIENTS: Final = ("requests", "aimed", "client-kill", "raft", "churn", "slow-threads")
_DISKS: Final = ("store-power-loss", "kill", "disk-slow", "disk-stall", "disk-full", "damage", "churn")
_OF_PD: Final = ("pd", "partition", "network", "membership", "kill", "pause", "clock")

_REQUESTS: Final = Aim("single-requests")
_PROGRAMS: Final = Aim("programs")
_STORM: Final = Aim("storm")
_FEED: Final = Aim("guided", ("bank", "register", "append"), _REGIONS, {"change-feed": (True,)}, ("caches",))
_RAW: Final = Aim("guided", ("raw",), _REGIONS)
_TRANSACTIONS: Final = Aim("guided", ("bank", "scans"), _CLIENTS, {"commit": ("async", "one-phase")})

# A file belongs to the first component whose paths fit.
COMPONENTS: Final = (
    Component(
        "the change feed",
        ("components/cdc/",),
        (_REQUESTS, _FEED, Aim("programs", options={"change-feed": (True,)})),
        ("cdc_*", "*incremental_scan", "before_schedule_resolver_ready"),
    ),
    Component(
        "safe timestamps",
        ("components/resolved_ts/", f"{_STORE}worker/check_leader"),
        (
            Aim("guided", ("bank", "register"), _REGIONS, {"read-from": ("safe-ts",)}),
            Aim("focused", themes=("raft-slow-disk",)),
            Aim("storm", options={"read-from": ("safe-ts",)}),
            _FEED,
        ),
        ("resolved_ts_*", "*merge*", "*split*"),
    ),
    Component(
        "backups and imports",
        ("components/backup", "components/sst_importer/", "components/external_storage/", "src/import/"),
        (Aim("backups", nemeses=_REGIONS), Aim("backups"), Aim("disasters", themes=("cluster-lost",))),
        ("scan_after_get_snapshot", "delay_on_start_observe", "after_moving_to_flushing_files"),
    ),
    Component(
        "the in-memory engine",
        ("components/in_memory_engine/", "components/hybrid_engine/"),
        (Aim("table", nemeses=_REGIONS, options={"engine_mb": (1, 4)}),),
        ("*split*", "*merge*", "on_handle_apply"),
    ),
    Component("the coprocessor", ("src/coprocessor/", "components/tidb_query_"), (Aim("table"),)),
    Component(
        "raw keys",
        (
            *("src/storage/raw/", "src/server/ttl/", "components/api_version/", "components/causal_ts/"),
            *("src/storage/txn/commands/compare_and_swap", "src/storage/txn/commands/atomic_store"),
            *("src/server/gc_worker/rawkv", "components/engine_rocks/src/ttl"),
        ),
        (
            Aim("single-requests", options={"keyspace": (DEFAULT_KEYSPACE,)}),
            _RAW._replace(options={"api-version": (2,)}),
            _RAW._replace(options={"api-version": (1,)}),
        ),
        ("raftkv_*", "delay_update_max_ts"),
    ),
    Component(
        "garbage collection",
        ("src/server/gc_worker/", "src/storage/txn/actions/gc"),
        (_REQUESTS, Aim("guided", ("bank", "scans"), _REGIONS, limits=("compactions",)), _PROGRAMS),
    ),
    Component(
        "lock waits",
        ("src/server/lock_manager/", "src/storage/lock_manager/"),
        (_PROGRAMS, _REQUESTS, Aim("guided", ("bank", "append"), _CLIENTS, {"locks": ("pessimistic", "fair")})),
        ("scheduler_*", "txn_*"),
    ),
    Component(
        "reads of versions",
        ("src/storage/mvcc/reader/", "src/storage/txn/store"),
        (_REQUESTS, Aim("guided", ("scans",), _CLIENTS), Aim("table"), _PROGRAMS),
        ("point_getter_get", "*check*"),
    ),
    Component(
        "limits on load",
        ("src/read_pool", "src/storage/txn/flow_controller/", "components/resource_control/"),
        (Aim("guided", limits=("write-queue", "read-queue", "bandwidth")),),
    ),
    Component(
        "transactions",
        ("src/storage/txn/", "src/storage/mvcc/", "components/concurrency_manager/", "components/txn_types/"),
        (_REQUESTS, _PROGRAMS, _TRANSACTIONS),
        ("scheduler_*", "txn_*", "*lock*", "*prewrite*", "*_ts", "cm_*"),
    ),
    Component(
        "the service for keys",
        ("src/storage/", "src/server/service/", "components/tikv_kv/"),
        (_REQUESTS, _TRANSACTIONS, _RAW, _PROGRAMS),
        ("scheduler_*", "raftkv_*", "*check*"),
    ),
    Component(
        "leases and replica reads",
        (f"{_STORE}read_queue", f"{_STORE}worker/read", f"{_STORE}txn_ext", "src/server/raftkv/"),
        (
            Aim("guided", ("register", "bank"), _REGIONS, {"read-from": ("follower",)}),
            Aim("focused", themes=("raft-hand-over", "raft-restart")),
            _STORM,
        ),
        ("localreader_*", "*lease*", "*readindex*", "raftkv_*", "*transfer_leader", "delay_update_max_ts"),
    ),
    Component(
        "Raft snapshots",
        (f"{_STORE}snap", f"{_STORE}worker/snap", f"{_STORE}worker/region", f"{_STORE}peer_storage", "src/server/snap"),
        (_STORM, Aim("guided", nemeses=(*_REGIONS, "store-power-loss")), Aim("focused", themes=("raft-kill",))),
        ("*apply*snap*", "snapshot_*", "*destroy_peer"),
    ),
    Component(
        "recovery from disasters",
        (f"{_STORE}unsafe_recovery", f"{_STORE}replication_mode"),
        (Aim("disasters", themes=("majority-*", "*site*")),),
    ),
    Component(
        "the choice of splits",
        (f"{_STORE}worker/split_", "components/raftstore/src/coprocessor/split_"),
        (Aim("guided", nemeses=_REGIONS, limits=("load-splits", "buckets")), _STORM),
        ("*split*",),
    ),
    Component(
        "the Raft log and the engines",
        (
            *(f"{_STORE}async_io/", f"{_STORE}entry_storage", f"{_STORE}worker/raftlog_gc", f"{_STORE}worker/compact"),
            *("components/raft_log_engine/", "components/engine_", "components/file_system/"),
        ),
        (
            Aim("guided", nemeses=_DISKS, limits=("raft-cache", "manifests", "compactions")),
            Aim("focused", themes=("raft-power-loss", "raft-slow-disk")),
            _STORM,
            Aim("outage", themes=("a store's disk*",)),
        ),
        ("raft_*_save", "*_apply*"),
    ),
    Component(
        "the links to PD and to other stores",
        (
            *("components/pd_client/", "components/health_controller/", f"{_STORE}worker/pd"),
            *("src/server/raft_client", "src/server/resolve", "src/server/transport"),
        ),
        (Aim("guided", nemeses=_OF_PD), Aim("outage")),
    ),
    Component(
        "raftstore",
        ("components/raftstore/", "components/batch-system/"),
        (_STORM, Aim("guided", nemeses=_REGIONS), Aim("focused"), Aim("single-requests", options={"kv": (3,)})),
        ("*apply*", "*merge*", "*split*", "*peer*", "raft_*", "after_propose", "*transfer_leader"),
    ),
    Component("settings", ("src/config/", "components/online_config/"), (Aim("guided", nemeses=("settings", "kill")),)),
)


def component_of(path: str) -> Component | None:
    """Return the component of a file; None if no round aims at the file. The path may have extra leading folders."""
    path = f"/{path}"
    if not path.endswith(".rs") or any(fnmatchcase(path, pattern) for pattern in _NOT_OF_SERVER):
        return None
    start = path.find("/components/") if "/components/" in path else path.find("/src/")
    return next((component for component in COMPONENTS if path.startswith(tuple(component.paths), start + 1)), None)


def components_of(paths: Iterable[str]) -> list[Component]:
    """Return the components of these files, in the order of the table."""
    names = {component.name for component in map(component_of, paths) if component}
    return [component for component in COMPONENTS if component.name in names]
