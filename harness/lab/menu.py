"""Which faults a lab offers. Their forms come from the faults' own classes, so a new fault needs no code here."""

import inspect
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.api import CLIENTS, Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.option_types import FLAG, LARGEST
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.core.text import upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.failures import WITHOUT_SETUP
from quorumquake.harness.feature import ServerNeeds
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import OUTAGE_KINDS, kind_row, nemeses_where, nemesis_row
from quorumquake.harness.records.orders import Form, FormField
from quorumquake.nemesis.fault import Fault, LastingFault, Parameter
from quorumquake.nemesis.membership_faults import RollingRestart
from quorumquake.nemesis.own_faults import OWN
from quorumquake.nemesis.registry import FAULTS, is_own, names_of, why_no_fault
from quorumquake.nemesis.situation import PD, TIKV, Topology

LONGEST_ON_HOSTS_NS: Final = 300 * SECOND
NO_OUTAGE: Final = "an outage runs alone after a calm, so a lab has none: order the plain fault for a long time"
_HARMLESS_SETUPS: Final = frozenset({Setup.PROXY})  # a lab always has these, because they change no server's settings
_FLAGS: Final = frozendict({"true": True, "false": False})
_HIDDEN_KEYS: Final = ("again", "beside")  # only a drawn schedule sets them, and they do not change a fault
_LABELS: Final = frozendict(
    action="What happens to the messages",
    after_start_ms="Restart first, and lose power after (ms)",
    back_ms="Step back by (ms)",
    change="Change of the region",
    count="Number of files",
    deaf_ms="The new leader gets no answers for (ms)",
    delay_ms="Delay (ms)",
    duplicate_ppm="Duplicates per million packets",
    for_ms="Length (ms)",
    hold_ms="Hold the messages for (ms)",
    iops="Writes a second",
    kbit="Bandwidth (kbit/s)",
    lagging="Let a follower lag",
    loss_ppm="Losses per million packets",
    move_leaders="Move the leaders away first",
    offsets_ms="Offset of each clock (ms)",
    period_ms="Jump back and forth every (ms)",
    points="Failpoints",
    pools="Thread pools",
    ppm="Drift (parts per million)",
    reorder_ppm="Reordered packets per million",
    reserve_ms="Keep TiKV's reserve free for (ms)",
    sleep_ms="Delay at a failpoint (ms)",
    stall_ms="Length of a stall (ms)",
    when="Message that triggers it",
)


def needs_of_lab(options: RunOptions) -> ServerNeeds:
    """Return what a new cluster needs for the faults that a lab offers without ``--nemesis``. Disks are optional."""
    if not options.cluster_choice.owned:
        return ServerNeeds()
    nemeses = nemeses_where(lambda row: row.setup and _HARMLESS_SETUPS.issuperset(row.setup))
    return ServerNeeds(setups=(Setup.DISKS,), nemeses=nemeses)


def why_not_allowed(kind: str, options: RunOptions) -> str:
    """Return why the options of a lab rule out a kind of fault; empty if they do not."""
    if kind in OUTAGE_KINDS:
        return NO_OUTAGE
    if options.is_guest and kind == RollingRestart.kind:
        return "on this cluster there is no rolling restart"
    if options.preload and kind_row(kind).disk == "damages":
        return "it replaces a store, which takes too long with --preload"
    (name,) = names_of([kind])
    reason = "" if name in options.nemesis else _why_not_by_default(kind, name, options)
    return reason and f"{reason}: start the lab with --nemesis {name}"


def _why_not_by_default(kind: str, nemesis: str, options: RunOptions) -> str:
    row = nemesis_row(nemesis)
    if not options.cluster_choice.owned:
        return "this lab has only the faults that its command names"
    if options.uses_raw and not row.fits_raw:
        return "it does not suit the workload raw"
    if FAULTS[kind].beyond_assumptions:
        return "it is more than TiKV must survive"
    missing = [setup for setup in row.setup if setup not in _HARMLESS_SETUPS and kind not in WITHOUT_SETUP]
    return f"it needs {missing[0].value}" if missing else ""


def forms_of(options: RunOptions, cluster: Cluster, topology: Topology) -> list[Form]:
    """Return a form for each kind of fault, and for the named ones of a hosts file."""
    capabilities, servers = cluster.capabilities(), topology.servers
    hosts = facilities_of(cluster).hosts
    forms = []
    for kind in (*filter(is_own, options.nemesis), *FAULTS):
        fault = FAULTS[kind]
        lasts = isinstance(fault, LastingFault)
        option_obstacle = why_not_allowed(kind, options)
        cluster_obstacle = why_no_fault(kind, capabilities) or fault.why_impossible(topology)
        if not cluster_obstacle and fault.max_count(topology) == 0:
            cluster_obstacle = "the stores of this cluster and the keys of this workload leave no room for it"
        if hosts and is_own(kind) and not hosts.hosts_file.faults[kind.removeprefix(OWN)].stop:
            option_obstacle = "it has no stop command, so the lab could not heal it"
        on_link = bool(servers[1:]) and fault.takes_sides and not fault.why_impossible(topology)
        roles = _roles_of(fault, topology)
        form = Form(
            kind,
            "A fault of your hosts file." if is_own(kind) else _first_line(fault),
            [*roles, CLIENTS] if on_link and allows_clients(options) else roles,
            on_link,
            lasts,
            LONGEST_ON_HOSTS_NS / SECOND if lasts and options.is_guest else None,
            [_field_of(parameter) for parameter in fault.parameters if parameter.name not in _HIDDEN_KEYS],
            # A real cluster may lack an ability only because an option is missing, so that reason comes first.
            cluster_obstacle or option_obstacle if options.simulated else option_obstacle or cluster_obstacle,
        )
        forms.append(form)
    return forms


def allows_clients(options: RunOptions) -> bool:
    """Return whether the clients may be a side of a link. They need a proxy, which a lab sets up at its start."""
    return options.cluster_choice.owned or "client-partition" in options.nemesis


def from_form(table: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keys of a fault as a scenario has them. An empty field gets its default."""
    given = {name: value for name, value in table.items() if value not in (None, "")}
    for parameter in FAULTS[given["kind"]].parameters:
        if isinstance(text := given.get(parameter.name), str):
            if parameter.type is FLAG:
                given[parameter.name] = _FLAGS.get(text, text)
            elif parameter.each_node and "," in text:
                given[parameter.name] = text.split(",")
    return given


def _first_line(fault: Fault) -> str:
    return (inspect.getdoc(fault) or "").partition("\n")[0].replace("``", "")


def _roles_of(fault: Fault, topology: Topology) -> list[str]:
    """Return the roles that the fault accepts in ``on``, by their names on the page."""
    roles = [] if fault.why_impossible(topology) else fault.target_roles(topology)
    return [{TIKV: "kv", PD: "pd"}.get(role, role) for role in roles]


def _field_of(parameter: Parameter) -> FormField:
    default, metavar = parameter.default, parameter.type.metavar
    text = ",".join(default) if isinstance(default, tuple) else "" if default is None else str(default)
    choices = list(_FLAGS) if parameter.type is FLAG else metavar.split("|") if "|" in metavar else []
    hint = "" if choices else parameter.type.expected.removesuffix(f" to {LARGEST}")
    return FormField(parameter.name, text, choices, hint, _LABELS.get(parameter.name, upper_first(parameter.name)))
