"""The options of a run. The command line, the TOML file, ``make_spec`` and the replay command are derived from them."""

import dataclasses
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal, cast

import msgspec

from quorumquake.harness.config.capabilities import CAPABILITIES
from quorumquake.harness.config.capabilities.declaration import OptionGroup
from quorumquake.harness.config.cluster_choice import SIMULATED, ClusterChoice, parse_cluster
from quorumquake.harness.config.docker_options import OF_TIDB, DockerOptions, set_option
from quorumquake.harness.config.library_facts import Library, LibraryFacts
from quorumquake.harness.config.option_table import (
    DOCKER,
    K8S,
    PD,
    REAL,
    RUNNING,
    SIM,
    SQL,
    TIKV,
    Option,
    check_option,
    cluster_option,
    fault_option,
    load_option,
    option,
    options_of,
    output_option,
)
from quorumquake.harness.config.option_types import (
    CLUSTER,
    COMMAND,
    DURATION,
    FILE,
    FLAG,
    FOLDER,
    ISOLATION_LEVELS,
    KEY_FILE,
    MIXED,
    NAMES,
    PAIRS,
    RATE,
    READER,
    REPORT_OR_FAIL,
    ROUND_TRIPS,
    TARGET,
    TRACE_URL,
    ZONES,
    choice,
    number,
    text,
    whole_number,
)
from quorumquake.harness.config.preload import PRELOAD
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.planned import PlannedFault, PlannedOp, RateChange
from quorumquake.harness.core.time import SECOND

_GROUPS: Final = tuple(declaration.options for declaration in CAPABILITIES.values() if declaration.options)
# A type checker does not see the fields of the groups, so it reports code that reads one without naming its group.
_AllGroups = cast("type[OptionGroup]", type("_AllGroups", _GROUPS, {}))


