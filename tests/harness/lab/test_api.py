"""``quorumquake.lab``, on the simulated cluster."""

import asyncio
import subprocess
import sys

import psutil
import pytest

import quorumquake as qq
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.lab.addresses import running_labs
from tests.support.lab import SMALL
from tests.support.labs import until

OPTIONS = SMALL | {"seed": 1, "nodes": 3, "speed": 20}


@pytest.fixture(autouse=True)
def _nothing_is_left(own_labs):
    before = set(psutil.Process().children())
    yield
    assert set(psutil.Process().children()) <= before
    assert not running_labs()


@pytest.mark.long
def test_a_lab_works_inside_an_event_loop(capfd):
    async def notebook():
        with qq.lab(**OPTIONS) as lab:
            assert lab.pd == []
            with lab.fault("kill", on="kv1"):
                lab.wait_for("leaders-left", on="kv1")
                with pytest.raises(qq.UsageError, match="confirmed=True"):
                    lab.inject("kill", on="kv2")
            with pytest.raises(qq.UsageError, match="finite"):
                lab.inject("kill", on="kv1", for_=float("nan"))
            lab.rate(6)
            lab.note("kv1 is back")
            with lab.fault("delay", on="kv2", for_="1s", delay_ms=20):
                until(lambda: [fault.state for fault in lab.view().faults] == ["ended", "ended"])
            with pytest.raises(qq.OrderFailed):
                lab.wait_for("leaders-left", on="stores", limit="1s")
            with pytest.raises(qq.UsageError, match="with"):
                _ = lab.finished
            until(lambda: not lab.view().too_little)
        return lab

    lab = asyncio.run(notebook())
    doubts = [verdict.checker for verdict in lab.finished.results.verdicts if verdict.valid is not True]
    assert (doubts, lab.finished.code) == (["scenario"], qq.ExitCode.UNKNOWN)  # a wait has failed
    assert [fault.kind for fault in faults_of(lab.finished.history)] == ["kill", "delay"]
    assert lab.finished.folder.report.is_file()
    assert capfd.readouterr() == ("", "")
    with pytest.raises(qq.UsageError, match="ended"):
        lab.heal()


@pytest.mark.long
def test_an_exception_ends_the_lab_in_order_and_is_raised():
    with pytest.raises(KeyboardInterrupt), qq.lab(**OPTIONS) as lab, lab.fault("kill", on="kv1"):  # noqa: PT012
        lab.inject("pause", on="pd1")
        raise KeyboardInterrupt
    assert lab.finished.results.stage == "judged"
    assert {"stop-kill", "stop-pause"} <= {op.f for op in lab.finished.history.ops()}


@pytest.mark.long
def test_the_lab_ends_in_order_if_its_caller_is_killed(tmp_path):
    program = f"""
import os, quorumquake as qq
with qq.lab(**{OPTIONS}) as lab, lab.fault("kill", on="kv1"):
    os.kill(os.getpid(), 9)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)  # until the lab ends, too
    assert (done.returncode, done.stderr) == (-9, b"")
    assert read_results(qq.RunFolder.open(tmp_path / "runs/latest")).stage == "judged"


@pytest.mark.long
def test_a_killed_lab_is_an_error_of_the_environment():
    before = set(psutil.Process().children())
    with pytest.raises(qq.EnvironmentFailure, match="cluster clean"), qq.lab(**OPTIONS):  # noqa: PT012
        (process,) = set(psutil.Process().children()) - before
        process.kill()


@pytest.mark.long
def test_an_error_at_the_start_is_raised(tmp_path):
    (tmp_path / "file").touch()
    for options, error, said in (
        ({"sped": 2}, qq.UsageError, "speed"),
        ({"workload": "bnak"}, qq.UsageError, "bank"),
        ({"out": tmp_path / "file"}, qq.EnvironmentFailure, "run folder"),
    ):
        with pytest.raises(error, match=said), qq.lab(**options):
            pytest.fail("the block must not begin")
