"""Validates an order of a lab as a step of a scenario, and against the faults that have not ended."""

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api import CLIENTS
from quorumquake.cluster.api.drill import PD_GROUP
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.op import WAIT_FOR
from quorumquake.harness.core.planned import Order, PlannedFault, Wait
from quorumquake.harness.core.text import count, either, length, listed
from quorumquake.harness.drill.majorities import raft_groups, without_writes
from quorumquake.harness.feature import Run, WatchesCluster
from quorumquake.harness.lab.menu import LONGEST_ON_HOSTS_NS, allows_clients, forms_of, from_form
from quorumquake.nemesis.active_faults import ActiveFault, has_majority
from quorumquake.nemesis.blast_radius import require_allowed
from quorumquake.nemesis.client import ADDED_THREADS
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.own_faults import OWN
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.scenario_faults import ORDER_KEYS, read_faults, read_wait
from quorumquake.nemesis.schedule import complete_schedule
from quorumquake.nemesis.schedule_builder import SHORTEST_NS
from quorumquake.nemesis.situation import NotApplicable
from quorumquake.nemesis.step_checks import complete_order
from quorumquake.nemesis.waits import require_visible

_PLACE: Final = re.compile(r"^(: )?fault \d+( \(.*?\))?: ")  # the place of a step in its file; an order has none
_ALL_STORES: Final = -1  # counts as one Raft group while the regions are unknown


