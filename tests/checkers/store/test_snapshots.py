"""The checker of timestamps: it accepts what a store with snapshots does, and finds each way to break it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.checkers.store.snapshots import Snapshots
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.history.history import History


class Log:
    """Writes a sequential history in which each operation has another process."""

    def __init__(self):
        self.ops = []

    def add(self, f, outcome=OK, **notes):
        process = len(self.ops) // 2
        self.ops.append(Op(len(self.ops), len(self.ops), process, INVOKE, f))
        self.ops.append(Op(len(self.ops), len(self.ops), process, outcome, f, ext=notes or None))
        return self

    def read(self, ts, *reads, **notes):
        return self.add("read", start_ts=ts, reads=[list(read) for read in reads], **notes)

    def write(self, writer, start_ts, commit_ts, *keys, reads=(), outcome=OK, **notes):
        notes |= {"writer": writer, "start_ts": start_ts, "reads": [list(read) for read in reads], "written": keys}
        return self.add("write", outcome, **notes, **({"commit_ts": commit_ts} if outcome == OK else {}))

    def check(self):
        verdict = Snapshots().check(History.from_ops(self.ops), CheckContext())
        assert verdict.valid is (not verdict.counts)
        return verdict


def written():
    """Key 1 was written at 20 and at 40, key 2 at 20."""
    return Log().write("a", 10, 20, 1, 2).write("b", 30, 40, 1, reads=[(1, "a")])


@pytest.mark.parametrize(
    ("log", "name", "ops"),
    [
        (written().read(50, (1, "a")), "stale-read", [4, 2]),
        (written().read(40, (1, "a")), "stale-read", [4, 2]),
        (written().read(50, (1, None)), "stale-read", [4, 2]),
        (written().read(50, (1, "b"), scanned=True), "stale-read", [4, 0]),  # the scan misses key 2
        (written().read(39, (1, "b")), "future-read", [4]),
        (written().write("c", 50, None, 1, outcome=FAIL).read(70, (1, "c")), "G1a", [6, 4]),
        (written().write("c", 50, None, 1, outcome=FAIL).read(None, (1, "c")), "G1a", [6, 4]),
        (written().write("c", 50, 50, 3), "commit-before-start", [4]),
        (written().write("c", 30, 40, 1), "duplicate-commit-ts", [2, 4]),
        (written().write("c", 30, 60, 1, reads=[(1, "a")]), "commit-order", [4, 2]),  # a lost update
        (written().write("c", None, 15, 1, reads=[(1, "a")]), "commit-order", [4]),
        (written().write("c", 50, 60, 1, deleted=[1]).read(70, (2, None)), "stale-read", [6, 0]),
        (written().write("c", 50, 60, 1, deleted=[1]).read(55, (1, None)), "stale-read", [6, 2]),
        (written().write("c", 50, 60, 1, deleted=[1]).read(70, (1, "b")), "stale-read", [6, 4]),
    ],
)
def test_each_anomaly_is_found_and_explained(log, name, ops):
    verdict = log.check()
    assert verdict.counts == {name: 1}
    assert verdict.anomalies[0].ops == ops
    for position in ops:
        assert f"index {position + 1}" in verdict.anomalies[0].explanation


def test_a_weaker_model_allows_a_stale_read():
    log = written().read(50, (1, "a"))
    for model, valid in (("snapshot-isolation", True), ("strong-snapshot-isolation", False)):
        verdict = Snapshots().check(History.from_ops(log.ops), CheckContext(models=(model,)))
        assert verdict.valid is valid


@pytest.mark.parametrize(
    "log",
    [
        written().read(50, (1, "b"), (2, "a"), scanned=True).read(39, (1, "a")).read(19, (1, None), scanned=True),
        written().write("c", 30, 40, 2, reads=[(2, "a")]),  # another key may have the same commit timestamp
        written().read(None, (1, "a")),  # tikv-client reveals no timestamp
        written().write("c", 50, 60, 1, for_update_ts=55, reads=[(1, "b")]),
        # It had lost its lock of key 1 when it got the lock of key 2, so it gave up.
        written().add("write", earlier=[{"reads": [[1, "a"], [2, "a"]], "start_ts": 25, "for_update_ts": 45}]),
        # A restarted client has used the name of a failed transaction again.
        written().write("c", 45, None, 1, outcome=FAIL).write("c", 50, 60, 1).read(70, (1, "c")),
        written().write("c", 45, None, 1, outcome=FAIL).write("c", 50, None, 1, outcome=INFO).read(70, (1, "c")),
        written().add("read", FAIL, start_ts=50, reads=[[1, "a"]]),
        written().write("c", 50, 60, 1, reads=[(1, "b")], deleted=[1]).read(70, (1, None)),
        written().write("c", 50, 60, 1, reads=[(1, "b")], deleted=[1]).write("d", 70, 80, 1, reads=[(1, None)]),
        written().write("c", 50, None, 1, outcome=INFO, deleted=[1]).read(70, (1, None)),
        written().add("clear", INFO).read(70, (1, None)),  # its client died, so it does not say what it deleted
    ],
)
def test_what_a_sound_store_does_is_valid(log):
    assert log.check().valid is True


def test_a_version_with_an_unknown_outcome_is_dated_by_the_first_read_of_it():
    log = written().write("c", 50, None, 1, outcome=INFO).read(60, (1, "c")).read(70, (1, "c"))
    assert log.check().valid is True
    log.write("d", 60, 65, 1, reads=[(1, "c")])
    verdict = log.check()
    assert verdict.counts == {"stale-read": 1}
    assert "timestamp 70" in verdict.anomalies[0].explanation


KEYS = range(3)


@st.composite
def stores(draw, *, with_deletions=False):
    """A history of transactions on a store that keeps all versions, and the reads in it."""
    log, versions = Log(), {key: [(0, None)] for key in KEYS}
    now = 0
    for number in range(draw(st.integers(1, 12))):
        now += draw(st.integers(1, 3))
        if draw(st.booleans()):
            ts = draw(st.integers(0, now))
            seen = [(key, max(v for v in versions[key] if v[0] <= ts)[1]) for key in KEYS]
            log.read(ts, *seen)
            continue
        start, commit = now, now + draw(st.integers(1, 3))
        now = commit
        keys = draw(st.lists(st.sampled_from(KEYS), min_size=1, unique=True))
        seen = [(key, versions[key][-1][1]) for key in keys]
        outcome = draw(st.sampled_from([OK, OK, INFO]))
        deleted = [key for key in keys if with_deletions and draw(st.booleans())]
        log.write(f"w{number}", start, commit, *keys, reads=seen, outcome=outcome, deleted=deleted)
        if outcome == OK or draw(st.booleans()):
            for key in keys:
                versions[key].append((commit, None if key in deleted else f"w{number}"))
    return log, versions


@pytest.mark.long
@given(stores(with_deletions=True))
def test_no_false_alarm_whatever_the_outcomes_of_writes(made):
    log, _ = made
    verdict = log.check()
    assert verdict.valid is True, verdict.anomalies


@pytest.mark.long
@given(stores(), st.data())
def test_every_read_of_another_known_version_is_found(made, data):
    """Unless the versions of unknown outcome could explain it."""
    log, versions = made
    known = {op.ext["writer"]: op.ext["commit_ts"] for op in log.ops if op.type == OK and "commit_ts" in op.ext}
    ts = data.draw(st.integers(0, 40))
    key = data.draw(st.sampled_from(KEYS))
    wrong = data.draw(st.sampled_from([None, *known]))
    right = max(v for v in versions[key] if v[0] <= ts)[1]
    log.read(ts, (key, wrong))
    later = known.get(wrong, -1) > ts
    newer = [when for when, writer in versions[key] if writer in known and known.get(wrong, -1) < when <= ts]
    assert log.check().valid is (not later and not newer)
    if wrong == right:
        assert not later
        assert not newer