@dataclass(frozen=True, kw_only=True)
class RunOptions(_AllGroups):
    """What the user can ask of a run: the workload and the options. A scenario adds its faults and operations.

    It inherits the options that the capabilities declare.

    Attributes:
        library: what the driver says of itself; None for tikv-client and the pinned client-go. ``client`` is
            empty if ``driver`` or ``client_source`` alone chooses the library.
        faults: the faults to inject; None: they are drawn from the seed. Parameters that are missing in their plans
            get defaults.
        keeps_times: whether ``faults`` keep their times, instead of waiting for the cluster to recover.
        keeps_targets: whether a person has written ``faults``, although they wait; see ``has_written_faults``.
        ends_with_faults: whether the main phase ends soon after the last of them, and the time limit only bounds it.
        operations: the operations of the clients; None: the workload draws them, and adds a final phase.
        rates: the changes of ``first_rate``, in the order of time.
    """

    workload: str
    cluster: str = cluster_option(
        SIMULATED,
        CLUSTER,
        "The cluster to test: simulated, in Docker, or running at a URL (pd://, k8s://, postgresql:// or mysql://).",
    )
    nemesis: tuple[str, ...] = fault_option(
        None,
        NAMES,
        "Faults to inject: all, deep, none, or names from `quorumquake list faults`. all,NAME adds one, and all,-NAME "
        "takes one away. [default: all; deep with --deep; what a --bug needs; none for a cluster at a URL]",
    )
    hosts: str = fault_option(
        "",
        FILE,
        "TOML file with the nodes of a running cluster that faults may touch; `quorumquake hosts` drafts it.",
        needs=RUNNING,
        off="",
    )
    nemesis_interval_s: float = fault_option("5s", DURATION, "Mean time between faults.")
    lease_step_s: float = fault_option(
        "60s", DURATION, "How far stale-lease sets the clock of a leader back.", off=60.0
    )
    time_limit_s: float = load_option(
        "60s",
        DURATION,
        "How long load and faults last, by the cluster's clock. [default: 60s; 2m for --nemesis all or deep in Docker]",
    )
    concurrency: int = load_option(
        10, whole_number(1, 10_000), "Number of concurrent clients. [default: 10; for payments, as many as it needs]"
    )
    rate: float = load_option(
        75,
        RATE,
        "Operations per second of all clients together. 0 means no limit; auto chooses clients by the number of"
        " cores, and lets them work without pauses."
        " [default: 75; auto with --deep in Docker; 0 for payments]",
    )
    payments: float | None = load_option(
        None,
        number("N", 1, 1000),
        "Payments that are due each second in the workload payments, whatever the cluster does."
        " [default: 20, which a drill lowers until its baseline is clean]",
        off=None,
    )
    seed: int = option(None, whole_number(0), "Seed of all randomness. [default: drawn, and printed]")
    timing: int = cluster_option(
        0, whole_number(0), "Variant of the simulated network's random delays.", needs=SIM, off=0
    )
    nodes: int = cluster_option(5, whole_number(3, 50), "TiKV stores of the simulated cluster.", needs=SIM)
    latency: int = cluster_option(
        1, whole_number(1, 100), "Latency of the simulated network, as a multiple of 0.3 ms.", needs=SIM, off=1
    )
    zones: str = cluster_option(
        "",
        ZONES,
        "Spread the nodes over zones with these names; see 'Zones' in the manual.",
        off="",
    )
    round_trips: str = cluster_option("", ROUND_TRIPS, "Round-trip times between the zones. [default: 60ms]", off="")
    client_zone: str = cluster_option("", text("ZONE"), "Zone of the clients. [default: the first]", off="")
    set: tuple[str, ...] = set_option()
    bug: str | None = fault_option(
        None,
        text("NAME"),
        "Plant a bug in the simulated cluster, or a mistake of the application; see `quorumquake list bugs`.",
        needs=SIM,
    )
    client: str = cluster_option(
        None,
        choice("tikv-client", "client-go", "client-rust"),
        "Client library for a real cluster. [default: client-go]",
        needs=REAL,
        off="tikv-client",
    )
    client_source: str = cluster_option(
        "", FOLDER, "Build the driver against this checkout of client-rust or client-go.", needs=REAL, off=""
    )
    driver: str = cluster_option(
        "",
        COMMAND,
        "Test the client library behind this program; see 'Write a driver' in the manual.",
        needs=REAL,
        off="",
    )
    cacert: str = cluster_option("", FILE, "Connect by TLS, and trust this CA.", needs=PD, off="")
    cert: str = cluster_option("", FILE, "Certificate of the client, for TLS.", needs=PD, off="")
    key: str = cluster_option("", KEY_FILE, "Private key of that certificate.", needs=PD, off="")
    keyspace: str = cluster_option("", text("NAME"), "Keyspace in a cluster with API version 2.", needs=TIKV, off="")
    raw_cluster: bool = cluster_option(
        False, FLAG, "The cluster is for raw keys, so the workload raw may run on it.", needs=REAL, off=False
    )
    api_version: int | None = cluster_option(
        None,
        whole_number(1, 2),
        "API version of the stores. [default: as in --kv-config, else 1]",
        needs=DOCKER,
        off=None,
    )
    preload: str | None = cluster_option(
        None,
        PRELOAD,
        "Fill the cluster with data and regions that get no requests: 2G, 2000-regions, or both with a comma.",
        needs=DOCKER,
        off=None,
    )
    context: str = cluster_option(
        "", text("NAME"), "Context of the kubeconfig. [default: the current one]", needs=K8S, off=""
    )
    image: str = cluster_option(
        "", text("IMAGE"), "Image of quorumquake for Kubernetes. [default: quorumquake:VERSION]", needs=K8S, off=""
    )
    isolation: str | None = cluster_option(
        None,
        choice(*ISOLATION_LEVELS),
        "Isolation level of an SQL database. [default: the server's]",
        needs=SQL,
        off=None,
    )
    reader: str = cluster_option(
        "", READER, "Replicas of an SQL database, for transactions that only read.", needs=SQL, off=""
    )
    model: tuple[str, ...] | None = check_option(
        None, NAMES, "Consistency models that the run must satisfy. [default: the workload's claim]", off=None
    )
    locks: str | None = load_option(
        None,
        choice("optimistic", "pessimistic", "fair", MIXED),
        "How transactions lock; mixed leaves out fair. [default: mixed for bank, mixed for table, pessimistic for"
        " cache, else optimistic; in SQL as the level requires]",
        off=None,
    )
    commit: str = load_option(
        "two-phase",
        choice("two-phase", "async", "one-phase", "pipelined", MIXED),
        "How transactions commit; mixed leaves out pipelined. [default: two-phase; mixed for run and gate in Docker]",
        off="two-phase",
    )
    read_from: str = load_option(
        "leader",
        choice("leader", "follower", "stale", "safe-ts", MIXED),
        "Which replicas answer reads; mixed leaves out safe-ts.",
        off="leader",
    )
    staleness_s: float = load_option("5s", DURATION, "Age of the snapshots that stale reads use.", off=5.0)
    steady: bool = load_option(
        False, FLAG, "Run append and rw-register on SQL without pauses and short-lived keys.", needs=SQL, off=False
    )
    readback: float = check_option(
        0.1, number("SHARE", 0, 1), "Share of the commits on a real TiKV to verify at the end.", needs=REAL, off=0.0
    )
    client_anomalies: str = check_option(
        "unknown",
        choice("unknown", "fail", "ignore"),
        "Verdict if the client library reported a wrong outcome of a commit or a raw write.",
        needs=REAL,
        off="unknown",
    )
    target: str = cluster_option("", TARGET, "Service to test with the workload http.", off="")
    mapping: str = cluster_option(
        "",
        FILE,
        "TOML file that describes the requests of that service; see 'The mapping' in the manual.",
        off="",
    )
    fail_fast: bool = check_option(
        False, FLAG, "Stop the run at the first anomaly; for bank, payments and register.", off=False
    )
    known: str = check_option(
        "", FILE, "TOML file with anomalies that do not fail the run; `quorumquake known` drafts it.", off=""
    )
    only_new: bool = check_option(
        False,
        FLAG,
        "Accept the bugs that quorumquake has found before, if the record proves the same cause; see 'Accept a known "
        "bug' in the manual.",
        off=False,
    )
    workload_options: dict[str, Any] = load_option(  # noqa: RUF009 (it returns a field)
        {}, PAIRS, "Set an option of the workload; may be repeated.", name="workload-opt"
    )
    out: str = output_option("runs", text("DIR"), "Folder for the run folders.")
    name: str = output_option("", text("NAME"), "Name for lists and reports. [default: a scenario's title]", off="")
    note: str = output_option("", text("TEXT"), "Note for lists and reports, such as what you are trying.", off="")
    no_keep_data: bool = output_option(
        False, FLAG, "Do not keep the servers' data in the folder of an invalid run.", needs=DOCKER, off=False
    )
    trace_url: str = output_option(
        "", TRACE_URL, "Link to the traces of a service, such as http://jaeger:16686/trace/{trace_id}.", off=""
    )
    docker: DockerOptions | None = None
    library: LibraryFacts | None = None
    faults: tuple[PlannedFault, ...] | None = None
    keeps_times: bool = False
    keeps_targets: bool = False
    ends_with_faults: bool = False
    operations: tuple[PlannedOp, ...] | None = None
    rates: tuple[RateChange, ...] = ()

    @property
    def has_written_faults(self) -> bool:
        """Whether each fault must hit just what it names, and must be verified."""
        return self.keeps_times or self.keeps_targets

    @property
    def time_limit_ns(self) -> int:
        """Length of the main phase in nanoseconds."""
        return round(self.time_limit_s * SECOND)

    @property
    def first_rate(self) -> float | None:
        """The payments a second at the start, or else the operations; None if there is no limit."""
        return self.payments or self.rate or None

    @property
    def interval_ns(self) -> int:
        """Mean time between faults in nanoseconds."""
        return round(self.nemesis_interval_s * SECOND)

    @property
    def cluster_choice(self) -> ClusterChoice:
        """The parsed value of ``--cluster``: the kind of cluster and its properties."""
        return parse_cluster(self.cluster)

    @property
    def is_guest(self) -> bool:
        """Whether the faults hit the user's own nodes (``--hosts`` or Kubernetes), so their blast radius is limited."""
        return bool(self.hosts) or self.cluster_choice.in_kubernetes

    @property
    def releases(self) -> tuple[str, ...]:
        """The image tags that the servers run, in the order of time; empty unless the run starts them."""
        return (self.docker.version, *self.later_releases) if self.docker else ()

    @property
    def idle_options(self) -> tuple[str, ...]:
        """The options of servers that the run does not start. Commands and scenarios omit them."""
        return () if self.docker and self.docker.tidb else OF_TIDB

    @property
    def simulated(self) -> bool:
        """Whether the cluster is simulated."""
        return self.cluster_choice.simulated

    @property
    def uses_library(self) -> bool:
        """Whether the clients of the run use a client library of TiKV."""
        return not self.simulated and self.system_name == "tikv"

    @property
    def used_library(self) -> Library:
        """The client library. A checkout of client-go does not equal ``"client-go"``."""
        return self.library or self.client

    @property
    def uses_raw(self) -> bool:
        """Whether the clients use RawKV. Then nothing may make a transactional call."""
        return self.workload == "raw"

    @property
    def system_name(self) -> Literal["tikv", "service", "sql"]:
        """The system that the run tests; see ``harness.tested_system``."""
        if self.target:
            return "service"
        return "sql" if self.cluster_choice.sql else "tikv"


