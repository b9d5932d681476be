"""The column ``down`` on made-up payments, whose true outages are known. Times are in seconds."""

import math
import random
from typing import NamedTuple

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.drill.attempts import Attempts
from quorumquake.checkers.drill.down import measure_down, remarks_on
from quorumquake.checkers.drill.failure_times import FailureTimes
from quorumquake.checkers.drill.service import Load
from quorumquake.checkers.outages.regions import regions_of
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.drill.entries import Forced, Regions, Strain
from tests.support.properties import examples

FAULT, REPAIR, END, DEADLINE = 10, 50, 70, 3
ACCOUNTS = 12
FOUR_REGIONS = [Regions(0, 0, [account // 3 for account in range(ACCOUNTS)], {})]
FIRST, SECOND_REGION, EVERY = range(3), range(3, 6), range(ACCOUNTS)


def ns(seconds):
    return round(seconds * SECOND)


class Payment(NamedTuple):
    start: float
    end: float
    outcome: str
    accounts: tuple[int, int]


def pay(start, accounts, outages, way, latency):
    """A payment that meets an outage ``retries`` until its deadline, ``hangs`` until then, or ``fails`` at once."""
    at = start
    while ends := [end for down, begin, end in outages if begin <= at < end and set(accounts) & set(down)]:
        at = max(ends)
    if at == start or (way == "retries" and at < start + DEADLINE):
        return Payment(start, at + latency, "ok", accounts)
    return Payment(start, start + (latency if way == "fails" else DEADLINE), "unserved", accounts)


def payments(*outages, way="retries", rate=20, clients=1000, seed=0, latency=lambda _start, _accounts: 0.01):
    """Each outage is the accounts, the begin and the end."""
    draw, found, ends = random.Random(seed), [], []
    for start in np.arange(0, END, 1 / rate).tolist():
        accounts = tuple(draw.sample(EVERY, 2))
        ends = [end for end in ends if end > start]
        if len(ends) < clients:
            found.append(pay(start, accounts, outages, way, latency(start, accounts)))
            ends.append(found[-1].end)
    return found


def columns(made):
    start, end, outcome, accounts = map(np.array, zip(*sorted(made), strict=True))
    start, end = (np.rint(times * SECOND).astype(np.int64) for times in (start, end))
    is_unserved = outcome == "unserved"
    return Attempts(start, start, end, outcome == "ok", is_unserved, is_unserved, accounts, start, start)


def measure(made, looks=FOUR_REGIONS, *, injection=(FAULT, FAULT), has_steps=False):
    times = FailureTimes(*map(ns, (*injection, REPAIR, REPAIR, END, END + DEADLINE)), has_steps=has_steps)
    made = columns(made)
    return measure_down(regions_of(made.tried, made.touched, looks, times.start, times.end), times, SECOND // 4)


def assert_down(found, state, seconds, within=1.0):
    down = found.down
    assert down.state == state
    assert seconds - within <= down.seconds.least <= seconds <= down.seconds.most <= seconds + within


WAYS = ["retries", "hangs", "fails"]
OUTAGES = st.tuples(st.sampled_from([FIRST, SECOND_REGION, range(6), EVERY]), st.floats(0, 15), st.floats(0.1, 15))


@pytest.mark.long
@settings(max_examples=examples(600))
@given(
    drawn=st.lists(OUTAGES, max_size=3),
    way=st.sampled_from(WAYS),
    rate=st.sampled_from([1, 4, 15]),
    clients=st.sampled_from([2, 10, 1000]),
    latency=st.sampled_from([0.01, 0.2]),
    injection=st.tuples(st.floats(0, 2), st.floats(0, 2)),
    seed=st.integers(0, 1000),
)
def test_the_truth_lies_within_the_bounds(*, drawn, way, rate, clients, latency, injection, seed):
    outages = [(down, FAULT + after, FAULT + after + length) for down, after, length in drawn]
    made = payments(*outages, way=way, rate=rate, clients=clients, seed=seed, latency=lambda *_: latency)
    down = measure(made, injection=(FAULT - injection[0], FAULT + injection[1])).down
    assert down.seconds.least <= max((end - FAULT for _, _, end in outages), default=0) + 1e-6
    for _, begin, end in outages:
        unseen = end - max(begin, FAULT + down.seconds.least)
        assert end - FAULT <= down.seconds.most + 1e-6 or unseen <= down.unseen + 1e-6
    assert outages or down.state == "none"


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("accounts", "regions"), [(FIRST, 1), (range(6), 2), (EVERY, 4)])
def test_only_the_regions_that_were_down_are_counted(accounts, regions, way):
    found = measure(payments((accounts, FAULT, 22), way=way, rate=12))
    assert_down(found, "failover", 12, within=1.5)
    assert (found.down.regions, remarks_on(found)) == (regions, [])


def test_a_commit_in_flight_does_not_end_the_outage():
    late = [Payment(FAULT - 0.001, end, "ok", (0, 1)) for end in (12, 21.2)]
    assert_down(measure([*payments((FIRST, FAULT, 22)), *late]), "failover", 12, within=1.5)


def test_lone_successes_do_not_end_the_outage():
    lone = [Payment(start, start + 0.01, "ok", (0, 1)) for start in np.arange(16, 30, 0.7).tolist()]
    assert_down(measure([*payments((FIRST, FAULT, 30), way="fails"), *lone]), "failover", 20)


@pytest.mark.parametrize(
    ("outages", "state", "seconds", "word"),
    [
        ([(FIRST, FAULT, 15), (SECOND_REGION, 30, 34)], "failover", 24, "again"),
        ([(FIRST, 30, 34)], "failover", 24, "still succeeded"),
        ([(FIRST, FAULT, 20), (EVERY, REPAIR, REPAIR + 4)], "failover", 14, "repair"),
        ([(EVERY, REPAIR + 5, REPAIR + 9)], "failover", 4, "repair"),
        ([(FIRST, FAULT, REPAIR + 2)], "until-repair", 42, ""),
    ],
)
def test_outages_at_other_times(outages, state, seconds, word):
    found = measure(payments(*outages))
    assert_down(found, state, seconds, within=1.5)
    assert [word in remark for remark in remarks_on(found)] == [True] * bool(word)


def test_service_before_a_late_outage_is_no_part_of_the_longest_outage():
    down = measure(payments((FIRST, 30, 34))).down
    assert down.longest.least <= 4 <= down.longest.most < 6 < down.seconds.least
    assert measure(payments((FIRST, FAULT, 34))).down.longest is None


def test_service_that_does_not_return():
    down = measure(payments((FIRST, FAULT, math.inf))).down
    assert down.state == "never"
    assert down.seconds.least > END - FAULT - 1


def test_the_outages_of_many_steps_add_up():
    found = measure(payments((FIRST, 12, 15), (SECOND_REGION, 40, 45)), has_steps=True)
    assert_down(found, "failover", 8, within=2)
    assert "there were 2" in remarks_on(found)[0]


@pytest.mark.parametrize("slow", [0.6, 2])
@pytest.mark.parametrize("rate", [4, 20])
def test_slow_is_not_down_and_neither_is_the_partner_of_a_slow_region(slow, rate):
    draw = random.Random(1)

    def latency(start, accounts):
        return slow * draw.uniform(0.7, 1.4) if FAULT <= start < REPAIR and min(accounts) < 6 else 0.01

    assert measure(payments(rate=rate, latency=latency)).down.state == "none"


def test_conflicts_and_one_locked_account_are_no_outage():
    refused = [payment._replace(outcome="conflict") if 20 < payment.start < 30 else payment for payment in payments()]
    found = measure(refused)
    assert (found.down.state, found.down.seconds.least) == ("none", 0)
    assert found.down.seconds.most >= 10
    assert "unseen" in remarks_on(found)[0]
    assert measure(payments(([0], 20, 40), rate=30)).down.state == "none"


def test_stuck_clients_widen_the_bounds():
    made = [*(payment for payment in payments() if not FAULT <= payment.start < 25), Payment(FAULT, 25, "ok", (0, 1))]
    down = measure(made).down
    assert (down.state, down.seconds.least) == ("failover", 0)
    assert down.seconds.most >= 15


def test_an_outage_of_a_part_that_has_split_off_or_will_merge():
    made, whole = payments((FIRST, FAULT + 2, 30)), [0] * ACCOUNTS
    split = [Regions(0, 0, whole, {}), Regions(ns(11), ns(10.7), FOUR_REGIONS[0].of_accounts, {})]
    for looks in (split, [*FOUR_REGIONS, Regions(ns(40), ns(39.7), whole, {})]):
        assert_down(measure(made, looks), "failover", 20)


def test_a_payment_that_did_not_begin_has_failed_and_latency_counts_from_the_plan():
    made = columns([payment for payment in payments() if not 19.99 < payment.start < 21.99])
    load = Load(made._replace(start=made.start + ns(0.05), end=made.end + ns(0.05)), 20)
    service = load.service(ns(FAULT), ns(30))
    assert (service.due, service.failed, service.not_begun) == (400, 40, 40)
    assert service.p99 == pytest.approx(0.06)
    assert load.service(ns(FAULT), ns(FAULT + 4)).p99 is None
    assert [(second.due, second.ok) for second in load.curve(ns(20), ns(23), [])[-4:]] == [
        (20, 20),
        *[(20, 0)] * 2,
        (20, 20),
    ]


@pytest.mark.parametrize(
    ("made", "strain", "words"),
    [
        (lambda: payments((EVERY, FAULT, 20)), (0.5, 0.2), []),
        (lambda: payments((EVERY, FAULT, 20), clients=5), (0.5, 0.2), ["clients were stuck"]),
        (lambda: [payment for payment in payments() if not 20 < payment.start < 22], (0.5, 0.2), ["clients were free"]),
        (payments, (0.02, 0.95), ["no idle CPU", "whole core"]),
    ],
)
def test_the_limits_of_the_test_itself_are_named(made, strain, words):
    strains = [Strain(ns(time), *(strain if FAULT < time <= 30 else (0, 1))) for time in range(0, END, 2)]
    load = Load(columns(made()), 20)
    found = load.limits(ns(FAULT), ns(30), strains)
    blames_harness = not {"clients were free", "whole core"}.isdisjoint(words)
    assert load.is_harness_limit(ns(FAULT), ns(30), strains, has_pause=False) == blames_harness
    assert [word in remark for word, remark in zip(words, found, strict=True)] == [True] * len(words)


def with_steps(outages, faults, forced=()):
    """Measure a row. ``faults`` and ``forced`` have the begin and the end of each."""
    injected = tuple(
        InjectedFault("kill", ns(start), ns(end), True, True, [], {}, {}, True, removal_ns=ns(end))
        for start, end in faults
    )
    start, repair = faults[0][0], max(end for _, end in faults)
    spans = tuple(Forced(ns(since), ns(until), "left PD no majority") for since, until in forced)
    bounds = map(ns, (start, start, repair, repair, END, END + DEADLINE))
    times = FailureTimes(*bounds, has_steps=len(faults) > 1, faults=injected, forced=spans)
    made = columns(payments(*((EVERY, *outage) for outage in outages)))
    return measure_down(regions_of(made.tried, made.touched, FOUR_REGIONS, times.start, times.end), times, SECOND // 4)


@pytest.mark.parametrize(
    ("outages", "faults", "forced", "state"),
    [
        ([(10, 15), (40, 48)], [(10, 32), (40, 62)], [], "failover"),
        ([(10, 33), (40, 48)], [(10, 32), (40, 62)], [], "until-repair"),  # the second hides nothing
        ([(10, 16), (30, 36)], [(10, 15), (30, 35)], [], "failover"),  # too brief for an election
        ([(10, 51)], [(10, 50)], [(10, 50)], "forced"),
        ([(10, 15), (30, 51)], [(10, 50), (30, 50)], [(30, 50)], "forced"),
        ([(10, 15), (30, 51)], [(10, 29), (30, 50)], [(30, 38)], "forced"),  # the first store lagged until 38 s
        ([(10, 51)], [(10, 50), (12, 15)], [(12, 15)], "until-repair"),  # the majority was back for long
        ([(10, 33), (40, 61)], [(10, 32), (40, 60)], [(40, 60)], "until-repair"),
        ([(10, 15)], [(10, 32), (40, 62)], [(40, 41)], "failover"),
    ],
)
def test_the_outages_of_many_faults_add_up_and_a_forced_one_blames_nobody(outages, faults, forced, state):
    found = with_steps(outages, faults, forced)
    assert_down(found, state, sum(end - begin for begin, end in outages), within=2)
    assert len(found.outages) == len(outages)
    longest = found.down.longest or found.down.seconds
    assert longest.least <= max(end - begin for begin, end in outages) <= longest.most < longest.least + 2
    if down := found.down.forced:  # only the last outage was forced
        assert down.least <= outages[-1][1] - outages[-1][0] <= down.most < down.least + 2
    assert bool(down) == (state == "forced" and len(outages) > 1)
    assert found.times.in_force()[0] == (0, faults[0][1] - faults[0][0])
    assert state != "forced" or "left PD no majority" in remarks_on(found)[0]
