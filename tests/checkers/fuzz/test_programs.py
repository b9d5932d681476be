"""The model of fuzz, on programs with known verdicts."""

import gzip
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import judge
from quorumquake.harness.records.fuzz.steps import CLOSING, READS, Program, StepOutcome, Trace
from tests.support.programs import step_of


def trace_of(text, pessimistic=()):
    """Read ``STEP: OUTCOME; ...``. Transaction N begins at the timestamp of its first step, ten times its number.

    An outcome has a status, values such as ``a=3``, ``@TS`` for another timestamp, ``~N`` if it returns after step N,
    and the names of flags. A program whose last step is not the closing read gets one that fails.
    """
    steps, outcomes, starts = [], [], {}
    for number, line in enumerate(text.split(";"), start=1):
        call, _, said = line.partition(":")
        step, words = step_of(call), said.split()
        start = starts.setdefault(step.txn, 10 * number) if step.txn else 0
        is_locking = "lock" in step.call or (step.txn in pessimistic and step.call in ("put", "insert", "delete"))
        at_start = step.call in READS or (is_locking and step.txn not in pessimistic)
        ts = 0 if step.mode == "highest" else start if start and at_start else 10 * number
        outcomes.append(
            StepOutcome(
                next((word for word in words if word in ("fail", "info")), "ok"),
                began=10 * number,
                ended=next((10 * int(word[1:]) + 5 for word in words if word[0] == "~"), 10 * number + 1),
                start_ts=start,
                ts=next((int(word[1:]) for word in words if word[0] == "@"), 0 if "info" in words else ts),
                values=tuple(tuple(word.split("=")) for word in words if "=" in word),
                locked=step.keys if is_locking else "",
                committed="committed" in words,
                unasked=step.keys if "unasked" in words else "",
            )
        )
        steps.append(step)
    if steps[-1] == CLOSING:
        steps.pop()
    else:
        outcomes.append(StepOutcome("fail", 999, 999))
    return Trace(Program(tuple(steps), pessimistic), tuple(outcomes))


OPTIMISTIC = [
    ("1 put a; 1 commit; 0 get a: a=1", None),
    ("1 put a; 1 commit; 0 get a: a=0", "wrong-snapshot"),
    ("1 put a; 0 get a: a=1; 1 commit", "uncommitted-read"),
    ("1 put a; 1 rollback; 0 get a read-committed: a=1", "uncommitted-read"),
    ("1 put a; 1 put a; 1 commit; 0 get a: a=1", "uncommitted-read"),
    ("2 get c: c=0; 1 put a; 1 commit; 2 get a: a=2", "wrong-snapshot"),
    ("1 put a; 1 commit: ~3; 0 get a: a=0", "wrong-snapshot"),  # committed below a timestamp that was read
    ("1 put a; 1 commit: ~3 @31; 0 get a: a=0", None),
    ("1 put a; 1 commit: @31; 0 get a: a=0", "stale-snapshot"),
    ("1 put a; 1 commit: @30; 0 get a: a=1", None),  # async commit can take the next timestamp
    ("1 put a; 1 commit; 0 get a stale: a=0 @5", None),
    # Statements that are rolled back, and keys with a history.
    ("1 put a; 1 delete a undone; 1 get a: a=1; 1 commit; 0 get a: a=1", None),
    ("1 insert a undone; 1 commit; 0 get a: a=0", None),
    ("1 put a undone; 1 commit; 0 get a: a=1", "uncommitted-read"),
    ("0 old-versions b; 0 get b: b=old", "wrong-snapshot"),
    ("0 old-versions b; 0 get b read-committed: b=old", None),
    # Own writes, and scans.
    ("1 delete a; 1 put b; 1 scan abc: b=2 c=0", None),
    ("1 delete a; 1 get a: a=0", "internal"),
    ("0 reverse-scan abc: c=0 a=0", None),
    ("0 reverse-scan abc: a=0 c=0", "wrong-scan"),
    ("0 scan ab: a=0 c=0", "wrong-scan"),
    ("0 scan abc: a=0 a=0 c=0", "wrong-scan"),
    ("0 scan abc: a=0", "wrong-snapshot"),
    ("0 scan abc: fail a=0", None),
    # Calls that promise less.
    ("1 put a; 1 commit; 0 get a highest: a=0", "outdated-answer"),
    ("1 put a; 1 commit: ~3; 0 get a highest: a=0", None),
    ("1 put a; 1 put c; 1 commit; 0 batch-get ac highest: a=1 c=0", None),
    ("1 put a; 1 commit; 0 get a read-committed: a=0", None),
    ("0 get a read-committed: a=", None),  # it may miss the commit of the initial values, too
    # Conflicts.
    ("1 put a; 2 put a; 1 commit; 2 commit", "missed-conflict"),
    ("1 put a; 2 put a; 1 commit; 2 commit: fail", None),
    ("1 get a: a=0; 2 get c: c=0; 1 put c; 2 put a; 1 commit; 2 commit", None),  # write skew
    ("1 lock a; 2 put a; 2 commit; 1 commit", "missed-conflict"),
    ("1 insert a; 1 commit", "duplicate-insert"),
    ("1 delete a; 1 insert a; 1 commit", None),
    ("1 insert a; 1 delete a; 1 commit", "duplicate-insert"),
    ("1 insert b; 1 delete b; 2 put b; 2 commit; 1 commit; 0 get b: b=3", None),  # it only checked the key
    # Errors.
    ("1 put a; 1 commit: fail; 0 get a: a=0", None),
    ("1 put a; 1 commit: fail; 0 get a: a=1", "false-failure"),
    ("1 delete a; 1 commit: fail committed; 0 get a: a=", "false-failure"),
    ("1 delete a; 1 put b; 1 commit: fail; 0 batch-get ab: a= b=2", "false-failure"),
    ("1 delete a; 1 commit: fail; 0 get a: a=", "wrong-snapshot"),  # nothing points at that commit
    ("1 put a; 1 put c; 1 commit: fail; 0 batch-get abcd: a=1 b= c=0 d=", "uncommitted-read"),
    ("1 put a; 1 commit: fail; 0 get a: a=1; 0 get c highest: c=", "outdated-answer"),  # two bugs
    ("1 put a; 1 commit: info; 0 get a: a=0; 0 get a: a=1", None),
    ("1 put a; 1 commit: info; 0 get a: a=1; 0 get a: a=0", "uncommitted-read"),
    ("1 put a; 1 put c; 1 commit: info; 0 batch-get abcd: a=1 b= c=0 d=", "uncommitted-read"),
    ("1 put a; 2 put c; 3 put d; 1 commit: info; 2 commit: info; 3 commit: info; 0 scan abcd: a=1 c=2 d=3", None),
    ("1 put a; 2 put a; 1 commit: info; 2 commit: info; 0 get a: a=1; 0 get a: a=2", "uncommitted-read"),
]
PESSIMISTIC = [
    ("1 get c: c=0; 2 put a; 2 commit; 1 lock a values: a=2; 1 put a; 1 commit", None),
    ("1 get c: c=0; 2 put a; 2 commit; 1 lock a values: a=0", "outdated-answer"),
    ("1 put d; 1 shared-lock a values: a=", "outdated-answer"),
    ("3 delete a; 3 commit: fail; 1 put d; 1 shared-lock a values: a=", "outdated-answer"),
    ("1 lock a; 2 put a; 2 commit; 1 commit", "missed-conflict"),
    ("1 lock a; 2 put a; 2 commit; 1 commit: fail", None),  # the lock was lost
    ("1 put b; 2 put d; 1 shared-lock a; 2 shared-lock a; 1 commit; 2 commit", None),
    ("1 get a: a=0; 2 delete a; 2 commit; 1 insert a; 1 commit", None),
    ("1 get b: b=; 2 put b; 2 commit; 1 insert b; 1 commit", "duplicate-insert"),
]


