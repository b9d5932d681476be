"""Made-up drills."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorumquake.harness.campaigns import suite_runner
from quorumquake.harness.campaigns.parts import Budget
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.drill import command
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.result import planned_result, with_repeats
from quorumquake.harness.records.drill.table import Down, Row, Second, Seconds, Service, Table, Transfers
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.drill.result import Repeat

SKIPPED = Row("disk-full", "skipped", "it needs disks")
SPOILT = Row("pd-dies", "unknown", "the cluster had not recovered")


def curve(*failing, end=70):
    """Return a curve of 20 payments a second, half of which fail in these seconds."""
    return [Second(at, 20, 10 if at in failing else 20, 0.01, 0) for at in range(-5, end)]


def row(failure="store-dies", down=(10, 10.5), state="failover", lost=0, **changes):
    fields = {
        "lasted": 40.0,
        "lost": Transfers(lost, 7 * lost),
        "in_doubt": Transfers(3, 20),
        "down": Down(state, Seconds(*down)),
        "reads_down": Down("none", Seconds(0, 0.3)),
        "service": Service(100, 7, 0, 0.01, 0.2),
        "whole_again": Seconds(4, 4.5),
        "curve": curve(),
    }
    return Row(failure, "measured", **fields | changes)


def repeat(*rows, code=ExitCode.VALID, lost=0, payments=20.0, anomalies=()):
    table = Table(payments, list(rows), lost=None if lost is None else Transfers(lost))
    return Repeat(1, "", code, verdict_of(code), f"the run is {verdict_of(code)}", "", table, list(anomalies))


def drill(*repeats, limits=(), only="all", **options):
    spec = make_spec("payments", drill=only, seed=1, **options)
    planned = planned_result([spec], Path("report.html"), {}, 0)
    return with_repeats(planned, repeats, [DrillLimit.read(text) for text in limits])


def run_sides(sides, outcome_of, monkeypatch):
    """Carry out real drills whose runs only return ``outcome_of(spec)``. Return the specs, and all outcomes."""
    begun = []
    monkeypatch.setattr(suite_runner, "processes", lambda **_: ThreadPoolExecutor(1))
    monkeypatch.setattr(
        command._WatchedTrial, "carry_out", lambda trial: begun.append(trial.spec) or outcome_of(trial.spec)
    )
    part = command.Sides(sides)
    part.open()
    return begun, suite_runner.SuiteRunner([part], (), 1, keeps_data_once=True).run(Budget(), details=True)
