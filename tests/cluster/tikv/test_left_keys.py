"""Which keys count as left behind, on a store of raw keys in memory. The stand-in keeps no raw keys."""

import asyncio
import contextlib
import time

import msgspec
import pytest

from quorumquake.cluster.api.raw import RawAnswer
from quorumquake.cluster.tikv import run_marks
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.left_keys import SILENT_S, delete_left_keys, find_left_keys
from quorumquake.cluster.tikv.plain_keys import PAGE, PlainKeys
from quorumquake.cluster.tikv.run_marks import MARKS, RENEW_S, Mark, marked
from quorumquake.harness.core.virtual_time import VirtualLoop

RUN = b"qq/backup/0123456789ab/"
OF_OTHERS = [b"qp/a", b"qq", b"qq/user/alice/1", b"qq0", RUN[:-1] + b".txt", b"t\x80\x01"]


class RawKeys:
    def __init__(self, *keys):
        self.values = dict.fromkeys(keys, b"1")
        self.read = set()

    async def raw(self, call, pairs, limit=0):
        if call == "scan":
            found = sorted(pair for pair in self.values.items() if pairs[0][0] <= pair[0] < pairs[1][0])[:limit]
            self.read.update(key for key, _ in found)
            return RawAnswer(found, [])
        for key, value in pairs:
            self.values.update({key: value}) if call == "put" else self.values.pop(key)
        return RawAnswer([], [])

    def mark(self, prefix, *, age_s=0, has_ended=False):
        mark = Mark(prefix, int(time.time()) - age_s, has_ended)
        self.values[MARKS + b"%d" % len(self.values)] = msgspec.json.encode(mark)


def run(main):
    return VirtualLoop().run_until_complete(main)


def found_in(store):
    return run(find_left_keys(PlainKeys(store)))


def test_all_keys_and_marks_of_ended_runs_go_and_no_others():
    own = [*(RUN + b"%d" % number for number in range(2 * PAGE)), RUN[:-1] + b".7/copy"]
    store = RawKeys(*own, *OF_OTHERS)
    store.mark(RUN, has_ended=True)
    left = found_in(store)
    assert [(each.prefix, each.state, each.count) for each in left] == [
        (RUN, "ended", len(own)),
    ]
    assert all(run(delete_left_keys(PlainKeys(store), each)) for each in left)
    assert sorted(store.values) == sorted(OF_OTHERS)


@pytest.mark.parametrize(
    ("marks", "state"),
    [
        ([], "abandoned"),
        ([{"age_s": SILENT_S + 60}], "abandoned"),
        ([{"age_s": SILENT_S - 60}], "going"),
        ([{"age_s": -SILENT_S}], "going"),
        ([{"has_ended": True}, {}], "going"),
    ],
)
def test_only_a_long_silence_makes_a_run_abandoned_and_a_going_one_is_not_read(marks, state):
    store = RawKeys(RUN + b"1")
    for mark in marks:
        store.mark(RUN, **mark)
    assert [each.state for each in found_in(store)] == [state]
    assert (RUN + b"1" in store.read) == (state != "going")


def test_a_run_that_is_back_after_the_list_keeps_its_keys():
    store = RawKeys(RUN + b"1")
    store.mark(RUN, age_s=2 * SILENT_S)
    [left] = found_in(store)
    store.mark(RUN)
    assert not run(delete_left_keys(PlainKeys(store), left))
    assert RUN + b"1" in store.values


@pytest.mark.parametrize("prefix", [b"", b"q", b"qq/", b"qq/user/alice/", b"t\x80"])
def test_a_mark_cannot_claim_other_keys(prefix):
    store = RawKeys(*OF_OTHERS)
    store.mark(prefix, has_ended=True)
    assert found_in(store) == []


def test_a_long_run_stays_going_until_its_end(monkeypatch):
    store = RawKeys(RUN + b"1")
    monkeypatch.setattr(run_marks, "plain_keys", lambda *_: contextlib.nullcontext(PlainKeys(store)))

    async def main():
        with monkeypatch.context() as patch:
            patch.setattr(time, "time", asyncio.get_running_loop().time)
            async with marked(RUN, "client-go", (), PLAIN, pytest.fail):
                await asyncio.sleep(2 * SILENT_S + RENEW_S / 2)
                during = await find_left_keys(PlainKeys(store))
            return [each.state for each in (*during, *await find_left_keys(PlainKeys(store)))]

    assert run(main()) == ["going", "ended"]
