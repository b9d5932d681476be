"""Merged verdicts: False before unknown before True."""

from itertools import permutations, product

import pytest

from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.verdict import Anomaly, Verdict, code_of, worst
from quorumquake.harness.records.results import Results


@pytest.mark.parametrize(
    "several", [several for size in (1, 2) for several in product((True, False, "unknown"), repeat=size)]
)
def test_the_worst_of_several_counts(several):
    expected = False if False in several else "unknown" if "unknown" in several else True
    assert worst(several) is expected or worst(several) == expected == "unknown"
    assert worst(iter(several)) == expected


def test_anomalies_that_something_else_may_explain_come_last():
    found = {name: [Anomaly(name, [], name)] for name in ("excused", "allowed", "certain")}
    valid = {"excused": "unknown", "allowed": True, "certain": False}
    results = Results(verdicts=[Verdict(name, valid[name], anomalies) for name, anomalies in found.items()])
    assert [anomaly.name for anomaly in results.anomalies()] == ["certain", "excused", "allowed"]


def test_no_verdicts_are_unknown():
    assert worst([]) == "unknown"
    assert worst_code([]) == ExitCode.UNKNOWN


def test_the_exit_code_of_a_verdict():
    assert (code_of(True), code_of(False), code_of("unknown")) == (0, 1, 3)


def test_exit_codes_have_the_documented_precedence():
    order = (1, 5, 4, 2, 3, 0)
    for first, second in permutations(order, 2):
        expected = first if order.index(first) < order.index(second) else second
        assert worst_code([ExitCode(first), ExitCode(second)]) == expected
    assert worst_code(ExitCode) == ExitCode.ANOMALY
    assert worst_code([ExitCode.INTERRUPTED, ExitCode.VALID]) == 130