@dataclass(frozen=True, kw_only=True)
class RunSpec(RunOptions):
    """Everything that defines a run, enough to repeat the run. The run folder has the spec in ``spec.json``.

    A spec has a field for each option of ``quorumquake run``, and the ``faults`` and ``operations`` of a scenario. The
    harness derives the following fields from the options and the cluster.

    Attributes:
        extends: whether the main phase goes on, for as long again at most, until the run has shown enough.
        named: the names that the user gave in ``--nemesis``, or ``all``; they decide which faults must be verified.
            None in simulated runs and in runs of version 0.2.0 and older.
        unnamed: the nemeses that only ``all`` asks for in Docker. A short run may leave them out.
        left_out: the nemeses that a short run has left out. They are not in ``nemesis``.
        has_opening: whether clock skew, a partition, a kill and a pause come first, as ``all`` in Docker has it.
        added: the nemeses that ``deep`` adds to ``all``. ``nemesis`` has those that are possible and not taken away.
        accepted: the entries that the file of ``known`` had when the run was planned.
        shipped: in a stored run with ``only_new``, the findings that it could accept, each with the releases that had
            its fix then. None: those of this version of quorumquake.
        capabilities: those that take part in the run. A quorumquake that lacks one cannot find the run valid.
        needs_overlap: whether the run is unknown if no two of its transactions overlapped.
        named_limits: those of ``--small-limits`` that the user gave; the run is unknown if the stores never met them.
        has_auto_rate: whether the harness chose ``rate``, and perhaps ``concurrency``, for ``--rate auto``.
        server: product and version of an SQL database, on which the claim depends.
        tidb_servers: the names of the cluster's TiDB servers, once the run is planned; see ``through_tidb``.
        added_locks: whether the harness chose ``locks``, because the level of an SQL database permits lost updates.
        added_commits: whether the harness chose ``mixed`` for ``commit``, so that the run requires none of its ways.
        only_reports: whether rules and leaks fail the run only on request, as in the runs of 0.6.0 and older.
    """

    extends: bool = False
    unnamed: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()
    added: tuple[str, ...] = ()
    accepted: tuple[KnownAnomaly, ...] = ()
    shipped: dict[str, tuple[str, ...]] | None = None
    server: str = ""
    tidb_servers: tuple[str, ...] = ()
    needs_overlap: bool = False
    added_locks: bool = False
    added_commits: bool = False
    named: tuple[str, ...] | None = None
    has_auto_rate: bool = False
    only_reports: bool = False
    has_opening: bool = False
    named_limits: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()

    @property
    def through_tidb(self) -> bool:
        """Whether the clients send SQL to the cluster's TiDB servers. A running cluster shows that only in the plan."""
        return self.uses_library and bool(self.tidb_servers or (self.docker and self.docker.tidb))

    @staticmethod
    def of(content: Mapping[str, Any]) -> RunSpec:
        """Convert the content of ``spec.json``, which has more keys than the spec.

        To repeat a run that had ``driver`` or ``client_source``, set that field again.

        Raises:
            msgspec.ValidationError: a field is missing or has the wrong type.
        """
        return msgspec.convert(without_programs(content), RunSpec)

    def asked_nemeses(self) -> tuple[str, ...]:
        """Return the value of ``--nemesis`` that gives this run, as far as the spec records it."""
        if self.named and "all" in self.named:
            return self.named
        if self.unnamed or self.added:
            return ("all", *(name for name in self.nemesis if name not in (*self.unnamed, *self.added)))
        return self.nemesis

    def command_line(self) -> str:
        """The command that repeats the run, unless a scenario says which faults and operations it has."""
        words = ["quorumquake", "run", self.workload]
        limit = RUN["time-limit"]
        omitted = {"out", "no-keep-data", "debug-info", *LABELS, *self.implied_options, *self.idle_options}
        omitted |= {"commit"} if self.added_commits and self.commit == MIXED else set()
        names = self.asked_nemeses()
        if self.added and len(self.named or ()) > 1:  # the user has changed the set of --deep
            names = tuple("deep" if name == "all" else name for name in names)
        elif self.added:
            omitted.add("nemesis")
        follows_from_faults = self.has_opening and "all" in (self.named or ())
        if self.extends and (follows_from_faults or self.time_limit_s == limit.read(limit.default)):  # else it is given
            omitted.add(limit.name)
        asked = dataclasses.replace(self, nemesis=names)
        for name, known in (RUN | SERVERS).items():
            values = asked if name in RUN else self.docker
            if values and name not in omitted and known.applies(self.cluster_choice):
                words += known.words(getattr(values, known.field))
        return shlex.join(words)

    def replay_options(self) -> list[str]:
        """Return the options that ``replay`` needs again. The spec of a stored run has placeholders as their values."""
        return [word for name in (*RUNNING_CODE, *HOSTS) for word in RUN[name].words(getattr(self, RUN[name].field))]


