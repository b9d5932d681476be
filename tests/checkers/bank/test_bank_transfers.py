"""Lost and repeated transfers in banks without versions: against brute force, a correct bank, and planted bugs."""

import json
from itertools import combinations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.bank import books, reconciliation
from quorumquake.checkers.kinds import BANK_TOTALS
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.reports.run.file_document import file_text
from tests.checkers.bank.lagging_bank import lagging_bank, moved, request
from tests.checkers.collections import writing
from tests.checkers.collections.writing import Writer, calls, interleaved, only
from tests.support.properties import examples

START = {"a": 100, "b": 100, "c": 100}
MODELS = [(), ("serializable",), ("strict-serializable",)]
PAY = request("a", "b", 5)
PAID = moved(START, PAY)


def judge(ops, *models):
    return writing.judge(BANK_TOTALS, ops, *models)


def reading(*states, world=None):
    world = world or Writer()
    for state in states:
        world.do(1, "read", None, state)
    return world


def stored(tmp_path, ops, *models, **options):
    path = tmp_path / "history.jsonl"
    lines = ({"process": op.process, "type": op.type, "f": op.f, "value": op.value} for op in ops)
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    return judge_file(path, "bank-totals", models, **options)[0]


@st.composite
def small_banks(draw):
    """Each read holds most of the transfers so far, rarely one twice."""
    transfers = []

    def begin(draw, _):
        if draw(st.booleans()):
            return "read", None
        transfers.append(request(*draw(st.permutations("abc"))[:2], draw(st.integers(1, 3))))
        return "transfer", transfers[-1]

    def finish(draw, f, value, _):
        state = START
        for transfer in transfers if f == "read" else ():
            state = moved(state, transfer, draw(st.sampled_from([1, 1, 1, 1, 0, 0, 2])))
        return state if f == "read" else value

    first = Writer().do(99, "read", None, START).ops * draw(st.booleans())
    ops = first + draw(interleaved(begin, finish, most=9, kinds=("ok", "ok", "ok", "info", "fail")))
    return [op.replace(index=at, time=at) for at, op in enumerate(ops)]


def has_a_starting_state(ops, models):
    own = [(begun, done.type if done else "info", done, i, j) for begun, done, i, j in calls(ops)]
    transfers = [(begun.value, outcome, i, j) for begun, outcome, _, i, j in own if begun.f == "transfer"]
    starts = []
    for begun, outcome, done, began, ended in own:
        if begun.f == "read" and outcome == "ok":
            owes = "strict-serializable" in models or (not models and all(j < began for *_, j in transfers))
            state, free = done.value, []
            for transfer, result, i, j in transfers:
                if owes and result == "ok" and j < began:
                    state = moved(state, transfer, -1)
                elif result != "fail" and i < ended:
                    free.append(transfer)
            starts.append(set())
            for chosen in (part for size in range(len(free) + 1) for part in combinations(free, size)):
                start = state
                for transfer in chosen:
                    start = moved(start, transfer, -1)
                starts[-1].add(tuple(start.values()))
    return not starts or bool(set.intersection(*starts))


@pytest.mark.long
@settings(max_examples=examples(400), derandomize=True, deadline=None)
@given(small_banks())
def test_small_histories_agree_with_brute_force(ops):
    for models in MODELS:
        assert (judge(ops, *models).valid is not False) is has_a_starting_state(ops, models)


@pytest.mark.long
@settings(max_examples=examples(40), derandomize=True, deadline=None)
@given(st.integers(0, 10**6), st.integers(20, 80), st.integers(2, 8), st.tuples(*[st.booleans()] * 3))
def test_a_correct_bank_has_no_anomaly(seed, operations, accounts, choices):
    first, final, lags = choices
    ops = lagging_bank(seed, operations, lag=20 * lags, accounts=accounts, first=first, final=final)
    for models in MODELS[:2] if lags else MODELS:
        assert judge(ops, *models).counts == {}


@pytest.mark.parametrize(
    ("limit", "module"), [("_STARTS", reconciliation), ("_STEPS", reconciliation), ("_CELLS", books)]
)
@pytest.mark.long
def test_limits_raise_no_false_alarm(monkeypatch, limit, module):
    monkeypatch.setattr(module, limit, -700 if module is books else 1)
    for seed in range(5):
        ops = lagging_bank(seed, 200, lag=0, timeouts=0.03, first=False)
        assert judge(ops[: -2 * (seed % 2) or None], "strict-serializable").valid is True


@pytest.mark.long
@pytest.mark.parametrize("wrong", [("ok", 0), ("ok", 2), ("fail", 1)], ids=["lost", "repeated", "failed"])
@pytest.mark.parametrize("seed", range(2))
def test_one_wrong_transfer_among_many_is_found(wrong, seed):
    assert judge(lagging_bank(seed, 100, accounts=8, timeouts=0.05, wrong=wrong)).valid is False
    without_ends = lagging_bank(seed, 100, lag=0, timeouts=0, first=False, final=False, wrong=wrong)
    assert judge(without_ends, "strict-serializable").valid is False


