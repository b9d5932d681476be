"""The operations of a run, phase by phase: the main phase under faults, and the reads after the faults are healed.

On a real cluster the last phase reads commits back, since tikv-client may report a commit that it applied only
partially.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.generators import (
    any_of,
    clients,
    deferred,
    marked_final,
    sequence,
    stagger,
    time_limit,
    written,
)
from quorumquake.harness.core.interfaces import Generator, Inspects, ReadsBack, Workload
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Results, Verdict
from quorumquake.harness.features.extension import extension, until_upgraded
from quorumquake.harness.history.history import History
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.schedule import Schedule

READBACK_LIMIT_NS: Final = 60 * SECOND

Judge = Callable[[], tuple[Results, History]]  # judges the history so far


def main_phase(
    spec: RunSpec,
    load: Generator,
    nemesis: NemesisClient | None,
    schedule: Schedule,
    *,
    judge: Callable[[], Verdict] | None,
    say: Callable[[str], object],
) -> Generator:
    """The operations of the clients, and the faults. With ``judge`` it may last longer: see ``extension``."""
    limit, operations = spec.time_limit_ns, spec.operations
    work = _work(load, spec.rate, "rate") if operations is None else clients(written(operations))
    if nemesis is None:
        main = time_limit(work, limit)
    elif schedule.upgrade is None:
        main = any_of(time_limit(work, limit), time_limit(nemesis.generator(), limit))
    else:
        main = until_upgraded(work, nemesis, limit)
    return main if judge is None else sequence(main, extension(work, nemesis, schedule, judge, say))


def final_phases(spec: RunSpec, workload: Workload, judge: Judge | None) -> list[Generator]:
    """The phases after the healing. Only with ``judge`` are commits read back."""
    if spec.operations is not None:  # they include those after the faults
        return []
    final = workload.final_generator()
    last = [] if final is None else [clients(marked_final(final))]
    if isinstance(workload, Inspects):
        last.append(workload.inspection(_work(workload.generator(), spec.rate, "rate after the faults")))
    if judge is not None and isinstance(workload, ReadsBack):
        last.append(clients(readback(workload, spec.readback, judge)))
    return last


def _work(load: Generator, rate: float, name: str) -> Generator:
    """The operations of the main phase at the rate of the run; ``name`` is that of the stream of gaps."""
    work = clients(load)
    return stagger(work, round(SECOND / rate), name) if rate else work


def readback(workload: ReadsBack, share: float, judge: Judge) -> Generator:
    """Read back a share of the commits, or all of them if the history contradicts itself.

    ``judge`` judges the history when the phase begins.
    """

    def make() -> Generator:
        results, history = judge()
        anomalies = [each for verdict in results.verdicts if verdict.valid is False for each in verdict.anomalies]
        return workload.readback_generator(history, share, anomalies)

    return time_limit(deferred(make), READBACK_LIMIT_NS)
