"""The columns of the table of faults: what checkers, reports, runs and searches must know of a fault."""

import re
from collections.abc import Mapping
from enum import Enum
from typing import Literal, NamedTuple


class Setup(Enum):
    """What a run sets up for some nemeses and checks."""

    PROXY = "a proxy between the clients and the servers"
    RELAY = "the Raft proxy between the stores, and settings that suit faults of its messages"
    FAILPOINTS = "stores that were built with failpoints"
    JOINING_STORE = "memory for one more store"
    DRIFT = "a lease that is short enough for drifting clocks"
    CHURN = "settings with which regions split and merge quickly"
    IDLE_REGIONS = "idle regions, and timers that suit outages"
    SETTLING = "a comparison of the replicas after the faults"
    PROBES = "the probes that detect stalls"
    BACKUP_FOLDER = "a folder that all stores share"
    DISKS = "a disk for each node, if the machine allows that"


class KindRow(NamedTuple):
    """The facts about one kind of fault.

    Attributes:
        name: the kind, as histories have it.
        module: the module in ``nemesis/`` that has the class of this kind.
        sentence: says what a verified fault did. ``{nodes}`` are its targets, with which ``{was}`` and ``{its}`` agree.
            ``{start}`` is its start, ``{span}`` its start and end, and ``{when}`` the one that fits the fault. The
            target of a request about a region is the store that led the region before.
        variants: other sentences, for values of the plan's ``shape``, ``how`` or ``what``.
        is_grave: whether an incident names it before other faults.
        hits_whole_store: whether it affects all regions of its target, although it waits for an event of one region.
        disk: what it does to its target's disk, which the cluster must then provide.
        excuses: the last words with which its target may end while the fault is in force.
        excuses_silence: whether its target may also end without such words, unless it panics or runs out of memory.
        excuses_points: whether a store may panic at the failpoints that the plan lists as ``points``.
        spares_servers: whether all servers go on serving, although the clients notice the fault.
        beyond_assumptions: whether it exceeds what TiKV promises to survive.
    """

    name: str
    module: str
    sentence: str
    variants: Mapping[str, str] = frozendict()
    is_grave: bool = False
    hits_whole_store: bool = False
    disk: Literal["", "loses-power", "hangs", "fills", "damages"] = ""
    excuses: tuple[re.Pattern[str], ...] = ()
    excuses_silence: bool = False
    excuses_points: bool = False
    spares_servers: bool = False
    beyond_assumptions: bool = False


class NemesisRow(NamedTuple):
    """The facts about one name that ``--nemesis`` takes.

    Attributes:
        name: that name.
        summary: its line in ``quorumquake list faults``.
        kinds: its kinds of faults.
        is_core: whether a run of ``all`` has tested too little without a verified fault of it.
        in_deep: whether ``deep`` adds it to ``all``.
        outage_s: how long it keeps real servers from serving, if that is far longer than a kill does.
        is_explored: whether ``explore`` draws it on real servers without ``--nemesis``.
        weight: how often ``explore`` draws it. Those that change leaders, lose state or disturb transactions have more.
        fits_programs: whether ``fuzz`` can have it: it needs no workload, and gives a server no reason to end itself.
        fits_storm: whether a storm can have it: it changes no region or store, and needs no calm cluster.
        fits_raw: whether a search draws it for the raw API. Those that wait for a commit do not fit, nor do those that
            make the library repeat raw writes (docs/findings.md).
        precedes_outage: whether a search lets it act before an outage, in the same round.
        in_guarantees: whether ``guarantees`` injects it into real servers. Most others take minutes there.
        setup: what a run must set up for it, before the cluster starts.
        rules_out: the nemeses and options that a run cannot have beside it, each with a clause that says why.
        needs_full_length: whether shrinking must keep the time limit, because its faults are long.
    """

    name: str
    summary: str
    kinds: list[KindRow]
    is_core: bool = False
    in_deep: bool = False
    outage_s: int = 0
    is_explored: bool = True
    weight: int = 1
    fits_programs: bool = False
    fits_storm: bool = False
    fits_raw: bool = True
    precedes_outage: bool = False
    in_guarantees: bool = False
    setup: tuple[Setup, ...] = ()
    rules_out: Mapping[str, str] = frozendict()
    needs_full_length: bool = False
