"""Faults on a kernel such as users have. The emulation is slow, so no test has an upper bound on a time."""

import json
import os

import pytest

from tests.servers.kernel.guest import MARK, SETTINGS
from tests.support.kernel.machine import run_in_guest

pytestmark = [pytest.mark.servers, pytest.mark.xdist_group("kernel")]

EVERY_SETTING = bool(os.environ.get("QUORUMQUAKE_ALL_NETWORKS"))
OTHERS = (
    *("narrowest rate", "rarest reorder", "delay instead of another fault", "partition beside a reorder"),
    *("late link", "loss beside a late link", "disk-slow", "slowest disk", "clock-skew"),
)


@pytest.fixture(scope="module")
def faults(tmp_path_factory):
    """What the guest has reported of each fault."""
    arguments = ["all"] if EVERY_SETTING else []
    output = run_in_guest(tmp_path_factory.mktemp("kernel"), "tests.servers.kernel.guest", *arguments, limit_s=1400)
    return [json.loads(line.partition(MARK)[2]) for line in output.splitlines() if MARK in line]


@pytest.mark.parametrize("name", [*SETTINGS, *OTHERS])
def test_a_fault_is_verified_and_undone(name, faults):
    tried = [fault for fault in faults if fault["name"] == name]
    assert len(tried) == (len(SETTINGS[name]) if EVERY_SETTING and name in SETTINGS else 1)
    assert [each for each in tried if not each["injected"]["verified"] or not each["undone"]["verified"]] == []
    assert [each["residue"] for each in tried if each["residue"]] == []