@pytest.mark.parametrize(
    ("text", "rule", "pessimistic"), [*((*row, ()) for row in OPTIMISTIC), *((*row, (1, 2)) for row in PESSIMISTIC)]
)
def test_verdicts(text, rule, pessimistic):
    found = judge(trace_of(text, pessimistic))
    assert (found and found.rule) == rule, found


@pytest.mark.parametrize(
    ("text", "by_library"),
    [
        ("1 put a; 1 commit: fail committed; 0 get a: a=1", True),
        ("1 put a; 1 commit: fail; 0 get a: a=1", False),
        ("1 put a; 1 commit: fail committed; 0 get a: a=1; 0 get a: a=0", True),  # its rollback came after the read
        ("1 put a; 1 commit: fail; 0 get a: a=1; 0 get a: a=0", False),
        ("0 open-reverse-scan cd: unasked", True),
        ("1 delete c; 1 commit: fail; 0 open-reverse-scan cd: unasked", True),
        ("0 open-reverse-scan cd", False),
    ],
)
def test_the_library_is_blamed_only_if_its_requests_show_it(text, by_library):
    assert judge(trace_of(text)).by_library == by_library


def recorded():
    """Programs that a real TiKV has carried out, none of which has a finding."""
    content = gzip.decompress((Path(__file__).parent / "programs_on_tikv.jsonl.gz").read_bytes())
    return msgspec.json.Decoder(Trace).decode_lines(content)


def test_programs_on_a_real_tikv_are_valid():
    traces = recorded()
    assert len(traces) >= 100
    assert [judge(trace) for trace in traces] == [None] * len(traces)


def test_a_lost_write_in_the_closing_read_of_these_programs_is_found():
    changed = 0
    for trace in recorded():
        *before, closing = trace.outcomes
        if all(outcome.status != "info" for outcome in before) and closing.values[0] != ("a", "0"):
            changed += 1
            spoiled = replace(closing, values=(("a", "0"), *closing.values[1:]))
            assert judge(Trace(trace.program, (*before, spoiled))).rule == "wrong-snapshot"
    assert changed >= 10