@dataclass(frozen=True, kw_only=True)
class Output:
    """How a command prints its result."""

    format: str = output_option("text", choice("text", "json"), "Format of the result.")


_DECLARED: Final = frozendict({name: option for group in _GROUPS for name, option in options_of(group).items()})
RUN: Final = (
    frozendict({name: option for name, option in options_of(RunOptions).items() if name not in _DECLARED}) | _DECLARED
)
SERVERS: Final = options_of(DockerOptions)
OUTPUT: Final = options_of(Output)
IN_FILE: Final = frozendict({**RUN, **SERVERS, **OUTPUT})


def run_options(*names: str) -> frozendict[str, Option]:
    """Return the options of a run or of its servers that have these names."""
    return frozendict({name: IN_FILE[name] for name in names})


SEARCHED: Final = run_options(*(name for declaration in CAPABILITIES.values() for name in declaration.searched))
RESERVED: Final = tuple(name for declaration in CAPABILITIES.values() for name in declaration.reserved)
ADVISORY: Final = frozendict({name: each for name, each in RUN.items() if each.type is REPORT_OR_FAIL})
OUT: Final = run_options("out")
LABELS: Final = run_options("name", "note")  # they change nothing in a run
KEPT_DATA: Final = run_options("no-keep-data")
CREDENTIALS: Final = run_options("target", "mapping", "workload-opt")  # a run stores only a part
TRACES: Final = run_options("trace-url")
HOSTS: Final = run_options("hosts")
UNNAMED_HOSTS: Final = "FILE"  # ``hosts`` of a stored run: only the user may name the file
CLIENT: Final = run_options("client", "client-source", "driver")  # together they choose the library
OWN_COMMANDS: Final = run_options("prepare", "load", "verify")
OWN_PROGRAM: Final = OWN_COMMANDS | run_options("restart-load", "command-timeout")
# The options that start a program or a build, each with the placeholder that it has if it comes from a file.
RUNNING_CODE: Final = frozendict({name: RUN[name].type.metavar for name in ("client-source", "driver", *OWN_COMMANDS)})
KUBERNETES: Final = run_options("context", "image")
KNOWN: Final = run_options("known")
CERTIFICATES: Final = run_options("cacert", "cert", "key")
ACCESS: Final = run_options(*CERTIFICATES, "keyspace")


def without_programs(from_file: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the values of ``RUNNING_CODE`` among options or fields by placeholders, with which no run starts."""
    return {name: value and RUNNING_CODE.get(name.replace("_", "-"), value) for name, value in from_file.items()}
