"""What the checkers say that do not judge the database: figures, whether enough was tried, and how all are run."""

import pytest

from quorumquake.checkers.evidence import merge, run_checks
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.run.stats import Stats
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from tests.checkers.collections.writing import Writer

MS = 1_000_000


def check(checker, bank):
    return checker.check(bank.history(), CheckContext())


def evidence(verified):
    return {"id": 1, "targets": ["kv1"], "evidence": {"verified": verified, "measured": {}}}


def test_stats(bank):
    bank.read(0, 1, [])  # 0, 1
    bank.begin(1, 2, [0, 1]).begin(2, 3, [0, 1])  # 2, 3
    bank.end(1, "fail", "write-conflict").end(2, "info", ["undetermined", "x"])  # 4, 5
    bank.nemesis("start-kill", evidence(verified=True)).nemesis("stop-kill", {"id": 1})  # 6 to 9
    bank.read(0, 4, [])  # 10, 11
    bank.nemesis("heal-all").begin(5, 5)  # 12, 13; 14
    details = check(Stats(), bank).details
    assert details["operations"] == {"ok": 2, "fail": 1, "info": 2, "info_share": 0.4}
    assert details["by_f"]["transfer"]["latency_ns"]["fail"]["p50"] == 2 * MS
    assert details["by_f"]["read"]["latency_ns"]["ok"] == dict.fromkeys(("p50", "p95", "p99", "max"), MS)
    assert details["errors"]["fail"] == {"write-conflict": 1}
    assert details["errors"]["info"] == {"undetermined": 1}
    assert details["longest_outage"] == {"begin_ns": MS, "end_ns": 11 * MS}
    (recovery,) = details["recoveries"]
    assert (recovery["kind"], recovery["end_ns"], recovery["first_ns"]) == ("kill", 9 * MS, 2 * MS)


def test_stats_of_a_run_without_clients(bank):
    assert check(Stats(), bank.nemesis("heal-all")).details["operations"]["ok"] == 0


def test_a_run_with_enough_operations_is_valid(bank):
    bank.read(0, 1, []).nemesis("start-kill", evidence(verified=True)).read(0, 2, [], final=True)
    bank.ops[-2].value["final"] = True
    verdict = check(Coverage(1, 1, {"kill": ["kill"]}), bank)
    assert verdict.valid is True
    assert verdict.details == {
        "ok_main": 1,
        "ok_final": 1,
        "info_share": 0.0,
        "faults": {"kill": {"tried": 1, "verified": 1}},
        "modes": {},
    }


@pytest.mark.parametrize(
    ("checker", "words"),
    [
        (Coverage(2, 0), "1 successful operations in the main phase, at least 2 required"),
        (Coverage(1, 1), "0 successful operations in the final phase, at least 1 required"),
        (Coverage(1, 0, {"clock": ["clock-skew", "clock-drift"]}), "no verified fault of clock (1 tried)"),
        (Coverage(1, 0, {"pause": ["pause"]}), "no verified fault of pause (0 tried)"),
    ],
)
def test_a_run_with_too_few_operations_is_unknown(bank, checker, words):
    bank.read(0, 1, []).begin(0, 2).end(0, "fail", "x").nemesis("start-clock-drift", evidence(verified=False))
    verdict = check(checker, bank)
    assert verdict.valid == "unknown"
    assert words in verdict.note


@pytest.mark.parametrize(("operations", "valid"), [(105, "unknown"), (250, True)])
def test_a_long_run_needs_more_successful_operations(bank, operations, valid):
    for number in range(operations):
        bank.read(0, number + 1, [])
    for op in bank.ops:
        op.time = op.time * 120_000 // bank.ops[-1].time * MS
    verdict = check(Coverage(50), bank)
    assert verdict.valid == valid
    assert ("105 successful operations in the main phase, at least 240 required" in verdict.note) == (operations == 105)
    assert check(Coverage(50, limit_ns=52_500 * MS), bank).valid is True


def test_a_second_attempt_that_is_verified_counts(bank):
    bank.nemesis("start-kill", evidence(verified=False)).nemesis("start-kill", evidence(verified=True))
    assert check(Coverage(0, 0, {"kill": ["kill"]}), bank).valid is True


def test_a_fault_that_was_never_injected_changes_nothing(bank):
    bank.nemesis("start-kill", evidence(verified=True)).nemesis("split", evidence(verified=False))
    bank.nemesis("start-kill", evidence(verified=False) | {"id": 2})
    bank.ops[-1].error = "no such node"
    assert check(Coverage(0, 0, {"kill": ["kill"]}), bank).valid is True


@pytest.mark.parametrize(("info", "valid"), [(1, True), (2, "unknown")])
def test_too_many_unknown_outcomes_make_the_run_unknown(bank, info, valid):
    for number in range(1, 6):
        outcome = ("info", ["OSError", f"no {number}"]) if number <= info else ("ok",)
        bank.begin(number, number).end(number, *outcome, read=[])
    verdict = check(Coverage(1), bank)
    assert verdict.valid == valid
    assert ("40% of the operations have an unknown outcome" in verdict.note) == (info == 2)
    assert ("the first error: OSError: no 1" in verdict.note) == (info == 2)


