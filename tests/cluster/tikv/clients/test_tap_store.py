"""What the stand-in cannot show: raw calls, expired locks and breaches. The tap's reports are given."""

from unittest import mock

import msgspec
import pytest

from quorumquake.checkers.library.review import judge_again
from quorumquake.cluster.api import errors
from quorumquake.cluster.api.raw import RawAnswer
from quorumquake.cluster.api.requests import DONE_TO_REQUESTS, RequestFault
from quorumquake.cluster.tikv.clients.driver.process import Failure
from quorumquake.cluster.tikv.clients.tap.questions import Tap, TapReport, WrongResult
from quorumquake.cluster.tikv.clients.tap.store import WatchedRawStore, _as_mistake
from quorumquake.harness.records.library import NOTED_MISTAKES
from quorumquake.harness.system.aio import run_in_real_time
from tests.checkers.library.test_review import LOCK

PAIRS = [(b"a", b"1"), (b"b", b"2")]


def outcome_of(call, said, faults=(), resolve_lock=None, **report):
    """Return the result or the error of a call to which the driver has ``said`` this, and the noted names."""
    exchange = mock.AsyncMock(return_value=msgspec.msgpack.encode({"seen": True, "complete": True} | report))
    tap = Tap(exchange, list, resolve_lock)
    driver = mock.Mock(ts=7, raw=mock.AsyncMock(side_effect=[said]), get=mock.AsyncMock(side_effect=[said]))
    driver.snapshot = mock.AsyncMock(return_value=driver)
    store = WatchedRawStore(driver, mock.Mock(watch=mock.AsyncMock(return_value=(tap, TapReport()))))
    noted = []

    async def main():
        NOTED_MISTAKES.set(noted)
        DONE_TO_REQUESTS.set([RequestFault(kind, "prewrite", b"", 0, 7) for kind in faults])
        try:
            return await (store.raw(call, PAIRS) if call != "snapshot" else (await store.snapshot(7)).get(b"a"))
        except errors.StoreError as error:
            return error

    outcome = run_in_real_time(main())
    assert all(mistake.facts and judge_again(mistake) == mistake for mistake in noted if mistake.name != "unwatched")
    return outcome, [mistake.name for mistake in noted]


def test_raw_attempts_come_from_the_tap():
    assert outcome_of("batch-put", RawAnswer([], []), attempts=[1, 3]) == (RawAnswer([], [1, 3]), [])
    error, _ = outcome_of("batch-put", errors.Aborted(), attempts=[0, 2])
    assert error.notes == {"attempts": [1, 3]}


def test_an_acknowledged_raw_write_that_was_never_sent_is_the_librarys():
    error, noted = outcome_of("batch-put", RawAnswer([], []), attempts=[1, 0])
    assert (type(error), noted) == (errors.Undetermined, ["wrong-write"])


def test_a_raw_scan_with_a_foreign_key_fails():
    scans = [{"start": b"a", "end": b"b", "pairs": PAIRS[:1]}]
    assert outcome_of("scan", RawAnswer(PAIRS[:1], []), scans=scans)[1] == []
    assert isinstance(outcome_of("scan", RawAnswer(PAIRS, []), scans=scans)[0], WrongResult)


@pytest.mark.parametrize(
    ("error", "times", "faults", "is_blamed"),
    [
        (errors.Aborted, 1, [], True),
        (errors.Aborted, 1, ["abandoned"], False),
        (errors.WriteConflict, 5, [], False),
        (errors.UnavailableBeforeCommit, 1, [], False),
        (errors.UnavailableBeforeCommit, 3, [], True),
    ],
)
def test_an_expired_lock_counts_only_if_the_library_had_a_chance(error, times, faults, is_blamed):
    lock = {"key": b"a", "start_ts": 3, "kind": "async", "times": times, "facts": LOCK}
    resolved = []
    _, noted = outcome_of("snapshot", error(), faults, resolved.append, expired_lock=lock)
    assert (noted, resolved) == ((["unresolved-lock"], [b"a"]) if is_blamed else ([], []))


def test_a_read_past_a_lock_fails_although_a_store_has_answered_it():
    facts = {"rule": "isolation", "level": "RC"}
    breach = {"kind": "ignored-lock", "text": "the library read past a lock", "start_ts": 7, "facts": facts}
    assert isinstance(outcome_of("snapshot", b"1", reads=PAIRS, breaches=[breach])[0], WrongResult)


def test_a_driver_that_bypasses_the_tap_is_not_accused():
    assert outcome_of("snapshot", b"1", seen=False) == (b"1", ["unwatched"])


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        (("a log", "panicked at lock.rs:7:2:", "no primary", "a trace"), "panicked at lock.rs:7:2: no primary"),
        (("panic: no primary", "a trace"), "panic: no primary"),
        (("a trace", "KeyError: 7"), "KeyError: 7"),
    ],
)
def test_a_crash_is_named_by_its_message(lines, cause):
    assert _as_mistake(Failure("crash", "it ended", lines)).text == f"it ended: {cause}"
