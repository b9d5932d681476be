"""The scenario of a lab repeats it."""

import os
import random
import signal
from functools import partial

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.lab import feature
from quorumquake.harness.records.lab import End, Heal, Inject, SetRate, WaitFor, WriteNote
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.scenario import read_scenario
from tests.support.forked import quorumquake
from tests.support.lab import inject, run_lab

pytestmark = pytest.mark.long

SMALL = {"workload_opt": {"accounts": 40, "regions": 4}}
SEEDS = 8 * int(os.environ.get("QUORUMQUAKE_SEEDS", "1"))
TARGETS = ["kv1", "kv2", "kv3", "pd1", "pd2", "pd-leader", "most-leaders", "region-leader"]


def random_order(draw):
    on, seconds = draw.choice(TARGETS), draw.choice([None, 0.3, 1, 2.5, 12])
    lasting = partial(inject, on=on, seconds=seconds, confirmed=True)
    return draw.choice(
        [
            *map(lasting, ("kill", "pause", "partition", "clock-skew", "disk-latency")),
            lasting("partition", to=draw.choice(["kv4", "pds", "clients"]), direction=draw.choice(["in", "both"])),
            lasting("network", loss_ppm="100000"),
            lasting("delay", to="kv5"),
            inject(draw.choice(["leader-transfer", "split", "pd-transfer"])),
            Heal(id=draw.randint(1, 4)),
            Heal(),
            SetRate(rate=draw.choice([1, 3.3, 20, 40])),
            WaitFor(wait={"state": draw.choice(["leaders-left", "log-behind"]), "on": "kv1"}),
            WriteNote(text="a note"),
        ]
    )


@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_orders_give_the_history_of_their_scenario(tmp_path, seed):
    draw = random.Random(seed)
    times = sorted(draw.choice([draw.randint(1, 25), draw.uniform(1, 25)]) for _ in range(seed and 14))
    script = [*((at, random_order(draw)) for at in times), (26, End())]
    workload, options = ("bank", {"rate": 20}) if seed % 4 == 3 else (None, SMALL)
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


def test_the_commands_take_the_folder_of_a_lab(tmp_path):
    script = [(3, inject("kill", "kv1")), (4, SetRate(rate=10)), (8, End())]
    folder = run_lab(tmp_path, script, **SMALL).finished.folder
    for words in (["check"], ["report"], ["replay"]):
        done = quorumquake(*words, folder.path, cwd=tmp_path)
        assert done.returncode == ExitCode.VALID, done.stderr
    assert "is the same" in done.stderr
    drill = quorumquake("drill", "--scenario", folder.scenario, cwd=tmp_path)
    assert (drill.returncode, "rates" in drill.stderr) == (ExitCode.VALID, True), drill.stderr


def test_a_lab_with_an_anomaly_shrinks(tmp_path):
    script = [(1, inject("clock-skew", "kv1")), (4, End())]
    lab = run_lab(tmp_path, script, "bank", bug="skip-write-conflict")
    assert lab.finished.code == ExitCode.ANOMALY
    done = quorumquake("shrink", lab.finished.folder.path, cwd=tmp_path)
    assert (done.returncode, "repeat it with" in done.stderr) == (ExitCode.ANOMALY, True), done.stderr


def killed_lab():
    feature._SAVE_S = 0
    script = [(3, inject("kill", "kv1")), (6.5, lambda: os.kill(os.getpid(), signal.SIGKILL))]
    run_lab("runs", script, **SMALL)


def test_a_killed_lab_leaves_a_history_and_a_scenario(tmp_path):
    assert quorumquake(cwd=tmp_path, prepare=killed_lab).returncode == -signal.SIGKILL
    folder = RunFolder.open(tmp_path / "runs" / "payments" / "latest")
    spec = read_scenario(folder.scenario, {}).spec
    assert ([fault.kind for fault in spec.faults], spec.time_limit_s) == (["kill"], 6)
    for command, code in (("check", ExitCode.UNKNOWN), ("report", ExitCode.VALID), ("replay", ExitCode.UNKNOWN)):
        done = quorumquake(command, folder.path, cwd=tmp_path)
        assert done.returncode == code, done.stderr
    assert "1 kill" in done.stdout
