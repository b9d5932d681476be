"""The same seed gives the same history, in every process and with every hash seed of Python."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cluster.sim import chaos

SCRIPT = Path(chaos.__file__)
ROOT = SCRIPT.parents[3]


def run_script(seed, hash_seed):
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT)}
    result = subprocess.run(
        [sys.executable, str(SCRIPT), str(seed)], env=environment, capture_output=True, text=True, check=True
    )
    return result.stdout.strip()


@pytest.mark.long
def test_a_run_depends_only_on_its_seed():
    here = chaos.chaos(5, seconds=4)
    assert {run_script(5, "0"), run_script(5, "4711")} == {here.hash()}


@pytest.mark.long
def test_another_seed_gives_another_run():
    assert chaos.chaos(5, seconds=1).hash() != chaos.chaos(6, seconds=1).hash()
