"""The table of all nemeses and their kinds of faults.

A fault's class in ``nemesis/`` says how to inject it. This table has the facts that checkers, reports and searches
need. It lives here because checkers and reports cannot import ``nemesis/``.
"""

from collections.abc import Callable, Iterable
from typing import Final

from quorumquake.harness.core.op import STORM, UPGRADE
from quorumquake.harness.history.fault_rows import KindRow, NemesisRow, Setup
from quorumquake.harness.history.server_exits import DISK_FULL, DISK_HANGS
from quorumquake.harness.records.drill.disasters import DISASTER, SITE_LINK

RAFT: Final = "raft"
OUTAGE: Final = "outage"
DDL_OWNER: Final = "ddl-owner"


_CUT_OFF: Final = "{nodes} {was} cut off {when}"
_FROM_OTHERS: Final = "{nodes} {was} cut off from the other servers {when}"
_STEPPED: Final = _CUT_OFF + ", and {its} monotonic clock stepped back"
_BROKE: Final = "The connections of the clients broke {when}"
WHILE_HELD: Final = ", while Raft messages were held"
_HELD: Final = " {span}" + WHILE_HELD
_HIDES: Final = "whose relay hides that a store is unreachable"

_HANGS: Final = (DISK_HANGS,)
_FULL: Final = (DISK_FULL, DISK_HANGS)  # TiKV takes failed writes for a hanging disk, too

