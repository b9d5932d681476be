"""Who is blamed if a library tears transactions of the simulated cluster, and its operations note that."""

import dataclasses
from unittest import mock

import msgspec
import pytest

from quorumquake.checkers.library.blame import CLIENT_DAMAGE, Causes, shift_blame
from quorumquake.checkers.library.mistakes import mistakes_in
from quorumquake.checkers.library.review import Review
from quorumquake.cluster.api.errors import Undetermined
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interpreter import GuardedClient
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.op import CLIENT_MISTAKES, NEMESIS
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.library import NOTED_MISTAKES, Mistake
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of, judge
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.verdicts import headline
from tests.harness.epochs.runs import Run
from tests.reports import made
from tests.workloads import saboteurs
from tests.workloads.test_saboteurs import OPTIONS, SHORT, SIMULATED

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("nonsense")]

LIBRARY = LibraryFacts("some-client", "1.0", can=("optimistic", "two-phase"), has_relay=True)
STUCK = Mistake("unresolved-lock", "async", "the library failed at a lock")
DROPPED = {"rule": "write", "key": "a", "asked": ["1"], "guard": "", "sent_as": "", "sent": None, "is_committed": True}
CRASH = Mistake("driver-failure", "crashed", "the driver ended", lines=("panicked at <commit.rs>",))


