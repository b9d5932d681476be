"""The checks of a payment service, on histories of a small one that may misbehave."""

import random
from functools import partial

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from quorumquake.checkers.invariants import Invariant, Undecided
from quorumquake.checkers.service.gateway import find_forged, find_overload
from quorumquake.checkers.service.money import find_wrong_balances
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from tests.support.properties import examples

ACCOUNTS = ("anna", "ben", "carla")
MISTAKES = {
    "twice": {"executed-twice"},
    "lost": {"lost-transfer"},
    "refused": {"refused-but-executed"},
    "overwritten": {"wrong-total", "wrong-balance"},
}


class Service:
    """Draws a history of clients that transfer money and read balances at the same time.

    Transfers from 50 on belong to the mistake, so that their amount tells them from all others. The service answers
    ``done`` to what it executes. It may decline a transfer after that, or execute the one of the set-up after the first
    read.
    """

    def __init__(self, seed, size, mistake="", *, done=201, declines=False):
        self.rng = random.Random(seed)
        self.done, self.declines = done, declines
        self.balances = dict.fromkeys(ACCOUNTS, 1000)
        self.ops = []
        self.open = {}  # process -> what completes its operation
        self.next_process = 4
        processes = [0, 1, 2, 3]
        self.read(0)
        if declines and self.rng.random() < 0.5:
            self.move({"from": "anna", "to": "ben", "amount": 1})
        for step in range(size):
            process = self.rng.choice(processes)
            if process in self.open:
                if self.finish(process) == "info":
                    processes[processes.index(process)] = self.next_process
                    self.next_process += 1
            elif self.rng.random() < 0.7:
                self.transfer(process)
            else:
                self.begin(process, "read", None)
            if mistake and step == size // 2:
                self.plant(mistake)
        for process in list(self.open):
            self.finish(process)
        for _ in range(3):
            self.read(self.next_process, final=True)

    def add(self, process, kind, f, value, requests=(), **ext):
        ext |= {"requests": [[0, 1, status, "POST /payments"] for status in requests]} if kind != "invoke" else {}
        self.ops.append(Op(len(self.ops), len(self.ops) * 1000, process, kind, f, value, ext=ext or None))

    def begin(self, process, f, value):
        self.add(process, "invoke", f, value)
        self.open[process] = (f, value)

    def transfer(self, process):
        source, target = self.rng.sample(ACCOUNTS, 2)
        self.begin(process, "transfer", {"from": source, "to": target, "amount": self.rng.randint(1, 9), "key": "k"})

    def move(self, value):
        self.balances[value["from"]] -= value["amount"]
        self.balances[value["to"]] += value["amount"]

    def finish(self, process):
        f, value = self.open.pop(process)
        if f == "read":
            self.add(process, "ok", "read", dict(self.balances), [200])
            return "ok"
        kind = self.rng.choice(["ok", "ok", "ok", "fail", "info"])
        is_declined = self.declines and self.rng.random() < 0.3
        if (kind == "ok" and not is_declined) or (kind == "info" and self.rng.random() < 0.5):
            self.move(value)
        self.add(process, kind, f, value, {"ok": [0, self.done], "fail": [409], "info": [0, 0]}[kind])
        return kind

    def read(self, process, **ext):
        self.add(process, "invoke", "read", None, **ext)
        self.add(process, "ok", "read", dict(self.balances), [200], **ext)

    def plant(self, mistake):
        value = {"from": "anna", "to": "ben", "amount": 200, "key": "planted"}
        self.add(99, "invoke", "transfer", value)
        times = {"twice": 2, "lost": 0, "refused": 1, "overwritten": 1}[mistake]
        for _ in range(times):
            self.move(value)
        if mistake == "overwritten":
            self.balances["anna"] += 200
        self.add(99, "fail" if mistake == "refused" else "ok", "transfer", value, [0, self.done])

    def judge(self, *, snapshot=True, **options):
        history = History.from_ops(self.ops, PlainEncoder())
        find = partial(find_wrong_balances, snapshot=snapshot, overdraft=False, **options)
        return Invariant("money", find).check(history, CheckContext())


@pytest.mark.long
@settings(max_examples=examples(150), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.integers(0, 120), st.booleans())
def test_a_correct_service_is_valid(seed, size, snapshot):
    verdict = Service(seed, size).judge(snapshot=snapshot)
    assert verdict.valid is True, verdict.anomalies


@pytest.mark.long
@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.integers(2, 120), st.sampled_from(sorted(MISTAKES)))
def test_a_mistake_is_found_and_named(seed, size, mistake):
    verdict = Service(seed, size, mistake).judge()
    assert set(verdict.counts) == MISTAKES[mistake]


@pytest.mark.long
@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.integers(2, 120), st.sampled_from(["", *MISTAKES]))
def test_a_service_for_which_202_means_done(seed, size, mistake):
    verdict = Service(seed, size, mistake, done=202).judge(may_decline_later=True)
    if mistake == "lost":
        assert verdict.valid == "unknown"
    else:
        assert verdict.valid is (not mistake), verdict.anomalies
        assert set(verdict.counts) <= MISTAKES.get(mistake, set())


@pytest.mark.long
@settings(max_examples=examples(100), deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.integers(0, 120))
def test_a_service_that_declines_transfers_after_202_has_no_anomaly(seed, size):
    service = Service(seed, size, done=202, declines=True)
    assume(any(op.f == "transfer" and op.type == "ok" for op in service.ops))
    verdict = service.judge(may_decline_later=True)
    assert verdict.valid is not False, verdict.anomalies
    assert verdict.valid is True or "add [status] to the mapping" in verdict.note


