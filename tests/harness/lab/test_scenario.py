"""The scenario of a lab repeats it."""

import random
import shutil
from functools import partial

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.orders import End, Heal, Inject, SetRate, WaitFor, WriteNote
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.scenario import read_scenario
from tests.support.lab import SMALL, inject, run_lab
from tests.support.properties import SEEDS
from tests.support.virtual_clock import VirtualClock

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("own_labs")]

TARGETS = ["kv1", "kv2", "kv3", "pd1", "pd2", "pd-leader", "most-leaders", "region-leader"]


def random_order(draw):
    on, seconds = draw.choice(TARGETS), draw.choice([None, 0.3, 1, 2.5, 12])
    lasting = partial(inject, on=on, seconds=seconds, confirmed=True)
    return draw.choice([
        *map(lasting, ("kill", "pause", "partition", "clock-skew", "disk-latency")),
        lasting("partition", to=draw.choice(["kv4", "pds", "clients"]), direction=draw.choice(["in", "both"])),
        lasting("network", loss_ppm="100000"),
        lasting("delay", to="kv5"),
        inject(draw.choice(["leader-transfer", "split", "pd-transfer"])),
        Heal(id=draw.randint(1, 4)),
        Heal(),
        SetRate(rate=draw.choice([1, 3.3, 4, 8])),
        WaitFor(wait={"state": draw.choice(["leaders-left", "log-behind"]), "on": "kv1"}),
        WriteNote(text="a note"),
    ])


@pytest.mark.parametrize("seed", range(1, 1 + 3 * SEEDS))
def test_random_orders_give_the_history_of_their_scenario(tmp_path, seed):
    draw = random.Random(seed)
    times = sorted(draw.choice([draw.randint(1, 25), draw.uniform(1, 25)]) for _ in range(14))
    script = [*((at, random_order(draw)) for at in times), (26, End())]
    workload, options = ("bank", {"rate": 4}) if seed % 4 == 3 else (None, SMALL)
    while True:  # an order that has failed is not in the scenario
        lab = run_lab(tmp_path, script, workload, seed=seed, **options)
        answered = zip(script, lab.answers, strict=True)
        failed = [
            step for step, answer in answered if isinstance(step[1], Inject | WaitFor) and answer.outcome == "failed"
        ]
        if not failed:
            break
        script = [step for step in script if step not in failed]
    assert not lab.finished.failure
    scenario = read_scenario(lab.finished.folder.scenario, {"out": str(tmp_path)})
    again = run(plan_run(scenario.spec))
    assert again.results.history_sha256 == scenario.recorded.history == lab.finished.results.history_sha256
    assert again.code == lab.finished.code


def test_the_commands_take_the_folder_of_a_lab(tmp_path, capsys):
    script = [(3, inject("kill", "kv1")), (4, SetRate(rate=5)), (8, End())]
    folder = run_lab(tmp_path, script, **SMALL).finished.folder
    for command in ("check", "report", "replay"):
        assert invoke([command, str(folder.path)]) == ExitCode.VALID
    assert "is the same" in capsys.readouterr().err
    assert invoke(["drill", "--scenario", str(folder.scenario), "--dry-run"]) == ExitCode.VALID
    assert "rates" in capsys.readouterr().err


def test_a_lab_saves_its_scenario_every_two_seconds_so_that_a_killed_one_can_be_repeated(tmp_path, capsys):
    def as_if_killed(name):
        return lambda: shutil.copytree(tmp_path / "payments" / "latest", tmp_path / name)

    clock = VirtualClock()
    script = [
        (1.5, inject("kill", "kv1")),
        (2, lambda: clock.sleep(1.9)),
        (4.5, as_if_killed("early")),
        (5, lambda: clock.sleep(0.2)),
        (7.5, as_if_killed("late")),
        (8, End()),
    ]
    run_lab(tmp_path, script, clock=clock, **SMALL)
    early, late = (read_scenario(RunFolder(tmp_path / name).scenario, {}).spec for name in ("early", "late"))
    assert (early.faults, [fault.kind for fault in late.faults], late.time_limit_s) == ((), ["kill"], 6)
    assert invoke(["replay", str(tmp_path / "late")]) == ExitCode.UNKNOWN
    assert "1 kill" in capsys.readouterr().out
