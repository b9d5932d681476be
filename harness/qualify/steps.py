"""The steps of a qualification, in their order. Each is a part of another suite: a gate, the guarantees, past bugs."""

import dataclasses
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.tikv.settings import leases
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.cluster.tikv.setup.store import RunNeeds
from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.trial import RunTrial, Trial
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.option_types import AUTO
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.server_settings import below_tidb
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, require_names
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.failures import default_rows
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.gate.command import plan_gate
from quorumquake.harness.gate.file import UNNAMED_FAULTS, GateFile
from quorumquake.harness.guarantees.command import Promises
from quorumquake.harness.guarantees.promises import GUARANTEES
from quorumquake.harness.past_bugs.command import SCENARIOS, PastBugs
from quorumquake.harness.qualify.file import read_further, seeds_of
from quorumquake.harness.records.drill.table import FAILURES
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.servers import servers_of
from quorumquake.harness.run.shared_options import SHARED
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.qualify.result import Topic
from quorumquake.workloads.parts.registry import workload_class

KEPT_LEASE: Final = f'tikv.{leases.LEASE}="{leases.USUAL_LEASE}"'
_UPGRADE: Final = "upgrade"
_ROWS_IN_A_RUN: Final = 3  # each run of a drill needs a cluster and a baseline, but a long one may not fit the budget
_TIDBS: Final = 2  # clients need a second one to move to
_PROGRAM_S: Final = 30.0  # for ten repeats of a program of ``fuzz``
_OF_PAST_BUGS: Final = ("cluster", "topology", "version", "pd-image", "kv-image", "subnet", "debug-info", "out")
_LEAST_S: Final = frozendict(run=120.0, seed=120.0, deep=180.0)  # of the load, if the user gives no time limit
_SIMULATED_ZONES: Final = frozendict({"zones": "east,west,north", "round-trips": "2ms"})
_FAULT_WORDS: Final = frozendict(partition="partitions", kill="kills", clock="clock skew", all="all usual faults")


def overhead_s(*, is_simulated: bool, has_tidb: bool = False) -> float:
    """Return what a run takes besides its load, on two cores: to start and remove a cluster, to check and report."""
    return 15.0 if is_simulated else 100.0 if has_tidb else 70.0


@dataclass
class Step:
    """Trials that are judged together.

    Attributes:
        name: its short name, as options have it.
        title: what it tests, in plain words.
        plans: the plans of its runs, if they were made.
        why_not: why it cannot run here; its part then has no trials.
    """

    topic: Topic
    name: str
    title: str
    part: Part = field(default_factory=Part)
    plans: Sequence[Plan] = ()
    is_required: bool = False
    why_not: str = ""

    @property
    def specs(self) -> list[RunSpec]:
        """The specs of its runs."""
        return [trial.spec for trial in self.part.all_trials().values() if isinstance(trial, RunTrial)]

    @property
    def is_drill(self) -> bool:
        """Whether it measures failures. Its waits for the cluster may then take much longer than planned."""
        return bool(rows_in(self.plans))

    @property
    def has_tidb(self) -> bool:
        """Whether its clients use SQL."""
        return any(spec.through_tidb for spec in self.specs)

    @property
    def overhead_s(self) -> float:
        """The usual overhead of each of its runs."""
        return overhead_s(is_simulated=any(spec.simulated for spec in self.specs), has_tidb=self.has_tidb)

    def own_s(self, trial: Trial) -> float:
        """Return how long one of its trials lasts at least, without starting a cluster and checking the history."""
        if not isinstance(trial, RunTrial):
            return _PROGRAM_S
        drills = [plan.schedule.drill.expected_ns / SECOND for plan in self.plans if plan.schedule.drill]
        return 0.0 if trial.spec.simulated else max(drills, default=trial.spec.time_limit_s)