class Guards:
    """The checks of a lab whose cluster has started. A check that fails raises a UsageError; none changes anything.

    Attributes:
        forms: the faults that the lab offers, by kind.
    """

    def __init__(self, run: Run) -> None:
        topology = run.schedule.topology_for_added
        assert topology is not None
        assert run.nemesis is not None
        self._run = run
        self._nemesis = run.nemesis
        self._topology = topology
        self._hosts = facilities_of(run.cluster).hosts
        self.forms = {form.kind: form for form in forms_of(run.features.spec, run.cluster, topology)}

    def read_fault(self, table: Mapping[str, Any], start: int, last_stop: int) -> PlannedFault:
        """Return the completed fault of an order, with a duration that ends by ``last_stop``."""
        kind = self._offered(table.get("kind"))
        if timed := sorted(table.keys() & {"at", *ORDER_KEYS}):
            raise UsageError(f"an order is carried out at once: omit {timed[0]}")
        if start + SHORTEST_NS > last_stop:
            raise UsageError("the lab is about to reach its time limit")
        if CLIENTS in (table.get("on"), table.get("to")) and not self.forms[kind].on_link:
            of_links = either([form.kind for form in self.forms.values() if form.on_link])
            raise UsageError(f"{kind} cannot hit the clients: choose a server, or the fault {of_links}")
        given = from_form({**table, "kind": kind})
        with _naming(kind):
            faults = read_faults([given], [""], last_stop - start)
            schedule = complete_schedule(faults, self._topology)
            (fault,) = schedule.faults
            if CLIENTS in (*fault.plan.get("nodes", ()), *fault.plan.get("to_nodes", ())):
                self._require_proxy()
            if self._hosts:
                require_allowed(schedule, self._hosts.hosts_file)
            FAULTS[kind].prepare_plan(fault.plan, self._run.cluster)
        longest = LONGEST_ON_HOSTS_NS if self._hosts else last_stop
        if self._hosts and "for" in given and fault.duration > longest:
            raise UsageError(f"on your own nodes, a fault lasts at most {length(longest)}")
        duration = fault.duration and min(max(fault.duration, SHORTEST_NS), longest, last_stop - start)
        return replace(fault, start=start, duration=duration)

    def _offered(self, kind: object) -> str:
        if kind is None:
            raise UsageError("kind is missing")
        form = self.forms.get(str(kind)) or self.forms.get(f"{OWN}{kind}")
        if form is None:
            raise unknown_name("fault", str(kind), [form.kind for form in self.forms.values() if not form.why_not])
        if form.why_not:
            raise UsageError(f"{form.kind} is not available: {form.why_not}")
        return form.kind

    def _require_proxy(self) -> None:
        if not allows_clients(self._run.features.spec):
            raise UsageError("a fault on the links of the clients needs a lab with --nemesis client-partition")

    def preview(self, fault: PlannedFault, others: Sequence[ActiveFault]) -> ActiveFault:
        """Return the targets and effects that a fault would have beside ``others``, which may not have begun yet."""
        if len(others) >= ADDED_THREADS:
            raise UsageError(f"a lab has at most {ADDED_THREADS} faults at a time: heal one first")
        kind, seen = FAULTS[fault.kind], ActiveFault(fault.id, fault.kind, [])
        if isinstance(kind, LastingFault):
            self._resolve(kind, fault, seen, others)
        if twin := next((other for other in others if _aim(other) == _aim(seen)), None):
            raise UsageError(f"this {fault.kind} is under way already, as fault {twin.id}")
        lasting = [other for other in others if isinstance(FAULTS[other.kind], LastingFault)]
        if self._hosts and fault.duration and lasting:
            raise UsageError(f"faults on your own nodes never overlap: heal fault {lasting[0].id} first")
        return seen

    def _resolve(
        self, kind: LastingFault, fault: PlannedFault, seen: ActiveFault, others: Sequence[ActiveFault]
    ) -> None:
        states = [pair for other in others for effect in other.effects for pair in effect.holds_down.items()]
        down = dict(sorted(states, key=lambda pair: pair[1] == "dead"))
        situation = replace(self._nemesis.last_situation(seen), down=down)
        try:
            injection = kind.resolve(fault.plan, situation)
        except NotApplicable as reason:
            raise UsageError(str(reason)) from None
        if (targets := injection.targets) and all(down.get(node) in kind.immune for node in targets):
            raise UsageError(f"{targets[0]} is {down[targets[0]]} already")
        seen.targets, seen.links = injection.targets, injection.links
        seen.effects = [*injection.effects, *injection.then]

    def lost_majorities(self, fault: ActiveFault, others: Sequence[ActiveFault]) -> str:
        """Return in words which groups lose their majority by this fault; empty if none does."""
        watch = self._run.features.get(WatchesCluster).live_watch
        regions = watch.regions if watch else []
        groups = raft_groups(self._topology.pds, regions) | ({} if regions else {_ALL_STORES: self._topology.stores})

        def without_majority(faults: Sequence[ActiveFault]) -> set[int]:
            effects = [effect for active in faults for effect in active.effects]
            stopped = without_writes(faults)
            return {group for group, voters in groups.items() if voters and not has_majority(voters, effects, stopped)}

        lost = without_majority([*others, fault]) - without_majority(others)
        names = ["PD"] if PD_GROUP in lost else []
        if lost_regions := lost - {PD_GROUP}:
            names.append(count(len(lost_regions), "region") if regions else "the stores")
        words = listed(names)
        if lost and self._hosts and not self._hosts.hosts_file.majority:
            raise UsageError(f"this would leave {words} without a majority, which the hosts file does not allow")
        return words

    def read_wait(self, table: Mapping[str, Any]) -> Wait:
        """Return the completed wait of an order."""
        with _naming("wait"):
            step = PlannedFault(0, WAIT_FOR, 0, 0, {}, Order(0, wait=read_wait(dict(table))))
            require_visible([step], self._run.cluster)
            order = complete_order(step, self._topology)
        assert order is not None
        assert order.wait is not None
        return order.wait


def _aim(fault: ActiveFault) -> tuple[str, frozenset[object]]:
    return fault.kind, frozenset(fault.links or fault.targets)


@contextlib.contextmanager
def _naming(what: str) -> Iterator[None]:
    """Begin the message of an error with ``what``, instead of the place of a step."""
    try:
        yield
    except UsageError as error:
        raise UsageError(f"{what}: {_PLACE.sub('', str(error))}") from None
