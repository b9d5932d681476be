"""A missing write is blamed on a dropped task only if the store's log has each link. The lines are those of v8.5.8."""

import pytest

from quorumquake.checkers.backups.log import ANNOUNCED, MISSING
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.backups import BACKUPS
from quorumquake.harness.records.commits import Began, Tick

pytestmark = pytest.mark.usefixtures("nonsense")

DROPPED, FLUSHED, STARTED = "backup stream unregister task", "log backup flush done", "Welcome to TiKV"
REGISTERED = "finish register backup stream ranges"
FROM_A, FROM_M = "702F610000000000FA", "702F6D0000000000FA"  # the keys p/a and p/m


def scan(start, end):
    return f'["excepted state transform: absent -> running"] [r.id=132] [r.range="[{start},{end})"] [r.peers=1,5,4]'


LATE = {20: DROPPED, 21: scan(FROM_A, FROM_M), 22: REGISTERED, 30: FLUSHED}
# The lines by their second, and the seconds of the checkpoint and of the missing write of the key p/k.
CASES = {
    "the old task resolved it": ({20: DROPPED, 30: FLUSHED}, 19, 10, True),
    "the store restarted after that flush": ({20: DROPPED, 30: FLUSHED, 31: STARTED, 32: DROPPED}, 19, 10, True),
    "the new task resolved it": ({20: DROPPED, 22: REGISTERED, 30: FLUSHED}, 29, 10, False),
    "the old task announced it": ({19: FLUSHED, 20: DROPPED, 40: FLUSHED}, 19, 10, False),
    "the store restarted before that flush": ({20: DROPPED, 21: STARTED, 30: FLUSHED}, 19, 10, False),
    "no task was dropped": ({30: FLUSHED}, 19, 10, False),
    "a scan between the tasks": (LATE, 29, 10, True),
    "a scan of all keys": (LATE | {21: scan("", "inf")}, 29, 10, True),
    "a scan of other keys": (LATE | {21: scan(FROM_M, "inf")}, 29, 10, False),
    "a write after the gap": (LATE, 29, 26, False),
    "a scan after the gap": (LATE | {21: REGISTERED, 22: LATE[21]}, 29, 10, False),
}


@pytest.mark.parametrize(("lines", "checkpoint_s", "write_s", "is_proved"), CASES.values(), ids=CASES)
def test_a_missing_write(tmp_path, lines, checkpoint_s, write_s, is_proved):
    """The harness sees the checkpoint at 35 s. PD's timestamps have nothing to do with the clock of the log."""
    folder = RunFolder(tmp_path)
    folder.logs.mkdir()
    folder.origin.write_text('{"epoch_ns": 0}')
    (folder.logs / "kv1.log").write_text("".join(f"1970-01-01T00:00:{at}Z {text}\n" for at, text in lines.items()))
    BACKUPS.append(folder, [Began(1, {}, "p/"), *(Tick(at * SECOND, 100 + at, is_main_phase=True) for at in range(50))])
    write = Facts(stored_keys=("k",), transactions=(100 + write_s,), timestamps=(100 + write_s,))
    facts = Facts(kind=ANNOUNCED, nodes=("kv1",), timestamps=(100 + checkpoint_s,)) | write
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read"), Op(0, 1, 0, OK, "read")])
    record = RunRecord(history, {"TiKV": ["8.5.8"]}, folder=folder)
    label = recognise_anomaly(Anomaly(MISSING, [], "", end_ns=35 * SECOND, facts=facts), record, {})
    assert (label.id == "checkpoint-of-dropped-task", label.relation == "matches") == (is_proved, is_proved)