# Add a row at the end: the order decides the schedules of all seeds.
TABLE: Final = (
    NemesisRow("partition", "servers cannot reach each other; clients reach all of them", [
        KindRow("partition", "network_faults", "Some links between the servers were cut {when}", {
            "alone": _CUT_OFF, "from-stores": _CUT_OFF, "halves": _FROM_OTHERS, "minority": _FROM_OTHERS,
            "one-way": "{nodes} {was} cut off in one direction {when}",
        }, is_grave=True),
    ], fits_storm=True, is_core=True, weight=4, fits_programs=True, precedes_outage=True, in_guarantees=True),
    NemesisRow("kill", "processes are killed, and start again from their disks", [
        KindRow("kill", "process_faults", "{nodes} {was} killed {start}", is_grave=True),
    ], fits_storm=True, is_core=True, weight=5, fits_programs=True, precedes_outage=True, in_guarantees=True),
    NemesisRow("stop", "processes are stopped by SIGTERM, and start again", [
        KindRow("stop", "process_faults", "{nodes} {was} stopped {when}", is_grave=True),
    ], fits_storm=True, outage_s=40),  # a store needs 22 s to stop, and 40 s if PD has stopped before it
    NemesisRow("pause", "processes are frozen for a while", [
        KindRow("pause", "process_faults", "{nodes} {was} paused {when}", is_grave=True),
    ], fits_storm=True, is_core=True, weight=2, fits_programs=True, in_guarantees=True),
    NemesisRow("clock", "wall clocks jump; clocks run fast or slow by up to 2 %", [
        KindRow("clock-skew", "clock_faults", "{nodes} had a wrong wall clock {when}"),
        KindRow("clock-drift", "clock_faults", "{nodes} had a clock that ran fast or slow {when}"),
    ], in_guarantees=True, setup=(Setup.DRIFT,)),
    NemesisRow("network", "messages are lost, delayed, repeated, reordered or throttled", [
        KindRow("network", "network_faults", "{nodes} had a degraded network {when}"),
    ], fits_storm=True),
    NemesisRow("pd", "PD changes its leader", [
        KindRow("pd-transfer", "admin_faults", "{nodes} gave up the leadership of PD {when}"),
    ], precedes_outage=True),
    NemesisRow("schedule", "region leaders and replicas move, regions split and merge", [
        KindRow("leader-transfer", "admin_faults", "{nodes} gave up the leadership of a region {when}"),
        KindRow("split", "admin_faults", "A region that {nodes} led was split {when}"),
        KindRow("region-transfer", "admin_faults",
                "A replica of a region that {nodes} led moved to another store {when}"),
        KindRow("merge", "admin_faults", "A region that {nodes} led merged with its neighbour {when}"),
        KindRow("shuffle", "admin_faults", "PD shuffled the replicas of regions {when}", {
            "leader": "PD shuffled the leaders of regions {when}", "hot-region": "PD shuffled busy regions {when}",
        }),
    ], weight=3, precedes_outage=True),
    NemesisRow("membership", "all nodes restart one after another; a store joins and leaves again", [
        KindRow("rolling-restart", "membership_faults", "A rolling restart went through {nodes} {span}"),
        KindRow("store-replacement", "membership_faults", "{nodes} {was} in the cluster as an additional store {when}"),
    ], outage_s=70, setup=(Setup.JOINING_STORE,)),
    NemesisRow("client-kill", "client processes are killed in the middle of a commit", [
        KindRow("client-kill", "process_faults", "A client process was killed during a commit {when}"),
    ], fits_raw=False),
    NemesisRow("connection-cut", "connections of clients break or stall during a commit", [
        KindRow("lost-commit", "client_faults", _BROKE + ", before a commit reached the server"),
        KindRow("lost-reply", "client_faults", _BROKE + ", before the reply to a commit arrived"),
        KindRow("late-commit", "client_faults", _BROKE + ", and a commit reached the server after that"),
        KindRow("stall", "client_faults", "The connections of the clients stalled during a commit {span}"),
    ], fits_raw=False, setup=(Setup.PROXY,)),
    NemesisRow("commit-deadline", "some commits get a deadline of about their own duration", [
        KindRow("commit-deadline", "client_faults", "Commits ran into short deadlines {span}"),
    ], fits_raw=False),
    NemesisRow("requests", "single requests are delayed, lost or late; transactions are abandoned", [
        KindRow("requests", "request_faults", "Single requests were delayed, lost or late {span}"),
    ], in_deep=True, weight=4, fits_raw=False),
    NemesisRow("aimed", "links are slow, requests wait or the leader is frozen just while a region changes", [
        KindRow("deaf-leader", "aimed_faults", "A region changed {span}, while its leader heard the other stores late"),
        KindRow("late-heir", "aimed_faults", "A region changed {span}, while its next leader heard PD late"),
        KindRow("open-locks", "aimed_faults", "A region changed {span}, while its locks stayed open"),
        KindRow("frozen-leader", "frozen_leader", "{nodes} {was} frozen {span}, and woke cut off from the stores",
                hits_whole_store=True),
    ], in_deep=True, weight=3, fits_raw=False),
    NemesisRow("client-partition", "the clients lose one store, or PD", [
        KindRow("client-partition", "client_faults", "{nodes} {was} cut off from the clients {when}",
                spares_servers=True),
    ], setup=(Setup.PROXY,)),
    NemesisRow("power-loss", "processes are killed, and lose what they have not synced", [
        KindRow("power-loss", "disk_faults", "{nodes} lost power {start}", disk="loses-power"),
    ], fits_storm=True, is_explored=False),  # it keeps finding one bug of PD (docs/findings.md)
    NemesisRow("store-power-loss", "the same for the stores, but not for PD", [
        KindRow("store-power-loss", "disk_faults", "{nodes} lost power {start}", disk="loses-power"),
    ], fits_storm=True, in_deep=True, weight=3),
    NemesisRow("disk-stall", "writes to a disk wait", [
        KindRow("disk-stall", "disk_faults", "{nodes} had a stalled disk {when}", disk="hangs", excuses=_HANGS),
    ]),
    NemesisRow("disk-slow", "a disk takes only a few writes a second", [
        KindRow("disk-slow", "disk_faults", "{nodes} had a slow disk {when}", disk="hangs", excuses=_HANGS),
    ]),
    NemesisRow("disk-full", "a disk fills into the reserve, then to the end", [
        KindRow("disk-full", "disk_faults", "{nodes} ran short of disk space {when}", disk="fills", excuses=_FULL),
    ]),
    NemesisRow("delay", "messages are late, also on a kernel without netem", [
        KindRow("delay", "network_faults", "{nodes} had a slow network {when}"),
    ]),
    NemesisRow("zone-loss", "all servers of a zone are killed or cut off; needs --zones or --topology", [
        KindRow("zone-loss", "network_faults", "The zone of {nodes} was cut off {when}", {
            "dead": "The zone of {nodes} was down {when}",
        }),
    ], is_explored=False),  # only a search with a topology has zones
    NemesisRow("clock-beyond", "monotonic clocks step back: more than TiKV must survive", [
        KindRow("clock-step", "clock_faults", _STEPPED, beyond_assumptions=True),
    ]),
    NemesisRow("stale-lease", "a leader is cut off, and then its monotonic clock goes back", [
        KindRow("stale-lease", "clock_faults", _STEPPED, beyond_assumptions=True),
    ]),
    NemesisRow("failpoints", "stores sleep or panic at failpoints of their build", [
        KindRow("failpoint-delay", "failpoint_faults", "{nodes} slept at failpoints {when}"),
        KindRow("failpoint-panic", "failpoint_faults", "{nodes} panicked at a failpoint {span}", excuses_points=True),
    ], fits_storm=True, is_explored=False, weight=4, setup=(Setup.FAILPOINTS,)),  # a search adds them if it can
    NemesisRow(RAFT, "single Raft messages are lost or late, and trigger faults", [
        KindRow("raft-messages", "raft_faults", "Single Raft messages were lost or late {span}"),
        KindRow("raft-hold", "raft_strikes",
                "The Raft messages of a region were held in the middle of a change {span}"),
        KindRow("raft-hand-over", "raft_strikes", "{nodes} took a region over" + _HELD),
        KindRow("raft-restart", "raft_strikes", "{nodes} restarted {span}, while another follower asked for votes",
                hits_whole_store=True),
        KindRow("raft-kill", "raft_strikes", "{nodes} {was} killed" + _HELD, hits_whole_store=True),
        KindRow("raft-partition", "raft_strikes", "{nodes} {was} cut off from the stores" + _HELD,
                hits_whole_store=True),
        KindRow("raft-power-loss", "raft_strikes", "{nodes} lost power" + _HELD,
                hits_whole_store=True, disk="loses-power"),
        KindRow("raft-pause", "raft_strikes", "{nodes} {was} paused" + _HELD, hits_whole_store=True),
        KindRow("raft-slow-disk", "raft_strikes", "{nodes} had a slow disk {span}, when held Raft messages arrived",
                hits_whole_store=True, disk="hangs", excuses=_HANGS),
    ], in_deep=True, setup=(Setup.RELAY, Setup.SETTLING)),
    NemesisRow("churn", "regions split, move and merge all the time", [
        KindRow("churn", "churn", "Regions split, moved and merged {span}"),
    ], in_deep=True, precedes_outage=True, setup=(Setup.CHURN, Setup.SETTLING)),
    NemesisRow(OUTAGE, "one server fails for minutes, while the others must serve", [
        KindRow("outage-kill", "outage_faults", "{nodes} {was} dead {when}", is_grave=True),
        KindRow("outage-pause", "outage_faults", "{nodes} {was} paused {when}", is_grave=True),
        KindRow("outage-partition", "outage_faults", _CUT_OFF, is_grave=True),
        KindRow("outage-disk-stall", "outage_faults", "{nodes} had a stalled disk {when}", is_grave=True,
                disk="hangs", excuses=_HANGS, excuses_silence=True),
        KindRow("outage-disk-slow", "outage_faults", "{nodes} had a slow disk {when}", is_grave=True,
                disk="hangs", excuses=_HANGS, excuses_silence=True),
        KindRow("outage-disk-full", "outage_faults", "{nodes} had a full disk {when}", is_grave=True,
                disk="fills", excuses=_FULL, excuses_silence=True),
        KindRow("outage-replace-store", "outage_faults", "{nodes} {was} dead {when}, for PD to replace {its} replicas",
                is_grave=True),
        KindRow("outage-replace-pd", "outage_faults", "{nodes} {was} dead and removed from PD {when}", is_grave=True),
    ], is_explored=False, needs_full_length=True, setup=(Setup.IDLE_REGIONS, Setup.PROBES), rules_out={
        RAFT: _HIDES, "--record-messages": _HIDES, "--upgrade-to": "whose steps would end it early",
    }),  # ``explore`` has a sort of round for it
    NemesisRow("slow-threads", "single threads of stores stand still in turn", [
        KindRow("slow-threads", "thread_faults", "{nodes} had slow threads {when}"),
    ], fits_storm=True, weight=4, fits_programs=True),
    NemesisRow("settings", "settings of running stores change, and change back", [
        KindRow("setting-change", "setting_faults", "{nodes} had changed settings {when}"),
    ], weight=3, fits_programs=True),
    NemesisRow("damage", "a store has damaged tables or a torn write, and is replaced", [
        KindRow("table-damage", "damage_faults", "{nodes} had damaged tables {when}", is_grave=True, disk="damages"),
        KindRow("torn-write", "damage_faults", "{nodes} had a torn write {when}", is_grave=True, disk="damages"),
    ], outage_s=30, weight=2),
    NemesisRow("damage-beyond", "the same for synced logs and manifests: more than TiKV must survive", [
        KindRow("log-damage", "damage_faults", "{nodes} had a damaged log {when}",
                is_grave=True, disk="damages", beyond_assumptions=True),
        KindRow("manifest-damage", "damage_faults", "{nodes} had a damaged manifest {when}",
                is_grave=True, disk="damages", beyond_assumptions=True),
    ], outage_s=30),
    NemesisRow("backup-storage", "the folder of --backups is unwritable, full or slow", [
        KindRow("backup-storage", "storage_faults", "{nodes} could not write backups {when}", spares_servers=True,
                variants={"full": "{nodes} had no space for backups {when}",
                          "slow": "{nodes} wrote backups slowly {when}"}),
    ], is_explored=False, weight=20),
    NemesisRow("disk-latency", "each sync of a server takes longer", [
        KindRow("disk-latency", "slow_stores", "{nodes} had slow syncs {when}", excuses=_HANGS),
    ], is_explored=False),
    NemesisRow("cpu-starve", "a server gets only a small share of a core", [
        KindRow("cpu-starve", "slow_stores", "{nodes} {was} starved of CPU {when}", excuses=_HANGS),
    ], is_explored=False),
    NemesisRow(DDL_OWNER, "the TiDB that carries out schema changes resigns; needs --tidb", [
        KindRow("owner-resign", "tidb_faults", "{nodes} resigned as the DDL owner {when}", spares_servers=True),
    ], is_explored=False),  # only a search with TiDB has an owner
)  # fmt: skip

