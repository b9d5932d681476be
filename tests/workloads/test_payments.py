"""The load of ``payments`` keeps its rate whatever the cluster does, and its audit agrees with the simulator's data."""

import asyncio
import itertools
from collections import Counter, defaultdict

import pytest

from quorumquake.checkers.payments.audit import audit_of
from quorumquake.checkers.run.stats import availability
from quorumquake.cluster.api.errors import TooOld, UnavailableBeforeCommit
from quorumquake.cluster.sim.client import SimStore
from quorumquake.cluster.sim.commit import Committer
from quorumquake.cluster.sim.snapshot import SimSnapshot
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of
from quorumquake.harness.run.stored import features_of, judge
from quorumquake.nemesis.schedule import Schedule
from quorumquake.workloads.parts import payment_client
from quorumquake.workloads.parts.fixed_rate import LATEST_START_NS
from quorumquake.workloads.payments import BALANCE, Rounds

SMALL = {"accounts": 200, "regions": 4}
INTERVAL_NS = 50 * MILLISECOND


def planned(workload_options=SMALL, **options):
    return plan_run(make_spec("payments", workload_options, **{"seed": 1, "nemesis": "none", "nodes": 3, **options}))


def run(plan):
    history = History.recorded(record_run(plan, None).recorder)
    return judge(history, plan.spec), history


def calls(history, f):
    """Return the invocation and the completion of each operation that had a planned start."""
    return [
        (op, history.op(int(history.pair[op.index])))
        for op in history.ops(INVOKE_CODE)
        if op.f == f and "due" in op.value
    ]


def hang_writes(monkeypatch, keys, *, for_s):
    """Let each commit with one of these keys wait until ``for_s`` after the first one, as a stalled disk does."""
    right, ends = Committer._prewrite, []

    async def prewrite(committer, written, budget):
        loop = committer._connection.loop
        if committer._connection.deadline and not keys.isdisjoint(written):  # the set-up has no deadline
            ends[:] = ends or [loop.now() + for_s * SECOND]
            await loop.sleep_until(min(ends[0], committer._connection.deadline))
            if loop.now() < ends[0]:
                raise UnavailableBeforeCommit
        await right(committer, written, budget)

    monkeypatch.setattr(Committer, "_prewrite", prewrite)


# The load.


