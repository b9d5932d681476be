"""Which faults a lab offers. Their forms come from the faults' own classes, so a new fault needs no code here."""

import inspect
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.api import CLIENTS, Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.option_types import FLAG
from quorumquake.harness.config.options import RunOptions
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
_NEUTRAL_SETUPS: Final = frozenset({Setup.PROXY})  # these change no setting of a server
_FLAGS: Final = {"true": True, "false": False}
_MARKS: Final = ("again", "beside")  # a drawn schedule sets these parameters, and they change no fault


def needs_of_lab(options: RunOptions) -> ServerNeeds:
    """Return what our own cluster gets for the faults that need no ``--nemesis``. Disks are optional."""
    if not options.cluster_choice.owned:
        return ServerNeeds()
    nemeses = nemeses_where(lambda row: row.setup and _NEUTRAL_SETUPS.issuperset(row.setup))
    return ServerNeeds(setups=(Setup.DISKS,), nemeses=nemeses)


def why_not_allowed(kind: str, options: RunOptions) -> str:
    """Return why the options of a lab rule out a kind of fault; empty if they do not."""
    (name,) = names_of([kind])
    row, remedy = nemesis_row(name), f"start the lab with --nemesis {name}"
    if kind in OUTAGE_KINDS:
        return NO_OUTAGE
    if options.is_guest and kind == RollingRestart.kind:
        return "on this cluster there is no rolling restart"
    if options.preload and kind_row(kind).disk == "damages":
        return "it replaces a store, which takes too long with --preload"
    lacking = [setup.value for setup in row.setup if setup not in _NEUTRAL_SETUPS and kind not in WITHOUT_SETUP]
    reasons = (
        ("this lab has only the faults that its command names", not options.cluster_choice.owned),
        ("it does not suit the workload raw", options.uses_raw and not row.fits_raw),
        ("it is more than TiKV promises to survive", FAULTS[kind].beyond_assumptions),
        (f"it needs {''.join(lacking[:1])}", lacking),
    )
    return next((f"{why}: {remedy}" for why, holds in reasons if holds and name not in options.nemesis), "")


def forms_of(options: RunOptions, cluster: Cluster, topology: Topology) -> list[Form]:
    """Return a form for each kind of fault, and for the named ones of a hosts file."""
    capabilities, servers = cluster.capabilities(), topology.servers
    hosts = facilities_of(cluster).hosts
    forms = []
    for kind in (*filter(is_own, options.nemesis), *FAULTS):
        fault = FAULTS[kind]
        lasts = isinstance(fault, LastingFault)
        of_options = why_not_allowed(kind, options)
        of_cluster = why_no_fault(kind, capabilities) or fault.why_impossible(topology)
        if not of_cluster and fault.max_count(topology) == 0:
            of_cluster = "the stores of this cluster and the keys of this workload leave no room for it"
        if hosts and is_own(kind) and not hosts.hosts_file.faults[kind.removeprefix(OWN)].stop:
            of_options = "it has no stop command, so the lab could not heal it"
        on_link = bool(servers[1:]) and fault.takes_sides and not fault.why_impossible(topology)
        form = Form(
            kind,
            "A fault of your hosts file." if is_own(kind) else _first_line(fault),
            _roles_of(fault, topology) + [CLIENTS] * (on_link and allows_clients(options)),
            on_link,
            lasts,
            LONGEST_ON_HOSTS_NS / SECOND if lasts and options.is_guest else None,
            [_field_of(parameter) for parameter in fault.parameters if parameter.name not in _MARKS],
            # A cluster lacks some abilities only because the lab did not ask for them.
            of_cluster or of_options if options.simulated else of_options or of_cluster,
        )
        forms.append(form)
    return forms


def allows_clients(options: RunOptions) -> bool:
    """Return whether the clients may be a side of a link. Only the start can lead them through a proxy."""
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
    return FormField(parameter.name, text, choices, parameter.type.expected)
