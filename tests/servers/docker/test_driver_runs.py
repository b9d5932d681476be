"""A run with client-rust, through the tap."""

from quorumquake.cluster.tikv.clients.client_rust.build import build_program
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import BY_HARNESS, OK, READBACK, REQUEST_FAULTS
from quorumquake.harness.history.history import History
from tests.support.beds import RUST
from tests.support.docker.shell import SMALLEST
from tests.support.needs import need_rust

pytestmark = RUST


def test_the_driver_carries_out_the_workload_under_faults_of_the_tap(shell):
    need_rust()
    build_program()
    words = "run register --cluster docker --kv 1 --client client-rust --client-anomalies ignore --nemesis requests"
    ran = shell.run_with_retries(*words.split(), "--time-limit", "4", "--readback", "1", *SMALLEST, *shell.images)
    assert ran.returncode == ExitCode.VALID, ran.stdout + ran.stderr
    library = read_spec(shell.newest()).library
    assert (library.name, library.has_relay) == ("client-rust", True)
    ops = [op for op in History.load(shell.newest().path).ops() if op.ext]
    assert any(REQUEST_FAULTS in op.ext for op in ops)
    whose = {
        (op.f == READBACK, BY_HARNESS in op.ext)
        for op in ops
        if op.type == OK and (op.f == READBACK or not op.is_final)
    }
    assert whose == {(True, True), (False, False)}