@pytest.mark.parametrize("error", [["KeyError", "'to'"], ["unrecordable", "TypeError", "a set"], "IndexError"])
def test_one_operation_that_the_workload_cannot_carry_out_makes_the_run_unknown(bank, error):
    for number in range(1, 100):
        bank.read(0, number, [])
    bank.begin(1, 100).end(1, "info", error)
    verdict = check(Coverage(1), bank)
    assert verdict.valid == "unknown"
    words = error if isinstance(error, str) else ": ".join(error)
    assert verdict.note.endswith(words)


def test_a_requested_mode_that_never_happened_makes_the_run_unknown(bank):
    """Client libraries fall back without an error, so what was asked for proves nothing."""
    bank.read(0, 1, [])
    bank.ops[-2].ext = {"commit": "one-phase"}
    bank.ops[-1].ext = {"commit": "one-phase", "committed_by": "async", "read_sources": [["kv1", "follower"]]}
    assert check(Coverage(0, modes=("async", "follower")), bank).valid is True
    verdict = check(Coverage(0, modes=("one-phase", "async", "stale")), bank)
    assert verdict.valid == "unknown"
    assert verdict.note.endswith(": one-phase commit, stale reads")


@pytest.mark.parametrize(
    ("final", "note"),
    [
        ("flush:1:ok read:1:fail", "no read succeeded in the final phase"),
        ("write:1:ok read:1:fail write:2:ok", "no read succeeded in the final phase"),
        ("flush:1:ok audit:1:fail audit:1:fail", "the final phase gave up its audit (index 6) after 2 attempts"),
        ("read:1:ok read:2:fail read:2:fail", "the final phase gave up its read (index 6) after 2 attempts"),
        ("read:1:fail read:1:ok read:1:fail", ""),
        ("read:1:ok read:2:fail", ""),  # nothing had to repeat it
        ("collect:1:fail collect:1:fail read:1:ok", ""),  # the phase went on without it
    ],
)
def test_other_successes_do_not_make_up_for_final_reads_that_failed(final, note):
    writer = Writer().do(0, "read")
    for f, key, outcome in (each.split(":") for each in final.split()):
        writer.do(0, f, {"key": key, "final": True}, kind=outcome)
    verdict = Coverage(1, 1).check(History.from_ops(writer.ops, PlainEncoder()), CheckContext())
    assert (verdict.valid, verdict.note) == ("unknown" if note else True, note)


def test_readbacks_do_not_count_as_operations(bank):
    bank.read(0, 1, [])
    for number in range(2, 9):
        bank.readback(number, 77, 5, [])
    verdict = check(Coverage(1, 1), bank)
    assert verdict.details["ok_main"] == 1
    assert verdict.details["ok_final"] == 0
    details = check(Stats(), bank).details
    assert details["operations"]["ok"] == 1
    assert details["by_f"]["readback"]["ok"] == 7
    assert details["longest_outage"] == {"begin_ns": 0, "end_ns": MS}


def test_unverified_faults_are_named(bank):
    bank.nemesis("split", evidence(verified=True)).nemesis("split", {"id": 2, "error": "no leader"})
    verdict = check(Coverage(0, 0, {"schedule": ["split", "leader-transfer"]}), bank)
    assert verdict.valid is True
    assert "1 of 2 of schedule" in verdict.note


def test_a_retried_fault_counts_once(bank):
    bank.nemesis("start-kill", {"id": 1, "error": "down"})
    bank.nemesis("start-kill", {"id": 1, **evidence(verified=True)})
    verdict = check(Coverage(0, 0, {"kill": ["kill"]}), bank)
    assert verdict.details["faults"]["kill"] == {"tried": 1, "verified": 1}
    assert verdict.note == ""


class Crashing:
    name = "crashing"

    def check(self, history, context):
        raise self.error

    def __init__(self, error):
        self.error = error


class Sure:
    name = "sure"

    def __init__(self, valid):
        self.valid = valid

    def check(self, history, context):
        return Verdict(self.name, self.valid)


@pytest.mark.parametrize("error", [ValueError("odd"), MemoryError()])
def test_a_crashing_checker_is_unknown_and_the_others_run(bank, error):
    verdicts = run_checks([Crashing(error), Sure(valid=True)], bank.history, CheckContext())
    assert [verdict.valid for verdict in verdicts] == ["unknown", True]
    assert type(error).__name__ in verdicts[0].note
    assert all(verdict.took_s >= 0 for verdict in verdicts)
    assert merge(verdicts) == "unknown"
    assert merge([*verdicts, Verdict("v", valid=False)]) is False


def test_the_note_on_a_crash_has_the_message_of_the_error():
    (verdict,) = run_checks([Crashing(ValueError("account 7 is odd"))], None, CheckContext())
    assert "account 7 is odd" in verdict.note


def test_an_interruption_is_not_caught(bank):
    with pytest.raises(KeyboardInterrupt):
        run_checks([Crashing(KeyboardInterrupt())], bank.history, CheckContext())


def test_no_checkers_are_unknown():
    assert merge([]) == "unknown"
