"""The checker of the audit, on a recorded history of ``payments`` with one change each."""

import copy

import pytest

from quorumquake.checkers.bank.balance import RecordedBalance, TotalBalance
from quorumquake.checkers.bank.columns import BankEncoder
from quorumquake.checkers.payments.audit import audit_of
from quorumquake.checkers.payments.checker import AuditChecker
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.workloads.payments import BALANCE

ACCOUNTS = 80


@pytest.fixture(scope="module")
def recorded():
    spec = make_spec("payments", {"accounts": ACCOUNTS, "regions": 4}, seed=1, nemesis="none", time_limit=1, nodes=3)
    return list(simulate_run(plan_run(spec)).ops())


class Case:
    """A history to change: its last transfer, whose accounts no other one has used, and the only page of its audit."""

    def __init__(self, ops):
        self.ops = copy.deepcopy(ops)
        self.transfer = [op for op in self.ops if op.f == "transfer"][-1]
        self.page = self.ops[-1].value

    def undo(self, *sides):
        for account in (self.transfer.value[side] for side in sides):
            self.page["evidence"] = [each for each in self.page["evidence"] if each[0] != account]
            self.page["read"][account] = [account, BALANCE, 0, 0, -1]

    def history(self):
        return History.from_ops(self.ops, BankEncoder())

    def verdict(self, client="client-go"):
        return AuditChecker(ACCOUNTS, BALANCE).check(self.history(), CheckContext(client=client))


@pytest.fixture
def case(recorded):
    return Case(recorded)


@pytest.mark.parametrize(
    ("outcome", "undone", "names", "is_lost"),
    [
        (OK, (), [], False),
        (OK, ("from", "to"), ["lost-transfer"], True),
        (OK, ("to",), ["half-transfer"], True),
        (INFO, (), [], False),
        (INFO, ("from", "to"), [], False),
        (INFO, ("from",), ["half-transfer"], False),
        (FAIL, (), ["refused-but-executed"], False),
        (FAIL, ("from", "to"), [], False),
    ],
)
def test_a_transfer_is_judged_by_its_outcome_and_its_evidence(case, outcome, undone, names, is_lost):
    case.transfer.type = outcome
    case.ops[-1].process = case.ops[-2].process = 999  # a process does not go on after an unknown outcome
    case.undo(*undone)
    value, verdict, audit = case.transfer.value, case.verdict(), audit_of(case.history())
    assert (verdict.valid, list(verdict.counts)) == (not names, names)
    assert audit.lost.tolist() == [value["id"]] * is_lost
    assert (value["id"] in audit.found) == (len(undone) < 2)
    assert verdict.details["lost_money"] == value["amount"] * is_lost
    for anomaly in verdict.anomalies:
        assert anomaly.about.keys == (value["from"], value["to"])
        assert anomaly.about.transactions == (case.transfer.ext["start_ts"],)


@pytest.mark.parametrize("entry", [[79, 10**6, 5], [79, 1, 5], [ACCOUNTS, 1, 5]])
def test_evidence_that_no_transfer_wrote_is_reported(case, entry):
    case.page["evidence"].append(entry)
    case.page["strange"] = ["00000001/x"]
    verdict = case.verdict()
    assert verdict.counts["unexpected-evidence"] == 2
    assert [each.about.keys or each.about.stored_keys for each in verdict.anomalies[:2]] == [
        (entry[0],),
        ("00000001/x",),
    ]


def test_evidence_with_another_amount_does_not_count(case):
    next(each for each in case.page["evidence"] if each[1] == case.transfer.value["id"])[2] *= 2
    assert case.verdict().counts == {"half-transfer": 1, "unexpected-evidence": 1, "wrong-balance": 1}


def test_balances_that_keep_the_total_must_still_fit_the_evidence(case):
    case.page["read"][3][1] += 7
    case.page["read"][70][1] -= 7
    assert [(each.name, each.about.keys) for each in case.verdict().anomalies] == [
        ("wrong-balance", (3,)),
        ("wrong-balance", (70,)),
    ]


@pytest.mark.parametrize(("client", "names"), [("tikv-client", []), ("client-go", ["half-transfer"])])
def test_a_write_that_tikv_client_has_dropped_is_lost_but_no_anomaly_of_the_audit(case, client, names):
    case.undo("to")
    value = case.transfer.value
    accounts = sorted((value["from"], value["to"]))
    asked = {"id": 999, "of": value["id"], "ts": value["commit_ts"], "accounts": accounts}
    found = {**asked, "read": [case.page["read"][account] for account in accounts]}
    time = case.ops[-1].time
    case.ops += [Op(0, time, 0, INVOKE, "readback", asked), Op(0, time, 0, OK, "readback", found)]
    verdict = case.verdict(client)
    assert (list(verdict.counts), verdict.details["lost"]) == (names, 1)


@pytest.mark.parametrize(
    ("second", "is_complete"), [({}, True), ({"ts": 1}, False), ({"start": "6"}, False), ({"next": "9"}, False)]
)
def test_pages_count_only_if_they_cover_all_keys_at_one_timestamp(case, second, is_complete):
    rest = {**case.page, "id": 999, "start": "5", **second}
    case.page |= {"next": "5", "accounts": [], "read": [], "evidence": []}
    case.ops += [case.ops[-1].replace(type=kind, value=rest) for kind in (INVOKE, OK)]
    assert case.verdict().valid == (is_complete or "unknown")


def test_an_audit_that_began_before_the_last_transfer_ended_does_not_miss_it(case):
    case.undo("from", "to")
    case.ops[-1].process = case.ops[-2].process = 999
    case.ops.remove(case.transfer)
    case.ops.append(case.transfer.replace(time=case.ops[-1].time))
    assert (case.verdict().valid, len(audit_of(case.history()).lost)) == ("unknown", 0)


def test_a_malformed_page_is_refused(case):
    case.page["evidence"][0] = [1, 2]
    with pytest.raises(UsageError, match="audit"):
        case.verdict()


def test_a_read_of_some_accounts_must_return_these_and_no_total(case):
    checker = TotalBalance(ACCOUNTS, ACCOUNTS * BALANCE)
    assert RecordedBalance().check(case.history(), CheckContext()).valid is True
    read = next(op.value for op in case.ops if op.f == "read" and op.type == OK)
    account = read["read"].pop()[0]
    found = checker.check(case.history(), CheckContext()).anomalies
    assert [(each.name, each.about.keys) for each in found] == [("missing-account", (account,))]
