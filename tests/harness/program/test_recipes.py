"""The recipe for TPC-C turns go-tpc's output into exit codes. These lines are from its source."""

import os
import subprocess
from pathlib import Path

import pytest

RECIPE = Path(__file__).resolve().parents[3] / "examples" / "tpcc.sh"
BEGIN = "begin to check warehouse 1 at condition 3.3.2.1"
FAILED = f"{BEGIN}\nexecute check failed, err check warehouse 1 at condition 3.3.2.1 failed"


@pytest.mark.parametrize(
    ("output", "code", "expected"),
    [
        (f"{BEGIN}\nFinished", 0, 0),
        (f"{FAILED} sum(d_ytd) - max(w_ytd) should be 0 in warehouse 1, but got 1.000000\nFinished", 0, 1),
        (f"{FAILED} exec SELECT 1 FROM district, warehouse failed invalid connection\nFinished", 0, 125),
        ("failed to ping db, err connection refused", 1, 125),
        ("Finished", 0, 125),
        (f"{BEGIN}\npanic: runtime error", 2, 125),
        ("", 127, 127),
    ],
)
def test_the_check_of_tpcc(output, code, expected, tmp_path):
    program = tmp_path / "go-tpc"
    program.write_text(f"#!/bin/sh\necho '{output}'\nexit {code}\n")
    program.chmod(0o755)
    variables = os.environ | {"GO_TPC": str(program), "QUORUMQUAKE_TIDB": "127.0.0.1:4000"}
    ran = subprocess.run(["sh", RECIPE, "check"], env=variables, capture_output=True, text=True, check=False)
    assert (ran.returncode, ran.stdout.strip()) == (expected, output)
