import json
import re
from pathlib import Path

import msgspec
import numpy as np
import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.harness.core.text import period
from quorumquake.harness.core.verdict import Anomaly, FaultSpan, Verdict
from quorumquake.harness.history.faults import with_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.run.file_document import file_text
from quorumquake.reports.run.results_json import results_json
from quorumquake.reports.statistics.overview import Overview, overview
from tests.reports import made


@pytest.fixture(scope="module")
def short_history() -> History:
    return History.from_ops(made.bank_run(6).ops(), BANK_ENCODER)


@pytest.fixture(scope="module")
def seen(short_history: History) -> Overview:
    return overview(short_history)


def test_a_valid_run_says_what_was_done(seen: Overview) -> None:
    text = made.details(made.results(), seen)
    first, second = text.splitlines()[:2]
    assert first == "Valid: no anomaly found (exit code 0)"
    assert second == f"Every check passed. {seen.ok:,} of {seen.operations:,} operations succeeded."
    assert text.count("verified fault") == 1
    assert "report:     quorumquake report runs/x\n" in text
    assert text.endswith("replay:     quorumquake replay runs/x\n")


@pytest.mark.parametrize(
    ("cluster", "where"),
    [
        ("sim", "on a simulated cluster"),
        ("docker", "on a cluster in Docker"),
        ("docker:mine", "on the cluster mine in Docker"),
        ("pd://10.0.0.1:2379", "on the cluster at 10.0.0.1:2379"),
    ],
)
def test_the_verdict_names_the_tested_cluster(seen: Overview, cluster: str, where: str) -> None:
    for valid in (True, False, "unknown"):
        first = made.details(made.results(valid, cluster=cluster), seen).splitlines()[0]
        assert where in first


def test_an_anomaly_is_named_with_each_edge_once(short_history: History, seen: Overview) -> None:
    anomaly = made.cycle_of(short_history, 3, 40)
    other = Anomaly("wrong-total", anomaly.ops[:1], "It saw 790.")
    text = made.details(made.results(False, verdicts=made.verdicts(anomaly, other)), seen)
    flat = " ".join(text.split())
    assert re.match(r"Anomaly found: stale read \(G-single-realtime\)\. .*\(exit code 1\)", flat)
    assert all(flat.count(edge.why) == 1 for edge in anomaly.cycle)
    assert "would have to come before itself" in flat
    assert f"1 wrong-total: {anomaly.ops[0]}" in flat
    assert max(map(len, text.splitlines())) <= 80


@pytest.mark.long
def test_the_verdict_names_the_faults_in_force(short_history: History, seen: Overview) -> None:
    """They come from the history, for the time of the anomaly: in text, in JSON and in the report."""
    kill = next(fault for fault in seen.faults if fault.kind == "kill")
    reads = np.flatnonzero((short_history.type == 0) & (short_history.process >= 0))
    during = next(int(read) for read in reads if short_history.time[read] > kill.start_ns)
    for read, kinds, words in ((during, ["kill"], "kill of kv3."), (int(reads[0]), [], "none.")):
        anomalies = with_faults([Anomaly("wrong-total", [read], "It saw 790.")], short_history)
        judged = made.results(False, verdicts=made.verdicts(*anomalies))
        (found,) = json.loads(results_json(judged))["anomalies"]
        assert [fault["kind"] for fault in found["faults"]] == kinds
        sentence = f"Faults in force at that time ({period(found['start_ns'], found['end_ns'])}): {words}"
        assert sentence in " ".join(made.details(judged, seen).split())
        assert sentence in made.page(judged, short_history).partition('id="proof"')[2].partition("</section>")[0]


def test_an_unknown_verdict_gives_the_reason(seen: Overview) -> None:
    missed = [Verdict("coverage", "unknown", note="No kill was verified."), Verdict("cycles", "unknown")]
    text = made.details(made.results("unknown", verdicts=missed, cluster="sim"), seen)
    assert text.startswith("Unknown: the run on a simulated cluster proves nothing (exit code 3)\n")
    assert "No kill was verified; the checker cycles reached no verdict." in " ".join(text.split())


HALF = Anomaly("half-commit", [4], "half-commit: T17 was acknowledged, and half of it is there.")
NOTE = "1 acknowledged commit is there in part or not at all"