def accepted(*outcomes, happened):
    """Judge a transfer that was pending when its operation ended, and for whose outcome clients asked then."""
    service = Service(1, 0)
    del service.ops[2:]
    value = {"from": "anna", "to": "ben", "amount": 200, "key": "k"}
    service.add(1, "invoke", "transfer", value)
    service.add(1, "info", "transfer", value, [202])
    service.ops[-1].error = ["pending", "GET /payments/k returns the state 'new'"]
    for outcome in outcomes:
        service.add(2, "invoke", "outcome", value)
        service.add(2, "ok", "outcome", {**value, "outcome": outcome}, [200])
    if happened:
        service.move(value)
    service.read(3, final=True)
    return service.judge()


def test_the_outcome_that_the_service_reports_later_counts():
    assert accepted("pending", "done", happened=True).valid is True
    assert accepted("declined", happened=False).valid is True
    assert accepted("done", happened=False).counts == {"lost-transfer": 1}
    assert accepted("declined", happened=True).counts == {"refused-but-executed": 1}


@pytest.mark.parametrize("happened", [True, False])
@pytest.mark.parametrize("outcomes", [(), ("pending",)])
def test_a_transfer_that_is_still_pending_is_named(outcomes, happened):
    verdict = accepted(*outcomes, happened=happened)
    assert verdict.valid == "unknown"
    assert "1 transfer is still pending (GET /payments/k returns the state 'new')" in verdict.note
    assert "the transfer of 200 from anna to ben (index 2; answers: 202)" in verdict.note


def test_the_explanation_names_the_requests_that_the_balances_contradict():
    verdict = Service(3, 40, "overwritten").judge()
    text = next(anomaly.explanation for anomaly in verdict.anomalies if anomaly.name == "wrong-total")
    assert "+200 against the 3000 at the beginning. anna went from" in text
    assert "the transfer of 200 from anna to ben (index" in text
    assert "answers: no answer, 201" in text


def test_without_snapshots_only_settled_totals_count():
    service = Service(1, 0)
    for total in (2999, 3000, 3000):
        service.balances["anna"] = total - 2000
        service.read(1)
    service.balances["anna"] = 999
    service.read(1, final=True)
    service.balances["anna"] = 1000
    service.read(1, final=True)
    service.read(1, final=True)
    assert service.judge(snapshot=False).valid is True
    assert service.judge(snapshot=True).counts == {"wrong-total": 2}
    service.balances["anna"] = 999
    service.read(1, final=True)
    service.read(1, final=True)
    assert service.judge(snapshot=False).counts["wrong-total"] == 1


def requests_at(*times, status=201, f="transfer"):
    """Return operations with one request each, which takes 10 ms."""
    ops = []
    for process, at in enumerate(times):
        value = {"from": "anna", "to": "ben", "amount": 1, "key": str(process)}
        done = {"requests": [[0, SECOND // 100, status, "POST /payments"]]}
        ops += [
            (round(at * SECOND), Op(0, round(at * SECOND), process, "invoke", f, value)),
            (round(at * SECOND) + 10**7, Op(0, round(at * SECOND) + 10**7, process, "ok", f, value, ext=done)),
        ]
    return ops


def event(at, f, value=None, *, process="nemesis"):
    """Return an operation without a request, which takes 1 ms."""
    kinds = ("info", "info") if process == "nemesis" else ("invoke", "ok")
    times = (round(at * SECOND), round(at * SECOND) + 10**6)
    return [(time, Op(0, time, process, kind, f, value)) for time, kind in zip(times, kinds, strict=True)]


def overload(*parts, limit=3):
    ops = [op for _, op in sorted((entry for part in parts for entry in part), key=lambda entry: entry[0])]
    ops = [op.replace(index=index) for index, op in enumerate(ops)]
    return [text for _, _, text in find_overload(History.from_ops(ops, PlainEncoder()), limit)]


def test_requests_above_the_limit_within_a_second():
    assert not overload(requests_at(0, 0.3, 0.6, 1.1, 1.4))
    assert (
        "4 requests that began and ended between 0.300 s and 1.300 s" in overload(requests_at(0, 0.3, 0.6, 1, 1.2))[0]
    )
    assert not overload(requests_at(0, 0.3, 0.6), requests_at(0.7, 0.8, status=429))


@pytest.mark.parametrize(("at", "new", "found"), [(0.1, 5, False), (0.1, 4, False), (1.6, 2, True), (0.5, 1, True)])
def test_the_largest_limit_in_force_counts(at, new, found):
    busy = requests_at(2.0, 2.1, 2.2, 2.3)
    assert bool(overload(busy, event(at, "limit", {"limit": new}, process=50))) is found


def test_a_crash_of_the_gateway_begins_a_new_window():
    busy = requests_at(2.0, 2.1, 2.5, 2.6)
    assert overload(busy)
    assert not overload(busy, event(2.3, "client-kill"))


def test_forged_credentials_that_were_accepted_with_202():
    ops = [op.replace(index=index) for index, (_, op) in enumerate(requests_at(1, f="forged", status=202))]
    history = History.from_ops(ops, PlainEncoder())
    assert [name for name, *_ in find_forged(history)] == ["forged-credentials"]
    with pytest.raises(Undecided, match="was answered with 202 although its credentials were forged"):
        list(find_forged(history, may_decline_later=True))
