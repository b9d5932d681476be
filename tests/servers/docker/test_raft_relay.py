"""The relay of Raft messages between the stores of the stand-in."""

import json
import os
import signal
import time
from pathlib import Path

import pytest

from quorumquake.checkers.rules.checker import check_rules
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.store_message import LOST, PASSED
from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long

# The faults repeat until the test has seen each of them, so the speed of the machine does not matter.
ROUND = """
  {{ at = "{0}s", for = "5s", kind = "raft-messages", links = ["*>kv2", "kv2>*"], messages = ["heartbeat"] }},
  {{ at = "{0}s", kind = "raft-partition", when = "heartbeat-response", links = ["sender>*"] }},"""
SCENARIO = f"""
scenario = 1
waits = true
workload = "register"
cluster = "docker"
client = "client-go"
time-limit = "4m"
faults = [{"".join(ROUND.format(at) for at in range(1, 220, 15))}
]"""


def proved_by_messages(folder):
    """The operations of the nemesis that are verified, and have lost or held a message."""
    lines = [
        line for file in folder.glob("runs/register/*/history.jsonl") for line in file.read_text().split("\n")[:-1]
    ]
    ends = [json.loads(line) for line in lines if '"evidence"' in line]
    evidence = [(end["f"], end["value"]["evidence"]) for end in ends]
    return {f for f, each in evidence if each["verified"] and {"lost", "held"} & each["measured"].keys()}


def relay_of(parent):
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            is_child = f"PPid:\t{parent}\n" in (folder / "status").read_text()
            if is_child and (folder / "cmdline").read_bytes().endswith(b"-relay\0"):
                return int(folder.name)
        except OSError:  # it has ended
            continue
    raise AssertionError("the run has no relay")


def assert_recorded_until_the_kill(record):
    messages = [message for batch in record.batches() for message in batch.messages]
    [gap] = record.gaps()
    assert "no end mark" in gap
    times = [each.time for each in messages]
    assert times == sorted(times)
    assert times[0] < 0 < times[-1]
    assert {("snapshot", PASSED), ("vote", PASSED), ("heartbeat", LOST)} <= {(m.type, m.fate) for m in messages}
    assert {"split", "change-members"} <= {entry.command.kind for each in messages for entry in each.entries}
    assert not check_rules(record.batches(), None).broken


def test_a_message_triggers_a_verified_partition_and_the_end_of_the_relay_is_our_failure(shell):
    (shell.folder / "raft.toml").write_text(SCENARIO)
    run = shell.start("run", "--scenario", "raft.toml", *SMALLEST, *shell.images)
    while proved_by_messages(shell.folder) != {"stop-raft-messages", "raft-partition"}:
        assert run.poll() is None, run.communicate()
        time.sleep(0.5)
    os.kill(relay_of(run.pid), signal.SIGKILL)
    output = " ".join(" ".join(run.communicate()).split())
    assert run.returncode == ExitCode.ENVIRONMENT, output
    assert "Raft proxy has ended" in output
    assert shell.clusters() == []
    assert_recorded_until_the_kill(MessageRecord(shell.newest()))
