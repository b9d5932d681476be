"""A headline says what happened in this run and where, and never only defines the kind of its anomaly."""

import pytest

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.incidents.diagnosis import with_incidents
from quorumquake.checkers.incidents.gist import after_gist, gist
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.words.verdicts import headline

WHERE = "egion 76 on kv4 went wrong"


def invalid(name, incidents=()):
    anomaly = Anomaly(name, [], f"{name}: r{WHERE}. More follows.")
    return Results(valid=False, verdicts=[Verdict("a", False, [anomaly], {name: 1})], incidents=list(incidents))


def test_the_headline_and_the_incident_of_each_anomaly_quote_its_explanation():
    history = History.from_ops([Op(0, 0, 0, "invoke", "read")], PlainEncoder())
    for name in (*ANOMALIES, "of-a-user"):
        results = with_incidents(invalid(name), history, "")
        assert WHERE in results.incidents[0].sentence, name
        assert WHERE in headline(results), name
        assert "More follows" not in headline(results), name


@pytest.mark.parametrize(
    ("explanation", "wanted", "rest"),
    [
        ("kv4 stood still from 9.1 s on; the bound is 6 s. It led.", "kv4 stood still from 9.1 s on", "The bound is"),
        ("kv2 crashed at 6.2 s (exit code 1): [2027/01/02] [FATAL]", "kv2 crashed at 6.2 s", "Kv2 crashed"),
        ("it paid (index 4; no answer) twice. So.", "it paid (index 4; no answer) twice (at 3.0 s)", "So."),
        ("among 2: T1 (index 0, a read); T2 (index 3, a write). T1 read.", "among 2: T1, T2 (at 3.0 s)", "Among 2"),
    ],
)
def test_the_gist_is_the_first_clause_with_a_time(explanation, wanted, rest):
    anomaly = Anomaly("a", [], f"a: {explanation}", start_ns=3 * SECOND, end_ns=3 * SECOND)
    assert gist(anomaly) == wanted
    assert after_gist(anomaly).startswith(rest)


@pytest.mark.parametrize("explanation", ["", ".", "x" * 10_000, "a b " * 10_000, "\x1b[2J\rValid"])
def test_any_explanation_gives_one_short_line(explanation):
    text = gist(Anomaly("a", [], explanation))
    assert 0 < len(text) <= 600
    assert text.isprintable()


def test_a_long_clause_stays_whole():
    clause = f"the reads of {', '.join(f'account {number}' for number in range(20))} were stale"
    assert gist(Anomaly("a", [], f"a: {clause}. So.")) == clause