@pytest.mark.long
def test_a_large_history_is_decided_by_bounds():
    verdict = judge(lagging_bank(1, 4_000, accounts=10, timeouts=0.01))
    assert verdict.valid is True
    assert "only with bounds" in verdict.note
    assert judge(lagging_bank(1, 4_000, accounts=10, timeouts=0, wrong=("ok", 0))).valid is False


@pytest.mark.parametrize(
    ("outcome", "times", "name", "words"),
    [
        ("ok", 0, "lost-or-repeated-transfer", "transfer of 5 from a to b"),
        ("ok", 2, "impossible-balances", "90 in account a"),
        ("info", 2, "impossible-balances", "95 to 100"),
        ("fail", 1, "impossible-balances", "although it failed"),
    ],
)
def test_the_explanation_names_the_account_and_the_transfer(outcome, times, name, words):
    found = only(
        judge(reading(moved(START, PAY, times), world=reading(START).do(0, "transfer", PAY, kind=outcome)).ops)
    )
    assert (found.name, found.ops[:2]) == (name, [4, 0])
    assert words in found.explanation


@pytest.mark.parametrize(("models", "valid"), list(zip(MODELS, (False, True, False), strict=True)))
def test_a_timeout_does_not_hide_the_loss_of_another_transfer(models, valid):
    world = reading(START).do(0, "transfer", PAY).do(2, "transfer", request("a", "c", 7), kind="info")
    assert judge(reading(START, world=world).ops, *models).valid is valid


def test_a_recording_that_ends_during_a_transfer_has_only_marked_final_reads():
    *ops, last = reading(START, world=reading(START).do(0, "transfer", PAY).begin(2, "transfer", PAY)).ops
    assert judge([*ops, last]).valid is True
    assert judge([*ops, last.replace(ext={"final": True})]).valid is False


@pytest.mark.parametrize(
    ("before", "transfer", "after", "valid"),
    [
        ({"0": 9, "1": 0}, request(0, 1, 5), {"0": 4, "1": 5}, True),
        ({"a": 5}, PAY, {"b": 5}, True),  # empty accounts are left out
        ({"a": 5}, PAY, {"a": 5}, False),
        (START, request("b", "a", -5), PAID, True),
        (START, request("a", "b", 5.0), PAID, True),
        (START, request("a", "b", "5"), START, False),
        (START, request("a", "a", 5), START, True),
        (START, request("a", "b", 0.05), PAID, "unknown"),
        (START, request("A", "B", 5), PAID, "unknown"),
        ([9, 0], PAY, [4, 5], "unknown"),
        ([9, 0], request(1, 2, 5), [4, 5], True),
        ([9, 0, 0], request(1, 2, 5), [4, 5, 0], "unknown"),
        ([9, 9, 0], request(1, 2, 5), [9, 9, 0], False),
        (None, PAY, {}, "unknown"),
        (None, PAY, {"c": 300}, "unknown"),
        (START, PAY, None, "unknown"),
    ],
)
def test_ways_to_write_accounts_and_amounts(before, transfer, after, valid):
    world = reading(*[before] * (before is not None)).do(0, "transfer", transfer)
    assert judge(reading(*[after] * (after is not None), world=world).ops).valid == valid


def test_the_completion_says_how_much_was_moved():
    assert judge(reading(PAID, world=reading(START).do(0, "transfer", request("a", "b", 500), PAY)).ops).valid is True


@pytest.mark.parametrize(
    ("part", "models", "words"),
    [
        (slice(None), (), "no anomaly found (exit"),
        (slice(2, None), (), "no first read"),
        (slice(-2), (), "no final read"),
        (slice(None), ("serializable",), "serializable; lost transfers were not checked;"),
    ],
)
def test_the_headline_says_what_was_not_checked(tmp_path, part, models, words):
    world = reading(PAID, world=reading(START).do(0, "transfer", PAY)).do(0, "transfer", PAY)
    results = stored(tmp_path, reading(moved(PAID, PAY), world=world).ops[part], *models)
    assert results.exit_code == 0
    assert words in " ".join(file_text("file", results).partition("\n\n")[0].split())


@pytest.mark.parametrize(("last", "code"), [(PAID, 0), (START, 3), (moved(START, PAY, 2), 1)])
def test_without_invocations_a_read_may_come_before_its_transfer(tmp_path, last, code):
    world = reading(START).do(2, "transfer", request("a", "a", 1)).do(1, "read", None, PAID).do(0, "transfer", PAY)
    ops = [op for op in reading(last, world=world).ops if op.type == "ok"]
    assert stored(tmp_path, ops).exit_code == code
    assert stored(tmp_path, ops, "strict-serializable").exit_code == (code or 3)


@pytest.mark.parametrize(("last", "code"), [(PAID, 0), (START, 1)])
def test_a_known_wrong_total_does_not_hide_a_lost_transfer(tmp_path, last, code):
    world = reading(START | {"a": 95}, last, world=reading(START).do(0, "transfer", PAY))
    assert stored(tmp_path, world.ops, known=[KnownAnomaly("wrong-total", "", "link", "2999-01-01")]).exit_code == code