_NEMESES: Final = frozendict({row.name: row for row in TABLE})
OUTAGE_KINDS: Final = tuple(kind.name for kind in _NEMESES[OUTAGE].kinds)
_SITE_CUTS: Final = frozendict({
    "one store": "{nodes} {was} cut off from one of the other stores {when}",
    "stores": "{nodes} {was} cut off from the other stores {when}",
    "others": "The links between the two sides that begin or end at PD were cut {when}",
})
_KINDS: Final = frozendict({kind.name: kind for row in TABLE for kind in row.kinds}) | {
    UPGRADE: KindRow(UPGRADE, "", "{nodes} {was} upgraded {span}"),  # a history records its steps like faults
    STORM: KindRow(STORM, "", "Each range changed under its own faults of Raft messages {span}"),
    DISASTER: KindRow(DISASTER, "", "{nodes} {was} lost {start}", is_grave=True),
    SITE_LINK: KindRow(SITE_LINK, "", "Some links to the side with {nodes} were cut {when}", _SITE_CUTS),
}


def kind_row(kind: str) -> KindRow:
    """Return the facts about a kind. A fault of a user or of another tool gets the defaults, and no sentence."""
    return _KINDS.get(kind) or KindRow(kind, "", "")


def nemesis_row(name: str) -> NemesisRow:
    """Return the facts about a nemesis. One that a user has defined gets the defaults."""
    return _NEMESES.get(name) or NemesisRow(name, "", [])


def kinds_where(has_fact: Callable[[KindRow], object]) -> tuple[str, ...]:
    """Return the kinds whose rows have a fact."""
    return tuple(name for name, row in _KINDS.items() if has_fact(row))


def nemeses_where(has_fact: Callable[[NemesisRow], object]) -> tuple[str, ...]:
    """Return the nemeses whose rows have a fact, in the order of the table."""
    return tuple(row.name for row in TABLE if has_fact(row))


def needs_setup(nemeses: Iterable[str], setup: Setup) -> bool:
    """Return whether a run with these nemeses must set something up."""
    return any(setup in nemesis_row(name).setup for name in nemeses)


def needs_disks(name: str) -> bool:
    """Return whether a nemesis can inject no fault unless the cluster provides the disks of its nodes."""
    kinds = nemesis_row(name).kinds
    return bool(kinds) and all(kind.disk for kind in kinds)