class Planner:
    """Plans the steps of a gate with ``[qualify]``. ``options`` are those of all its runs, with the topology read.

    All methods raise a UsageError for a wrong option. A required step also raises an EnvironmentFailure.
    """

    def __init__(self, path: Path, gate: GateFile, options: Mapping[str, Any]) -> None:
        self._path, self._further, self._seeds = path, read_further(gate), seeds_of(gate)
        self._gate = replace(gate, options={}, known="", qualify=None, budget=None)
        cluster = cluster_in(options)
        if not cluster.simulated and not cluster.new_servers:
            raise UsageError("a qualification starts its own clusters, so it needs the cluster docker or sim")
        if cluster.simulated and self._further.present:
            raise UsageError("--from needs --cluster docker")
        self._is_simulated = cluster.simulated
        self._options = (_SIMULATED_ZONES if cluster.simulated else frozendict()) | dict(options)
        if (topology := options.get("topology")) and topology.tidb_servers:
            self._options = frozendict(tidb=min(len(topology.tidb_servers), _TIDBS)) | self._options
        self._lease = () if cluster.simulated else _own_lease(self._options)

    def steps(self) -> list[Step]:
        """Return the required steps, then the other topics in turn, and at last more seeds."""
        gate, further = self._gate, self._further
        required = list(map(self._deep, further.deep))  # they find most bugs, so a bad release fails soon
        required += [step for seed in self._seeds for step in self._runs("run", gate.workloads, seed)]
        required += [self._drill("drill", "drill", gate.drill)] if gate.drill is not None else []
        optional = []
        if old := further.present:
            releases = {"version": old, "upgrade-to": required[0].specs[0].releases[0]}
            title = f"Nothing is lost in the upgrade from {old}"
            required.append(self._drill("upgrade", f"upgrade from {old}", self._table([_UPGRADE]), title, releases))
            if gate.drill is not None:
                table, title = {**gate.drill, "limits": []}, f"The required failures on {old}, for comparison"
                plan = partial(self._drill, "present", f"drill on {old}", table, title, {"version": old})
                optional += _if_possible("present", f"drill on {old}", title, lambda: [plan()])
        for step in required:
            step.is_required = True
        topics = (self._guarantees(), self._rows(required), self._workloads(), self._past_bugs())
        optional += filter(None, itertools.chain(*itertools.zip_longest(*topics)))
        for seed in range(max(self._seeds) + 1, max(self._seeds) + 1 + further.more_seeds):
            optional += self._runs("seed", gate.workloads, seed)
        return [*required, *optional]

    def _with_lease(self, options: Mapping[str, Any]) -> dict[str, Any]:
        return {**options, "set": (*options.get("set", ()), *self._lease)} if self._lease else dict(options)

    def _direct(self) -> dict[str, Any]:
        """Return the options of runs without TiDB and without the user's program."""
        names = (*SHARED, "bug", "out", "name", "note", "no-keep-data")
        return below_tidb({name: self._options[name] for name in names if name in self._options and "tidb" not in name})

    def _planned(self, options: Mapping[str, Any], **keys: Any) -> tuple[Part, list[Plan]]:
        """Return the last part of a gate that differs in these keys, and its plans."""
        suite = plan_gate(self._path, replace(self._gate, **keys), options, {})
        return suite.parts[-1], list(suite.plans)

    def _lengthened(self, step: Step) -> Step:
        """Give the runs of a step more than the usual minute. Unlike ``--time-limit``, this still lets them go on."""
        if not self._is_simulated and "time-limit" not in self._options:
            least_s = _LEAST_S.get(step.topic, 0.0)
            step.part.repetitions = [
                {name: dataclasses.replace(spec, time_limit_s=max(spec.time_limit_s, least_s)) for name, spec in runs}
                for runs in (specs.items() for specs in step.part.repetitions)
            ]
        return step

    def _runs(self, topic: Topic, workloads: Sequence[str], seed: int) -> list[Step]:
        keys: dict[str, Any] = {"workloads": workloads, "seeds": str(seed), "drill": None}
        keys |= {} if topic == "run" else {"require": []}
        keys |= {"nemesis": UNNAMED_FAULTS, "limits": []} if topic == "workload" else {}
        options = {name: value for name, value in self._options.items() if name != "payments" or name in workloads}
        part, plans = self._planned(self._with_lease(options), **keys)
        nemeses: Sequence[str] = keys.get("nemesis", self._gate.nemesis)
        faults = dict.fromkeys(_FAULT_WORDS.get(name, name) for names in nemeses for name in names.split(","))
        title = f"{_promise_of(workloads)} under {listed(list(faults))}"
        return [self._lengthened(Step(topic, f"{listed(workloads)}, seed {seed}", title, part, plans))]

    def _deep(self, workload: str) -> Step:
        keys = {"nemesis": UNNAMED_FAULTS, "seeds": str(self._seeds[0]), "drill": None, "limits": [], "require": []}
        part, plans = self._planned(self._direct() | {"deep": True, "rate": AUTO}, workloads=[workload], **keys)
        part.repetitions = [dict(list(specs.items())[:1]) for specs in part.repetitions]  # a deep gate adds a workload
        title = f"{_promise_of([workload])} in a deep run, with compactions and garbage collection"
        return self._lengthened(Step("deep", f"deep {workload}", title, part, plans[:1]))

    def _table(self, rows: Sequence[str]) -> dict[str, Any]:
        """Return the table ``[drill]`` for other rows than the required ones, with the limits that concern them."""
        table = self._gate.drill or {}
        limits = [text for text in table.get("limits", []) if DrillLimit.read(text).failure in ("", *rows)]
        return {**table, "only": list(rows), "scenario": (), "repeat": 1, "limits": limits}

    def _drill(
        self, topic: Topic, name: str, table: Mapping[str, Any], title: str = "", own: Mapping[str, Any] = frozendict()
    ) -> Step:
        if topic == "drill" and self._further.present and isinstance(limits := table.get("limits"), list):
            table = {**table, "limits": [text for text in limits if DrillLimit.read(str(text)).failure != _UPGRADE]}
        keys = {"workloads": [], "limits": [], "require": [], "seeds": str(self._seeds[0]), "drill": dict(table)}
        part, plans = self._planned(dict(self._options) | dict(own), **keys)
        rows = list(rows_in(plans))
        name = f"drill of {listed(rows)}" if topic == "drill" else name
        return Step(topic, name, title or "Nothing is lost in these failures, and the limits hold", part, plans)

    def _rows(self, required: Sequence[Step]) -> Iterator[Step]:
        require_names("row", self._further.rows, [ALL, *FAILURES], "[qualify]: ")
        done = rows_in([plan for step in required for plan in step.plans])
        has_tidb = bool(self._options.get("tidb"))
        names = [name for name in _chosen(self._further.rows, default_rows(with_tidb=has_tidb)) if name not in done]
        if not names:
            return
        (whole,) = _if_possible("rows", listed(names), "", lambda: [self._drill("rows", "", self._table(names))])
        reasons = rows_in(whole.plans) or dict.fromkeys(names, whole.why_not)
        possible = sorted((name for name in reasons if not reasons[name]), key=lambda name: "tidb" not in name)
        for batch in itertools.batched(possible, _ROWS_IN_A_RUN, strict=False):
            yield self._drill("rows", ", ".join(batch), self._table(batch))
        yield from (Step("rows", name, FAILURES[name], why_not=why) for name, why in reasons.items() if why)

    def _guarantees(self) -> Iterator[Step]:
        promises = {guarantee.name: guarantee.promise.removesuffix(".") for guarantee in GUARANTEES}
        require_names("guarantee", self._further.guarantees, [ALL, *promises], "[qualify]: ")
        options = self._with_lease(self._direct()) | {"seed": self._seeds[0]}

        def planned(name: str) -> list[Step]:
            part = Promises(options | {"only": (name,)})
            return [Step("guarantee", name, promises[name], part, why_not=part.why_not(name))]

        # The required bank has tested the transfers, so they come last.
        for name in sorted(_chosen(self._further.guarantees, list(promises)), key=lambda name: name == "transfers"):
            yield from _if_possible("guarantee", name, promises[name], partial(planned, name))

    def _workloads(self) -> Iterator[Step]:
        for name in self._further.workloads:
            workload_class(name)  # a wrong name is an error, and no step that cannot run
            plan = partial(self._runs, "workload", [name], self._seeds[0])
            yield from _if_possible("workload", name, _promise_of([name]), plan)

    def _past_bugs(self) -> Iterator[Step]:
        known = sorted(file.stem for file in SCENARIOS.glob("*.*"))
        require_names("past bug", self._further.past_bugs, [ALL, *known], "[qualify]: ")
        options = {name: self._options[name] for name in (*_OF_PAST_BUGS, "known", "only-new") if name in self._options}
        options["seed"] = self._seeds[0]  # or --resume would find other options

        def planned(name: str, title: str) -> list[Step]:
            if self._is_simulated:
                raise UsageError("it needs --cluster docker")
            return [Step("past bug", name, title, PastBugs([name], options))]

        for name in _chosen(self._further.past_bugs, known):
            title = f"The past bug {name} has not returned"
            yield from _if_possible("past bug", name, title, partial(planned, name, title))


