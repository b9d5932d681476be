"""The operations of a run, phase by phase: the main phase under faults, the healing, and the reads after it.

On a real cluster the last phase reads commits back, since tikv-client may report a commit that it applied only
partially.
"""

import math
from collections.abc import Callable, Sequence
from functools import partial

from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.core.generators import (
    Modified,
    any_of,
    clients,
    deferred,
    marked_final,
    on_nemesis,
    phases,
    stagger,
    time_limit,
    written,
)
from quorumquake.harness.core.interfaces import Generator, Inspects, ReadsBack
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature, Phase, Run
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run.stored import check_of
from quorumquake.nemesis.executor.executor import Executor
from quorumquake.nemesis.steps import REST_NS
from quorumquake.workloads.parts.readback import READBACK_LIMIT_NS


def all_phases(run: Run, features: Sequence[Feature]) -> Generator:
    """Return the operations of clients and nemesis, with what the features make of each phase."""
    spec = run.features.spec
    nemesis = run.nemesis
    limit_ns = spec.time_limit_ns

    def wrapped(phase: Phase, generator: Generator) -> Generator:
        for feature in features:
            generator = feature.wrap_generator(phase, generator)
        return generator

    load = wrapped("load", run.workload.generator())
    rate = LoadRate(spec.rate) if spec.payments else run.rate  # payments keep their own pace
    paced = _paced(load, rate, "rate") if spec.operations is None else clients(written(spec.operations))
    main = time_limit(wrapped("paced load", paced), limit_ns)
    if nemesis is not None:
        faults = nemesis.executor(awaits_clients=spec.operations is None)
        if spec.ends_with_faults:
            main = _until_rested(main, faults)
        main = any_of(main, time_limit(faults, limit_ns + nemesis.overtime_ns))
    healing = [] if nemesis is None else [on_nemesis(nemesis.healing())]
    final = phases(*_final_phases(run))
    return wrapped("all", phases(wrapped("main", main), *healing, wrapped("final", deferred(lambda: final))))


def _until_rested(load: Generator, faults: Executor) -> Generator:
    """End the load when it has gone on for a while after the last fault."""
    rest = time_limit(load, REST_NS)
    return Modified(load, lambda ctx: rest.next(ctx) if faults.is_done else load.next(ctx))


def _final_phases(run: Run) -> list[Generator]:
    spec = run.features.spec
    workload = run.workload
    if spec.operations is not None:  # they include those after the faults
        return []
    final = workload.final_generator()
    last = [] if final is None else [clients(marked_final(final))]
    if isinstance(workload, Inspects):
        last.append(workload.inspection(_paced(workload.generator(), LoadRate(spec.rate), "rate after the faults")))
    if run.folder is not None and run.cluster.pd_addresses and isinstance(workload, ReadsBack):
        judge = partial(check_run, check_of(spec, Terms(known=())), run.folder, in_progress=True)
        last.append(clients(readback(workload, spec.readback, judge)))
    return last


def _paced(load: Generator, rate: LoadRate, name: str) -> Generator:
    """Give the load to the clients at ``rate`` operations a second. ``name`` names the random stream."""
    return stagger(
        clients(load), lambda now: round(SECOND / (rate.at(now) or math.inf)), name, note_due=bool(rate.first)
    )


def readback(workload: ReadsBack, share: float, judge: Callable[[], tuple[Results, History]]) -> Generator:
    """Return a generator of reads that verify that a ``share`` (0 to 1) of the acknowledged commits took effect.

    It first calls ``judge`` to check the history so far. If that has an anomaly, it verifies all commits.
    """

    def make() -> Generator:
        results, history = judge()
        anomalies = [anomaly for verdict in results.verdicts if verdict.valid is False for anomaly in verdict.anomalies]
        return workload.readback_generator(history, share, anomalies)

    return time_limit(deferred(make), READBACK_LIMIT_NS)
