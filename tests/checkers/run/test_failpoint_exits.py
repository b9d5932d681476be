"""Which panics a fault at failpoints excuses."""

import pytest

from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from tests.checkers.run.test_disk_exits import DEFECT, ROUTINE, ended, panic

OURS = panic("panic at the failpoint raft_after_save of kv1, set by quorumquake")


def judged(*exits, kind="failpoint-panic"):
    plan = {"id": 1, "points": ["raft_after_save"]}
    done = {**plan, "targets": ["kv1"], "evidence": {"verified": True}}
    ops = [Op(0, 0, NEMESIS, INFO, f"start-{kind}", value) for value in (plan, done)]
    return ServerExits(exits).check(History.from_ops(ops, PlainEncoder()), CheckContext())


@pytest.mark.parametrize(
    ("exit_", "valid"),
    [
        (ended(OURS), True),
        (ended(OURS, DEFECT), False),
        (ended(OURS, OURS, panic("slog::Fuse Drain: Fatal(BrokenPipe)")), True),  # the first panic ends the logger
        (ended(OURS, restarted=None), "unknown"),
        (ended(DEFECT), False),
        (ended(DEFECT, OURS), False),
        (ended(OURS, node="kv2"), False),
        (ended(OURS.replace("raft_after_save", "destroy_peer")), False),
        (ended(panic("failpoint raft_after_save panic")), False),  # the user has set it
        (ended(OURS.replace("panic at", "sleep at").replace("FATAL", "INFO"), code=139), False),
        (ended(OURS.replace('["panic', '["[INFO] panic')), True),  # another thread has written into the line
        (ended(*OURS.replace('["panic', f'["{ROUTINE}\npanic').splitlines()), True),
    ],
)
def test_only_a_panic_at_our_point_of_that_store_is_excused(exit_, valid):
    assert judged(exit_).valid == valid


def test_a_delay_excuses_no_panic():
    assert judged(ended(OURS), kind="failpoint-delay").valid is False


def test_a_crash_after_the_restart_is_the_only_exit_that_is_reported():
    verdict = judged(ended(OURS), ended(DEFECT, at_s=50))
    assert verdict.counts == {"server-crash": 1}
    assert [each["lines"] for each in verdict.details["exits"]] == [[DEFECT]]