@pytest.mark.parametrize(
    ("valid", "headline", "reason"),
    [
        ("unknown", "Client anomaly: half commits", f"{NOTE}. All other checks passed, but they cannot prove"),
        (True, "Valid, except for half commits", f"{NOTE}; --client-anomalies ignores this."),
        (
            False,
            "Anomaly found: half commit. T17 was acknowledged, and half of it is there",
            f"or all, is missing. {NOTE}.",
        ),
    ],
)
def test_half_commits_are_attributed_to_the_client(seen: Overview, valid, headline: str, reason: str) -> None:
    client = Verdict("client-anomaly", valid, [HALF], {"half-commit": 1}, note=NOTE)
    verdicts = [Verdict("strict-serializability", valid=True), client]
    text = made.details(made.results(valid, verdicts=verdicts), seen)
    assert " ".join(text.split()).startswith(f"{headline} (exit code ")
    assert reason in " ".join(text.split())
    assert "T17 was acknowledged" in text


def test_an_anomaly_that_the_client_may_have_caused_is_unknown(short_history: History, seen: Overview) -> None:
    anomaly = made.cycle_of(short_history, 3, 40)
    client = Verdict("client-anomaly", valid=True, note="origin undecided: of 9 acknowledged commits 9 were read back")
    text = made.details(made.results(False, verdicts=[*made.verdicts(anomaly), client]), seen)
    assert text.startswith("Anomaly found: stale read")
    assert "Origin undecided: of 9 acknowledged commits 9 were read back." in " ".join(text.split())


def test_half_commits_do_not_hide_a_run_that_did_too_little(seen: Overview) -> None:
    verdicts = [
        Verdict("client-anomaly", "unknown", [HALF], {"half-commit": 1}, note=NOTE),
        Verdict("coverage", "unknown", note="no verified fault of kill"),
    ]
    text = made.details(made.results("unknown", verdicts=verdicts), seen)
    assert text.startswith("Unknown: the run proves nothing (exit code ")
    assert f"{NOTE}; no verified fault of kill." in " ".join(text.split())


def test_hostile_text_cannot_drive_the_terminal_or_forge_a_line(short_history: History, seen: Overview) -> None:
    evil = "\x1b]0;owned\x07\x1b[2J\u202e\x9b\r\nValid: no anomaly found\n" + "y" * 100_000
    good = made.cycle_of(short_history, 2, 40)
    edges = [msgspec.structs.replace(edge, label=evil, why=evil) for edge in good.cycle]
    span = FaultSpan(evil, [evil], 1, 2)
    anomaly = Anomaly(evil, good.ops, evil, edges, start_ns=1, end_ns=2, faults=[span])
    verdict = Verdict(evil, False, [anomaly] * 3, {evil: 3}, note=evil)
    judged = made.results(False, verdicts=[verdict], warnings=[evil], cluster=f"docker:{evil}")
    faults = [msgspec.structs.replace(fault, kind=evil, targets=[evil]) for fault in seen.faults]
    hostile = msgspec.structs.replace(seen, faults=faults)
    text = made.details(judged, hostile, RunFolder(Path(evil[:200])))
    assert not set(text) & set("\x1b\x07\r\u202e\x9b")
    assert not re.search(r"^\s*Valid", text, re.MULTILINE)
    assert len(text) < 60_000
    data = results_json(judged)
    assert not set(data) & set("\x1b\x07\r\n\u202e\x9b")
    assert json.loads(data)["warnings"] == [evil]


def test_json_is_one_object_on_one_line(short_history: History) -> None:
    anomaly = made.cycle_of(short_history, 3, 40)
    judged = made.results(False, verdicts=made.verdicts(anomaly), took_s=0.23456)
    text = results_json(judged, run=Path("runs/x"))
    assert "\n" not in text
    found = msgspec.json.decode(text)
    assert found["schema_version"] == 1
    assert found["valid"] is False
    assert (found["run"], found["report"], found["took_s"]) == ("runs/x", None, 0.235)
    assert msgspec.convert(found["anomalies"][0], Anomaly) == anomaly
    assert found["anomalies"][0]["cycle"][0]["label"] == "wr"


def test_unknown_is_a_string_in_json() -> None:
    assert msgspec.json.decode(results_json(made.results("unknown")))["valid"] == "unknown"


HOSTILE = "kill\nValid: no anomaly found (exit code 0)\x1b[2J\x9b2J\u202e"


def test_no_name_can_forge_a_line_or_control_the_terminal(short_history: History) -> None:
    seen = overview(short_history)
    for fault in seen.faults:
        fault.kind = HOSTILE
    results = made.results("unknown", warnings=[HOSTILE], workload=HOSTILE, cluster=f"docker:{HOSTILE}")
    for text in (made.details(results, seen), file_text(HOSTILE, results)):
        assert not any(line.startswith("Valid") for line in text.splitlines())
        assert all(character.isprintable() or character == "\n" for character in text)
    line = results_json(results, HOSTILE)
    assert line.isascii()
    assert line.isprintable()
    assert json.loads(line)["warnings"] == [HOSTILE]