def rows_in(plans: Sequence[Plan]) -> dict[str, str]:
    """Return the rows of these drills, each with the reason why it cannot run; that is empty if it can."""
    return {row.name: row.why_not for plan in plans if plan.schedule.drill for row in plan.schedule.drill.rows}


def _chosen(names: Sequence[str], all_names: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(each for name in names for each in (all_names if name == ALL else [name])))


def _if_possible(topic: Topic, name: str, title: str, plan: Callable[[], list[Step]]) -> list[Step]:
    """Return optional steps, or one that says why this cluster or this machine cannot have them."""
    try:
        return plan()
    except (UsageError, EnvironmentFailure) as error:
        return [Step(topic, name, title, why_not=str(error))]


def _promise_of(workloads: Sequence[str]) -> str:
    words = {"bank": "Transfers are atomic", "schema": "Changes of the schema keep rows and indexes right"}
    return words.get(listed(workloads), f"The checks of {listed(workloads)} hold")


def _own_lease(options: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the setting that keeps TiKV's usual lease, if a run would shorten it to let clocks drift.

    A run never changes a lease that it was given. It leaves the drift out instead, and says so.
    """
    setup = ClusterSetup(servers_of(options, {}), RunNeeds(drift=True))
    return (KEPT_LEASE,) if setup.why_added(leases.LEASE) else ()
