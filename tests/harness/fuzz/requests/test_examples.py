"""The programs on the pages of our findings, and the ways in which the clients otherwise avoid these bugs."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.requests.judge import broken_promise
from quorumquake.checkers.shipped.programs import recognise_program
from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.harness.fuzz.calls import lacking_fields, requests_left_out
from quorumquake.harness.fuzz.program_file import read_program
from quorumquake.harness.fuzz.requests.play import answered_by, play
from quorumquake.harness.records.fuzz.steps import Program, Step
from tests.support.request_bugs import FeedSkipsOverlappedRollback, OptimisticPrimaryIsNotProtected
from tests.support.request_programs import outcomes_on, program_of, sent_by

EXAMPLES = Path(__file__).resolve().parents[4] / "examples"


def outcomes_of(name, tmp_path=None, without=""):
    file = EXAMPLES / f"{name}.json"
    if without:
        (tmp_path / file.name).write_text(file.read_text().replace(without, ""))
        file = tmp_path / file.name
    return answered_by(ModelStore().answer, play(read_program(file)))


@pytest.mark.parametrize(
    "name", ["overdue-index", "reverse-scan-check", "shared-lock-panic", "stuck-flashback", "stuck-resolved-ts"]
)
def test_the_clients_take_each_step_of_a_finding(name):
    assert {outcome.status for outcome in outcomes_of(name)} == {"ok"}


DELETE = Step(0, "raw-delete", "b")


@pytest.mark.parametrize(
    ("before", "relation"),
    [
        (None, "matches"),  # the example
        ([Step(0, "raw-delete", "b", "range")], None),
        ([Step(0, "raw-delete", "a")], None),
        ([DELETE, Step(0, "raw-delete", "ac", "range")], None),
        ([DELETE, Step(0, "raw-delete", "c", "range")], "matches"),
        ([DELETE, Step(0, "raw-swap", "b", "outdated")], "matches"),
        ([DELETE, Step(0, "raw-put", "b", "expiring")], None),
    ],
)
def test_the_lifetime_of_a_deleted_key_is_known_only_after_a_delete_mark(before, relation):
    program, store = read_program(EXAMPLES / "deleted-key-ttl.json"), ModelStore()
    if before:
        program = replace(program, steps=(*before, Step(0, "raw-get", "b", "ttl")))

    def answer(ask):
        return {} if ask.call == "RawGetKeyTTL" else store.answer(ask)

    outcomes = answered_by(answer, play(program))
    label = recognise_program(program, outcomes, broken_promise(outcomes), ["8.5.4"])
    assert (label and label.relation) == relation


def test_an_index_is_prewritten_after_its_rollback_only_on_request(tmp_path):
    assert broken_promise(outcomes_of("overdue-index")).rule == "torn-commit"
    assert broken_promise(outcomes_of("overdue-index", tmp_path, without="overdue")) is None


@pytest.mark.parametrize(("without", "meets_lock"), [("", True), ("memory-locks", True), ("unforgiving", False)])
def test_only_an_unforgiving_flashback_meets_a_lock_in_memory(tmp_path, without, meets_lock):
    *_, scan, _prepare, _finish = outcomes_of("stuck-flashback", tmp_path, without)[-2].sent
    assert (scan.call, "locks" in scan.answer) == ("KvScanLock", meets_lock)


@pytest.mark.parametrize("call", ["collect", "flashback"])
@pytest.mark.parametrize(("flag", "most"), [("", 1), ("unforgiving", 2)])
def test_only_an_unforgiving_request_ends_two_holders_of_a_shared_lock(call, flag, most):
    store, ended = ModelStore(), []

    def answer(ask):
        before = store.row("c").locks
        answered = store.answer(ask)
        ended.append(sum(lock not in store.row("c").locks for lock in before))
        return answered

    *holders, _ = read_program(EXAMPLES / "shared-lock-panic.json").steps
    answered_by(answer, play(Program((*holders, Step(0, call, "", f"at-start {flag}", 2)), requests=True)))
    assert max(ended) == most


def test_only_an_unforgiving_wait_wants_the_feed_beyond_a_rollback_without_a_record(tmp_path):
    def wanted(outcomes):
        return next(
            sent.request["resolved"] for outcome in outcomes for sent in outcome.sent if "resolved" in sent.request
        )

    start = 3  # of the transaction that is rolled back
    assert wanted(outcomes_of("stuck-resolved-ts", tmp_path, without="unforgiving")) < start
    assert wanted(outcomes_of("stuck-resolved-ts")) > start


AT_A_COMMIT = "3 subscribe abx; 1 begin one-phase; 1 write b; 1 prewrite; 2 begin"  # 2 starts at the commit of 1
WITH_INDEX = "3 subscribe abx; 0 tick; 2 begin pessimistic; 2 lock a; 2 write a index"


@pytest.mark.parametrize(
    ("steps", "is_excused"),
    [
        (f"{AT_A_COMMIT}; 2 write ab; 2 prewrite; 2 rollback", True),
        (f"{AT_A_COMMIT}; 2 write bc; 2 prewrite; 2 rollback", False),  # the commit lies on its primary key
        (f"{AT_A_COMMIT}; 2 write ac; 2 prewrite; 2 rollback", False),
        (f"{WITH_INDEX}; 2 prewrite; 2 rollback", False),
        (f"{WITH_INDEX}; 2 prewrite a; 2 prewrite x held; 2 rollback; 2 late; 0 collect", True),
        (WITH_INDEX, False),  # a pessimistic lock holds no write
        ("3 subscribe ab; 2 begin; 2 write a lock-only; 2 prewrite", False),
    ],
)
def test_a_wait_excuses_only_a_secondary_key_that_has_a_record_at_its_start(steps, is_excused):
    program = program_of(f"{steps}; 0 wait")
    sent = sent_by(program)
    start = max(exchange.request["start_version"] for exchange in sent if "mutations" in exchange.request)
    assert (
        next(exchange.request["resolved"] for exchange in sent if "resolved" in exchange.request) < start
    ) == is_excused
    assert broken_promise(outcomes_on(ModelStore, program)) is None


@pytest.mark.parametrize(
    ("store", "mode", "version", "relation"),
    [
        (OptimisticPrimaryIsNotProtected, "", "7.5.1", "matches"),
        (OptimisticPrimaryIsNotProtected, "", "8.5.4", None),
        (FeedSkipsOverlappedRollback, "pessimistic; 2 lock b", "7.5.1", None),
    ],
)
def test_a_missing_rollback_is_known_only_for_an_optimistic_primary_of_an_old_release(store, mode, version, relation):
    program = program_of(f"{AT_A_COMMIT} {mode}; 2 write b; 2 prewrite; 2 rollback")
    outcomes = outcomes_on(store, program)
    label = recognise_program(program, outcomes, broken := broken_promise(outcomes), [version])
    assert broken
    assert (label and label.relation) == relation
    assert ("wait" in requests_left_out([version], (), replicas=1, has_ttl=False)) == (version == "7.5.1")


@pytest.mark.parametrize(
    ("versions", "is_ignored"),
    [(["9.0.0-beta.2", "8.5.4"], True), (["9.0.0-beta.2", "9.0.0-beta.2"], False), (["9.1.0", "9.0.0"], False)],
)
def test_a_field_is_ignored_only_if_one_build_may_lack_it(versions, is_ignored):
    assert ("gc_fence" in lacking_fields(versions)) == is_ignored


@pytest.mark.parametrize(("other", "has_feed"), [("8.5.3", False), ("8.1.2", True)])
def test_no_build_gets_the_feed_if_one_has_a_known_panic_there(other, has_feed):
    assert ("subscribe" not in requests_left_out(["8.5.4", other], (), replicas=1, has_ttl=False)) == has_feed


def test_a_program_that_powershell_has_saved_is_the_same(tmp_path):
    example = EXAMPLES / "deleted-key-ttl.json"
    (tmp_path / "program.json").write_text(example.read_text(), "utf-16", newline="\r\n")
    assert read_program(tmp_path / "program.json") == read_program(example)