@pytest.mark.parametrize("regions", [1, 2, 3, 7, 20])
def test_regions_take_turns_with_changing_partners_and_accounts_rest(regions):
    size = 10
    pairs = [Rounds(size * regions, regions).accounts(number) for number in range(regions * regions * size)]
    turns, uses = defaultdict(list), defaultdict(list)
    for number, pair in enumerate(pairs):
        for account in pair:
            turns[account // size].append(number)
            uses[account].append(number)
    assert len(uses) == size * regions
    assert max(b - a for each in turns.values() for a, b in itertools.pairwise(each)) <= regions // 2 + 1
    assert min(b - a for each in uses.values() for a, b in itertools.pairwise(each)) >= (size - 1) * (regions // 2)
    assert all(one != other for one, other in pairs)
    assert len({(one // size, other // size) for one, other in pairs}) == max(regions // 2 * -(-regions // 2), 1)


def test_a_hung_region_changes_neither_the_reads_nor_the_payments_of_other_regions(monkeypatch):
    plan = planned({"accounts": 300, "regions": 6}, time_limit=4)
    hang_writes(monkeypatch, {plan.workload.stored_key(account, 0) for account in range(50)}, for_s=60)
    results, history = run(plan)
    assert results.valid is True
    payments, reads = calls(history, "transfer"), calls(history, "read")
    assert [op.time for op, _ in payments] == [op.value["due"] for op, _ in payments] == times(4, INTERVAL_NS)
    assert [op.time for op, _ in reads] == [op.value["due"] for op, _ in reads] == times(4, 2 * INTERVAL_NS)
    assert {end.type for _, end in reads} == {OK}
    outcomes = {
        (min(op.value["from"], op.value["to"]) < 50, end.type, (end.time - op.time) // SECOND) for op, end in payments
    }
    assert outcomes == {(True, FAIL, 3), (False, OK, 0)}


def times(seconds, interval_ns):
    return list(range(0, seconds * SECOND, interval_ns))


def test_a_payment_that_finds_no_client_is_dropped_and_a_late_one_keeps_its_planned_start(monkeypatch):
    plan = planned(time_limit=4, concurrency=6)
    hang_writes(monkeypatch, {plan.workload.stored_key(account, 0) for account in range(200)}, for_s=2)
    _, history = run(plan)
    payments = [op for op, _ in calls(history, "transfer")]
    assert [op.value["due"] for op in payments] == [*times(4, INTERVAL_NS)[:4], *times(4, INTERVAL_NS)[36:]]
    assert LATEST_START_NS - INTERVAL_NS < max(op.time - op.value["due"] for op in payments) <= LATEST_START_NS
    assert [op.time for op, _ in calls(history, "read")] == times(4, 2 * INTERVAL_NS)


def test_a_library_without_deadlines_is_cancelled_and_only_a_commit_stays_in_doubt(monkeypatch):
    plan = planned({**SMALL, "deadline": 1}, time_limit=1)
    monkeypatch.delattr(SimStore, "give_up_after")
    right_get, right_run = SimSnapshot.get, Committer.run

    async def get(snapshot, key):
        await asyncio.sleep(5 * (key == plan.workload.stored_key(0, 0)))
        return await right_get(snapshot, key)

    async def commit(committer):
        is_payment = len(committer._mutations) == 4
        await asyncio.sleep(5 * (is_payment and plan.workload.stored_key(1, 0) in committer._mutations))
        return await right_run(committer)

    monkeypatch.setattr(SimSnapshot, "get", get)
    monkeypatch.setattr(Committer, "run", commit)
    ends = [(op, end) for op, end in calls(run(plan)[1], "transfer") if end.type != OK]
    found = [(min(op.value["from"], op.value["to"]), end.type, (end.time - op.time) // SECOND) for op, end in ends]
    assert found == [(0, FAIL, 2), (1, INFO, 2)]


@pytest.mark.long
def test_payments_are_quick_again_as_soon_as_the_regions_of_a_frozen_store_have_leaders(monkeypatch):
    plan = planned({}, nemesis="pause", time_limit=30)
    plan.schedule = Schedule(
        (PlannedFault(1, "pause", 2 * SECOND, 25 * SECOND, {"on": "one", "nodes": ["kv1"]}),), 30 * SECOND
    )
    keys = plan.workload.keys()
    leaderless = []  # when the simulator had a region without another leader than kv1
    monkeypatch.setattr(plan.workload, "observe", lambda op: leaderless.extend([op.time] * is_down(op)))

    def is_down(op):
        leaders = {plan.cluster.faults.region_leader(key) for key in keys}
        return op.time < 27 * SECOND and not leaders.isdisjoint({None, "kv1"})

    results, history = run(plan)
    assert results.valid is True, [each.note for each in results.verdicts]
    payments = calls(history, "transfer")
    assert len(payments) == 600
    slow = [op.time for op, end in payments if end.type != OK or end.time - op.time > SECOND // 2]
    assert 10 * SECOND < max(leaderless) < 25 * SECOND
    assert abs(max(slow) - max(leaderless)) < SECOND
    assert availability(history)["recoveries"][0]["last_ns"] < SECOND


# The audit.


def lost_in_simulator(plan, history):
    """Return the acknowledged transfers that lack a commit in the leaders' data, and how many accounts of each do."""
    cluster = plan.cluster
    data = [peer.machine.data for server in cluster._tikv for peer in server.peers() if peer.raft.is_leader]
    lost = Counter()
    for op in history.ops(OK_CODE):
        for side in ("from", "to") if op.f == "transfer" else ():
            key = plan.workload.stored_key(op.value[side], 0)
            if not any(each.outcome(key, op.ext["start_ts"]) for each in data):
                lost[op.value["id"], op.value["amount"]] += 1
    return lost


@pytest.fixture
def keeps_data(monkeypatch):
    """The simulated servers keep running after the run, so that a test can look at their data."""

    async def stay(_):
        pass

    monkeypatch.setattr("quorumquake.cluster.sim.cluster.SimCluster.stop", stay)


@pytest.mark.usefixtures("keeps_data")
def test_a_planted_loss_that_keeps_the_total_appears_with_its_exact_sum(monkeypatch):
    right, turns = Committer.run, itertools.count()

    async def acknowledge_without_writing(committer):
        if committer._connection.deadline and next(turns) % 9 == 4:
            return await committer._connection.pd.timestamp(committer._connection.budget())
        return await right(committer)

    monkeypatch.setattr(Committer, "run", acknowledge_without_writing)
    monkeypatch.setattr(payment_client, "SCAN_KEYS", 7)
    plan = planned(time_limit=3)
    results, history = run(plan)
    truth = lost_in_simulator(plan, history)
    assert list(truth.values()) == [2] * 7
    audit = audit_of(history)
    assert len(audit.pages) > 3
    assert sum(record[1] for page in audit.pages for record in history.op(page.position).value["read"]) == 200 * BALANCE
    assert audit.lost.tolist() == sorted(number for number, _ in truth)
    verdict = next(each for each in results.verdicts if each.checker == "audit")
    assert verdict.counts == {"lost-transfer": 7}
    assert verdict.details["lost_money"] == sum(amount for _, amount in truth)


@pytest.mark.long
@pytest.mark.usefixtures("keeps_data")
def test_the_audit_names_exactly_the_transfers_that_a_bug_has_lost():
    plan = plan_run(make_spec("payments", {"accounts": 600, "regions": 6}, bug="drop-secondary", seed=1, time_limit=8))
    results, history = run(plan)
    truth = lost_in_simulator(plan, history)
    assert truth
    assert audit_of(history).lost.tolist() == sorted(number for number, _ in truth)
    counts = next(each.counts for each in results.verdicts if each.checker == "audit")
    assert counts.get("lost-transfer", 0) == list(truth.values()).count(2)
    assert counts.get("half-transfer", 0) >= list(truth.values()).count(1)


@pytest.mark.parametrize(
    ("error", "failures", "starts"),
    [(UnavailableBeforeCommit, 3, 1), (TooOld, 1, 2), (UnavailableBeforeCommit, 999, 1)],
)
def test_the_audit_repeats_a_page_at_its_timestamp_or_begins_again_or_is_unknown(monkeypatch, error, failures, starts):
    right, scans = SimSnapshot.scan, itertools.count(-25)

    async def scan(snapshot, *where):
        if 0 <= next(scans) < failures:
            raise error
        return await right(snapshot, *where)

    monkeypatch.setattr(SimSnapshot, "scan", scan)
    monkeypatch.setattr(payment_client, "SCAN_KEYS", 7)
    results, history = run(planned(time_limit=2))
    pages = [op for op in history.ops() if op.is_final and op.type != INVOKE]
    assert len({op.value["ts"] for op in pages}) == starts
    audit = audit_of(history)
    expected = (True, True, 40) if failures < 999 else ("unknown", False, 0)
    assert (results.valid, audit.is_complete, len(audit.found), len(audit.lost)) == (*expected, 0)


def test_slow_scans_make_shorter_pages_and_the_audit_still_ends(monkeypatch):
    right = SimSnapshot.scan

    async def scan(snapshot, *where):
        await asyncio.sleep(2)
        return await right(snapshot, *where)

    monkeypatch.setattr(SimSnapshot, "scan", scan)
    monkeypatch.setattr(payment_client, "SCAN_KEYS", 30)
    assert run(planned(time_limit=2))[0].valid is True


# The options.


def test_the_clients_follow_from_the_rate_and_the_deadline():
    assert (make_spec("payments").concurrency, make_spec("payments").rate) == (120, 0)
    spec = spec_of("payments", {"payments": 50.0, "workload-opt": {"regions": 5}}, {"workload-opt": {"deadline": 1}})
    assert spec.concurrency == 150
    assert not [note for each in features_of(spec).each for note in each.notes()]
    notes = [note for each in features_of(make_spec("payments", rate=9, concurrency=9)).each for note in each.notes()]
    assert [("120 clients" in note, "--rate 9" in note) for note in notes] == [(True, False), (False, True)]


@pytest.mark.parametrize(
    ("workload", "workload_options", "options", "hint"),
    [
        ("bank", {}, {"payments": 5}, "--payments"),
        ("payments", {}, {"payments": 0}, "payments"),
        ("payments", {"accounts": 39}, {}, "40 accounts"),
        ("payments", {"accounts": 10**9}, {}, "accounts"),
        ("payments", {"deadline": 9}, {}, "deadline"),
    ],
)
def test_wrong_options_are_refused(workload, workload_options, options, hint):
    with pytest.raises(UsageError, match=hint):
        plan_run(make_spec(workload, workload_options, **options))


@pytest.mark.parametrize(("accounts", "regions"), [(2000, 20), (29, 7), (4, 1)])
def test_each_half_of_the_accounts_reaches_all_regions_and_avoids_the_other_half(accounts, regions):
    whole = Rounds(accounts, regions)
    for parity in (0, 1):
        half = whole.half(parity)
        pairs = [half.accounts(number) for number in range(2 * accounts)]
        pairs += [(first, half.opposite(first)) for first, _ in pairs]
        assert all(first != second for first, second in pairs)
        assert {account for pair in pairs for account in pair} == set(range(parity, accounts, 2))