class Tears(saboteurs.Saboteur):
    """Drops a write of some transactions, and notes it. Every other one also loses its acknowledgement."""

    def __init__(self, most=4):
        super().__init__()
        self.most = most

    async def commit(self, txn, keys):
        if self.strikes >= self.most or NOTED_MISTAKES.get(None) is None or not self.takes_turn():
            return await txn.commit()
        NOTED_MISTAKES.get().append(Mistake("wrong-write", "dropped-write", "a key is missing", "torn", txn.start_ts))
        commit_ts = await self.commit_without(txn, [keys[self.turns // 6 % len(keys)]])
        if self.strikes % 2 == 0:
            raise Undetermined
        return commit_ts


def noting(always=(), *, lazily=False):
    """Let operations note their mistakes and ``always``; ``lazily``: only the operations of the second epoch."""
    invoke = GuardedClient.invoke
    waiting = []

    async def with_notes(client, op):
        if op.process == NEMESIS or op.is_between_epochs:
            NOTED_MISTAKES.set(None)
            return await invoke(client, op)
        NOTED_MISTAKES.set(noted := waiting if lazily else list(always))
        done = await invoke(client, op)
        if not noted or (lazily and op.epoch != 1):
            return done
        return done.replace(ext={**(done.ext or {}), CLIENT_MISTAKES: msgspec.to_builtins(noted)})

    return mock.patch.object(GuardedClient, "invoke", with_notes)


def record(workload, saboteur, always=(), **options):
    """Return the spec and the history of a run."""
    plan = plan_run(make_spec(workload, **SHORT | OPTIONS.get(workload, {}) | options))
    connect = plan.cluster.store
    plan.cluster.store = lambda name: saboteurs.SabotagedStore(connect(name), saboteur)
    with noting(always):
        live = record_run(plan, None, saboteur)
    history = History.recorded(live.recorder)
    history.attachments = live.attachments
    return plan.spec, history


def judged(spec, history, library=LIBRARY, client_anomalies="unknown", **named):
    return judge(history, dataclasses.replace(spec, library=library, client_anomalies=client_anomalies), **named)


def text_of(results, history):
    return " ".join(made.details(results, overview(history)).split())


@pytest.fixture(scope="module")
def torn():
    return record("bank", Tears(), change_feed=True)


@pytest.fixture(scope="module")
def clumsy():
    return record("register", saboteurs.Saboteur(), [STUCK, CRASH])


def test_torn_transactions_never_blame_tikv_not_even_in_intermediate_results(torn):
    assert judged(*torn, library=None).valid is False
    early = []
    results = judged(*torn, report=early.append)
    assert {each.valid for each in (*early, results)} == {"unknown"}
    assert results.counts().keys() == {CLIENT_DAMAGE, "wrong-write"}
    assert False not in results.models.values()
    assert headline(results).startswith("Client anomaly")


def test_damage_can_fail_the_client_but_never_passes_tikv(torn):
    results = judged(*torn, client_anomalies="fail")
    assert results.exit_code == 1
    assert headline(results).endswith("the client is to blame")
    assert judged(*torn, client_anomalies="ignore").valid == "unknown"


@pytest.mark.parametrize("workload", sorted(set(SIMULATED) - {"bank", "http", "placement", "tso"}))
def test_no_workload_blames_tikv_for_torn_transactions(workload):
    results = judged(*record(workload, Tears(most=8)))
    assert results.valid == "unknown"
    assert "wrong-write" in results.counts()


class TearsOnStaleStore(Tears, saboteurs.AnswersFromThePast):
    """The library tears transactions, and the store has a bug too."""


@pytest.mark.parametrize("workload", ["bank", "append"])
def test_mistakes_do_not_hide_a_bug_of_tikv(workload):
    results = judged(*record(workload, TearsOnStaleStore(most=10**6), [STUCK, CRASH]))
    assert headline(results).endswith("TiKV is to blame")
    assert {"stale-read", "wrong-write"} <= results.counts().keys()


@pytest.fixture(scope="module")
def stale():
    return record("bank", saboteurs.AnswersFromThePast())


@pytest.mark.parametrize(("is_early", "valid"), [(True, "unknown"), (False, False)])
def test_a_corrupt_write_explains_only_later_anomalies(stale, is_early, valid):
    spec, history = stale
    ops = list(history.ops())
    writer = [op for op in ops if op.f == "transfer" and op.type != "invoke"][0 if is_early else -1]
    writer.ext[CLIENT_MISTAKES] = [Mistake("wrong-write", "changed-write", "text", "corrupt", writer.ext["start_ts"])]
    assert judged(spec, History.from_ops(ops, check_of(spec).workload.encoder())).valid == valid


@pytest.mark.parametrize("has_relay", [False, True])
def test_the_origin_is_undecided_if_no_tap_saw_the_requests(has_relay):
    spec, history = record("register", saboteurs.DropsWrites(), [Mistake("unwatched", "result", "")] * has_relay)
    results = judged(spec, history, msgspec.structs.replace(LIBRARY, has_relay=has_relay))
    assert headline(results).endswith("origin undecided")
    assert ("reads were not checked" in text_of(results, history)) != has_relay


def test_the_origin_is_undecided_if_a_killed_client_has_torn_its_transaction():
    spec, history = record("bank", Tears(most=1))
    ops = list(history.ops())
    at = next(op.index for op in ops if CLIENT_MISTAKES in (op.ext or {}))
    killed = ops[at].replace(type="info", error="client-killed", ext=None)
    later = [op.replace(process=999) if op.process == killed.process else op for op in ops[at + 1 :]]
    results = judged(spec, History.from_ops([*ops[:at], killed, *later], check_of(spec).workload.encoder()))
    assert headline(results).endswith("origin undecided")


def test_mistakes_are_grouped_and_show_the_last_lines(clumsy):
    results = judged(*clumsy)
    assert (results.valid, results.counts()) == ("unknown", {"unresolved-lock": 1, "driver-failure": 1})
    assert CRASH.lines[0] in text_of(results, clumsy[1])


@pytest.mark.usefixtures("true_sentences")
def test_mistakes_can_be_ignored_or_known(clumsy):
    assert judged(*clumsy, client_anomalies="ignore").valid is True
    known = [KnownAnomaly(each.name, each.kind, "link", "2999-01-01") for each in (STUCK, CRASH)]
    assert judged(*clumsy, client_anomalies="fail", known=known).valid is True
    assert judged(*clumsy, client_anomalies="fail", known=known[:1]).valid is False


def test_a_failure_of_the_tap_blames_nobody():
    run = record("register", saboteurs.Saboteur(), [Mistake("relay-failure", "ended", "killed")])
    results = judged(*run, client_anomalies="fail")
    assert (results.valid, results.counts()) == ("unknown", {})


def with_facts(run, facts):
    """Return a run, each of whose mistakes has these facts."""
    spec, history = run
    ops = list(history.ops())
    for at, op in enumerate(ops):
        if noted := (op.ext or {}).get(CLIENT_MISTAKES):
            ops[at] = op.replace(ext=op.ext | {CLIENT_MISTAKES: [each | {"facts": facts} for each in noted]})
    changed = History.from_ops(ops, check_of(spec).workload.encoder())
    changed.attachments = history.attachments
    return spec, changed


def test_an_accusation_that_its_facts_support_has_the_verdict_of_one_without_facts(torn):
    old, new = judged(*torn), judged(*with_facts(torn, DROPPED))
    assert (new.valid, new.counts(), headline(new)) == (old.valid, old.counts(), headline(old))
    assert [each.checker for each in new.verdicts] == [each.checker for each in old.verdicts]


def test_the_blame_goes_to_tikv_if_the_facts_show_that_the_library_has_sent_the_write(torn):
    results = judged(*with_facts(torn, DROPPED | {"sent_as": "put", "sent": "1"}))
    assert headline(results).endswith("TiKV is to blame")
    assert results.counts().keys().isdisjoint({CLIENT_DAMAGE, "wrong-write"})
    assert "withdrew 4 accusations" in text_of(results, torn[1])


def test_malformed_facts_neither_blame_tikv_nor_pass(torn, clumsy):
    assert judged(*with_facts(torn, {"rule": "write"})).counts() == judged(*torn).counts()
    results = judged(*with_facts(clumsy, {"rule": "write"}), client_anomalies="ignore")
    assert results.valid == "unknown"
    assert "cannot be read" in text_of(results, clumsy[1])


def test_a_result_that_was_rejected_by_mistake_is_named_and_makes_no_slow_recovery_of_tikv():
    right = {"rule": "misread", "breaches": [{"rule": "isolation", "level": "SI"}]}
    run = record("register", saboteurs.Saboteur(), [Mistake("wrong-result", "snapshot", "text", facts=right)])
    results = judged(*run, client_anomalies="fail")
    assert results.valid is True
    assert any("rejected" in each for each in results.assumptions())

    slow = Verdict("recovery", valid=False, anomalies=[Anomaly("slow-recovery", [], "no operation succeeded")])
    for spoiled, valid in (([], False), (Review(mistakes_in(run[1])).spoiled, "unknown")):
        causes = Causes(run[1], [], [], is_whole=False, spoiled=spoiled)
        assert [each.valid for each in shift_blame([slow], causes, mock.Mock())] == [valid]


def test_a_malformed_note_is_refused():
    with pytest.raises(UsageError, match=CLIENT_MISTAKES):
        judged(*record("register", saboteurs.Saboteur(), [7], time_limit=1))


def test_a_note_in_the_next_epoch_explains_the_damage_in_an_epoch_and_in_the_feed(tmp_path):
    tears = Tears(most=1)
    tears.is_active = True
    with noting(lazily=True):
        run = Run(tmp_path, "bank", tears, change_feed=True)
    assert run.results.valid is False
    results, _ = check_run(check_of(dataclasses.replace(read_spec(run.folder), library=LIBRARY)), run.folder)
    assert results.valid == "unknown"
    assert {each.epoch for each in results.anomalies() if each.name == CLIENT_DAMAGE} == {0, msgspec.UNSET}
