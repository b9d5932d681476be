import re
import shutil
from pathlib import Path
from typing import Any

import msgspec
import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.history.history import History
from quorumquake.harness.history.recorder import Recorder
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.run.html import render_report, write_report
from quorumquake.reports.servers import node_logs as log_windows
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.run_facts import run_facts
from quorumquake.reports.words.verdicts import leading_anomaly
from tests.harness.check.test_foreign_indices import BROKEN, edn, odd
from tests.reports import made

MEGABYTE = 1_000_000


@pytest.fixture(scope="module")
def bank_history() -> History:
    return History.from_ops(made.bank_run().ops(), BANK_ENCODER)


def text_of(page: str) -> str:
    """What a reader sees, roughly: without tags, style and scripts."""
    body = re.sub(r"<(style|script)\b.*?</\1>", "", page, flags=re.DOTALL)
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>|&nbsp;", " ", body))


def proof_of(page: str) -> str:
    return page.partition('<h2 id="proof">')[2].partition("</section>")[0]


@pytest.mark.long
@pytest.mark.figures
def test_a_valid_verdict_describes_the_run(bank_history: History) -> None:
    page = text_of(made.page(made.results(), bank_history, cluster="sim"))
    assert "4 verified faults (1 partition, 1 leader-transfer, 1 kill, 1 clock-skew) and 1 unverified one" in page
    assert "All saw a total of 800." in page
    assert "quorumquake run bank --nemesis partition,kill,pause,clock --seed 7" in page
    assert "exit code 0" in page
    assert page.index("Every check passed.") < page.index("The guarantee")


@pytest.mark.long
@pytest.mark.parametrize("size", [2, 9, 30])
def test_the_proof_explains_every_edge_and_links_every_operation(bank_history: History, size: int) -> None:
    anomaly = made.cycle_of(bank_history, size)
    page = made.page(made.results(False, verdicts=made.verdicts(anomaly)), bank_history)
    assert "Anomaly found: stale read (G-single-realtime)" in page.partition("</section>")[0]
    proof = proof_of(page)
    assert proof.count('<li class="op">') == size
    for edge in anomaly.cycle:
        assert text_of(page).count(edge.why) == 1
        assert edge.why in text_of(proof)
        assert f'href="#op={edge.source}"' in proof
    assert "would have to come before itself, which no order of the transactions allows." in text_of(proof)


def test_the_first_incident_leads_and_its_anomaly_is_the_proof() -> None:
    history = History.from_ops(made.bank_run(6).ops(), BANK_ENCODER)
    cycle = made.cycle_of(history, 2)
    lost = Incident("lost-writes", "2 <b> are lost.", coincides=["kv1 was killed."], ops=cycle.ops, proof=[1])
    incidents = [msgspec.structs.replace(lost, details=["7 of account 1."], count=2), Incident("other", "It saw 790.")]
    verdicts = made.verdicts(Anomaly("wrong-total", [], "Another total."), cycle)
    page = made.page(made.results(False, verdicts=verdicts, incidents=incidents), history)
    verdict = page.partition("</section>")[0]
    assert "Proved 2 &lt;b&gt; are lost. 7 of account 1. Coincides kv1 was killed." in text_of(verdict)
    assert re.findall(r'href="#op=(\d+)"', verdict) == [str(op) for op in cycle.ops]
    assert cycle.cycle[0].why in proof_of(page)
    assert re.search(r"1 more incident .*Proved It saw 790.* 1 more anomaly .*Another total", text_of(page))


@pytest.mark.long
def test_the_report_lists_as_many_anomalies_as_the_terminal_promises(bank_history: History, tmp_path: Path) -> None:
    """Each line names its operations, so no two are the same."""
    lost = [made.cycle_of(bank_history, 2, start) for start in range(100, 900, 10)]
    totals = [Anomaly("wrong-total", anomaly.ops[:1], "It saw 790.") for anomaly in lost]
    judged = made.results(False, verdicts=made.verdicts(*lost, *totals))
    lines = re.findall(r'<details class="anomaly"><summary>(.*?)</summary>', made.page(judged, bank_history))
    assert len(set(lines)) == len(lines) == 159
    assert all(re.fullmatch(r"[^:]+: T\d+( and T\d+)?", line) for line in lines)
    RunFolder(tmp_path).report.touch()
    text = " ".join(made.details(judged, overview(bank_history), RunFolder(tmp_path)).split())
    promised = re.search(r"the report explains (\d+) of \d+", text)
    assert promised
    assert int(promised[1]) == len(lines) + 1


@pytest.mark.long
def test_notes_stand_in_the_verdict(bank_history: History) -> None:
    anomaly = made.cycle_of(bank_history, 2)
    judged = made.results(False, verdicts=made.verdicts(anomaly), interrupted=True, exceeds_assumptions=True)
    verdict = text_of(made.page(judged, bank_history, bug="wall-clock-lease").split("</section>")[0])
    assert "The faults exceeded" in verdict
    assert "Planted bug: wall-clock-lease." in verdict
    assert "It was found: G-single-realtime." in verdict
    assert "interrupted" in verdict
    other = made.results(False, verdicts=made.verdicts(Anomaly("wrong-total", anomaly.ops[:1], "790 was seen.")))
    assert "It was not found. Expected: lost-update." in text_of(made.page(other, bank_history, bug="unsynced-log"))


@pytest.mark.long
def test_unfit_verdict_does_not_break_the_page(bank_history: History) -> None:
    """Results may come from another history, or from a checker that is wrong: the page still says so."""
    n = bank_history.n
    odd = Anomaly("no-such-anomaly", [n + 5, -3, 0], "odd", made.cycle_of(bank_history, 2).cycle[:1])
    page = made.page(made.results(False, verdicts=made.verdicts(odd)), bank_history)
    assert "Anomaly found: no-such-anomaly" in page


def test_wrong_total_is_counted() -> None:
    bank = made.bank_run(6)
    read = next(op for op in bank.ops() if op.type == "ok" and op.f == "read" and op.process != "nemesis")
    read.value["read"][0][1] -= 10
    page = text_of(made.page(made.results(), History.from_ops(bank.ops(), BANK_ENCODER)))
    assert "1 of them saw another total than 800." in page


@pytest.mark.parametrize("ops", ["nemesis only", "one invocation", "one failure"])
@pytest.mark.figures
@pytest.mark.long
def test_an_almost_empty_run_has_a_report(ops: str) -> None:
    bank = made.Bank()
    if ops == "nemesis only":
        bank.fault("kill", SECOND, 2 * SECOND, ["kv1"], {"state": "dead"})
    else:
        bank.add(MS, 0, "invoke", "read", {"id": 1, "via": "scan"})
    if ops == "one failure":
        bank.add(2 * MS, 0, "fail", "read", {"id": 1, "via": "scan"}, "no-client")
    history = History.from_ops(bank.ops(), BANK_ENCODER)
    page = render_report(made.results("unknown", stage="recorded"), history)
    assert "proves nothing" in page
    assert "Not checked" in page
    assert "Run it again" not in page


def test_failed_and_open_faults_are_marked() -> None:
    bank = made.bank_run(6)
    bank.add(7 * SECOND, "nemesis", "info", "start-pause", {"id": 700})
    bank.add(7 * SECOND + 1, "nemesis", "info", "start-pause", {"id": 700, "targets": ["kv1"]})
    bank.add(8 * SECOND, "nemesis", "info", "start-kill", {"id": 701})
    bank.add(8 * SECOND + 1, "nemesis", "info", "start-kill", {"id": 701, "targets": ["kv1"]}, "no such process")
    page = text_of(made.page(made.results(), History.from_ops(bank.ops(), BANK_ENCODER)))
    assert re.search(r"pause kv1 7\.000 to 8\.000 s \? not verified end not removed", page)
    assert "✗ failed error no such process" in page


@pytest.mark.long
@pytest.mark.figures
def test_the_report_depends_only_on_the_run_folder(tmp_path: Path, bank_history: History) -> None:
    folder = RunFolder.create(tmp_path, "bank", "seed7")
    with Recorder(folder.history, folder.columns, BANK_ENCODER) as recorder:
        for op in made.bank_run().ops():
            recorder.record(op)
    history = History.load(folder.path, BANK_ENCODER)
    folder.write_json(folder.spec, made.spec())
    judged = made.results(False, verdicts=made.verdicts(made.cycle_of(history, 3)))
    folder.write_json(folder.results, judged)
    path = write_report(folder, history)
    assert path == folder.report
    first = path.read_bytes()
    rendered = render_report(judged, bank_history, made.spec(), facts=run_facts(folder), folder=folder).encode()
    assert hash(first) == hash(rendered)  # pytest would need half an hour to compare different pages


@pytest.mark.parametrize("name", ["spec.json", "results.json"])
def test_damaged_files_are_one_clear_error(tmp_path: Path, bank_history: History, name: str) -> None:
    folder = RunFolder.create(tmp_path, "bank", "broken")
    folder.path.joinpath(name).write_bytes(b'{"valid": "mayb')
    with pytest.raises(UsageError, match=f"{name} is not the "):
        write_report(folder, bank_history)


@pytest.mark.long
def test_a_folder_without_spec_and_results_has_a_report(tmp_path: Path, bank_history: History) -> None:
    page = write_report(RunFolder.create(tmp_path, "bank", "bare"), bank_history).read_text()
    assert "Not checked" in page


@pytest.mark.long
@pytest.mark.figures
def test_the_page_stays_small_for_a_long_history(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorumquake.reports.timeline.payload.OPERATIONS", 2_000)  # the timeline has its own limit
    bank = made.bank_run(seconds=152, step=6 * MS)
    history = History.from_ops(bank.ops(), BANK_ENCODER)
    assert history.n >= 50_000
    judged = made.results(
        False, verdicts=made.verdicts(*[made.cycle_of(history, 12, start) for start in range(100, 9100, 300)])
    )
    page = made.page(judged, history)
    assert len(page.encode()) < MEGABYTE


@pytest.mark.long
@pytest.mark.figures
def test_further_processes_write_the_same_page(bank_history: History, monkeypatch: pytest.MonkeyPatch) -> None:
    alone = made.page(made.results(), bank_history)
    for module in ("run.body", "timeline.payload"):
        monkeypatch.setattr(f"quorumquake.reports.{module}.PARALLEL_ENTRIES", 0)
    assert made.page(made.results(), bank_history) == alone


@pytest.mark.figures
@pytest.mark.long
def test_ids_are_unique_and_no_file_is_loaded(bank_history: History) -> None:
    judged = made.results(False, verdicts=made.verdicts(made.cycle_of(bank_history, 3)))
    page = made.page(judged, bank_history)
    ids = re.findall(r'\sid="([^"]*)"', page)
    assert len(ids) == len(set(ids))
    page = re.sub(r"(?s)(<script[^>]*>).*?</script>", r"\1", page)
    assert not re.findall(r"<(?:link|img|iframe|object|embed|base|form)\b", page)
    targets = re.findall(r'\b(?:href|src|xlink:href|action)="([^"]*)"', page)
    assert all(re.fullmatch(r"#op=\d+", target) or (target[0] == "#" and target[1:] in ids) for target in targets)
    assert not re.search(r"url\((?!#)", page)


@pytest.mark.long
@pytest.mark.figures
def test_the_report_of_a_real_cluster_shows_measurements_leaders_and_logs(tmp_path: Path) -> None:
    folder = made.real_folder(tmp_path)
    history = History.load(folder.path, BANK_ENCODER)
    judged = made.results(False, verdicts=made.verdicts(made.cycle_of(history, 3)), exceeds_assumptions=True)
    folder.write_json(folder.results, judged)
    raw = write_report(folder, history).read_text()
    page = text_of(raw)
    assert "before offset 200 µs, tso 1 ms in force offset 60 s, tso 60 s at its end offset 60 s after offset" in page
    assert "before dead pd1 and dead kv2 (state S (sleeping), pid 4711)" in page
    assert re.search(r"clock-step kv3 25\.000 to 27\.003 s \? not verified exceeds assumptions", page)
    assert "12 threads: the first after 21.7 ms, half of them after 1.8 s, the last (number 11) after 4.35 s" in page
    assert re.search(r"12\.055 to 15\.805 s 3\.75 s it began under kill of pd1 and kv2", page)
    assert "5 leader changes: 1 of PD, 4 of regions; up to 5 s without a leader." in page
    assert "15.003 s PD pd1 pd2 3 s kill of pd1 and kv2" in page
    assert "12 info (0.34%)" in page
    assert raw.count('<details class="logs">') == 6  # of five faults, and of the anomaly
    assert page.count("around 12.000 s: injected") == 1
    skewed = re.search(r"around 23\.003 s: removed pd2 (.*?) kv1", page)
    assert skewed
    assert "22." in skewed[1]
    assert "[2026/11/23 11:18:4" in skewed[1]  # the clock of the node, a minute ahead
    assert "<b>&lt;script" not in raw
    assert "&lt;b&gt;&amp;lt;script&amp;gt;&lt;/b&gt;" in raw


@pytest.mark.long
@pytest.mark.parametrize("gone", ["leaders.jsonl", "logs/origin.json", "logs"])
def test_missing_files_are_left_out(tmp_path: Path, gone: str) -> None:
    folder = made.real_folder(tmp_path)
    path = folder.path / gone
    shutil.rmtree(path) if path.is_dir() else path.unlink()
    page = write_report(folder, History.load(folder.path, BANK_ENCODER)).read_text()
    assert ("Leaders</h2>" in page) == (gone != "leaders.jsonl")
    assert ("Logs of the nodes" in page) == (gone == "leaders.jsonl")
    assert "No operation succeeded" in page


def test_many_unknown_outcomes_are_marked() -> None:
    bank = made.bank_run(6)
    for number in range(200):
        bank.add(SECOND, 1000 + number, "invoke", "read", {"id": 5000 + number, "via": "scan"})
        bank.add(2 * SECOND, 1000 + number, "info", "read", {"id": 5000 + number, "via": "scan"}, "timeout")
    page = made.page(made.results(), History.from_ops(bank.ops(), BANK_ENCODER))
    assert re.search(r'\d+ info\s+<span class="sub">\(<span class="is-unsure">\?&nbsp;\d\d%</span>', page)


@pytest.mark.long
def test_log_lines_are_shortened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_windows, "_CHARACTERS", 20_000)
    folder = made.real_folder(tmp_path)
    page = write_report(folder, History.load(folder.path, BANK_ENCODER)).read_text()
    assert page.count('<details class="logs">') == 2
    assert "The others are in the folder logs" in page


def test_unusual_values_in_the_spec_are_shown() -> None:
    """What the spec holds is anything that JSON is: the page copes with all of it."""
    odd: dict[str, Any] = {"nemesis": None, "nodes": "five", "workload_options": [1], "versions": {"a": {"b": [1]}}}
    history = History.from_ops(made.bank_run(6).ops(), BANK_ENCODER)
    page = render_report(made.results(), history, msgspec.json.decode(msgspec.json.encode(odd)))
    assert "five" in page


@pytest.mark.parametrize("kind", BROKEN)
def test_every_kind_of_history_has_a_report(tmp_path: Path, kind: str) -> None:
    """Also one that numbers its operations otherwise, and that has no times."""
    file = tmp_path / "history.edn"
    file.write_text("".join(line.replace("@", str(odd(at))) + "\n" for at, line in enumerate(edn(BROKEN[kind]))))
    results, history = judge_file(file, kind)
    page = render_report(results, history)
    anomaly = leading_anomaly(results)
    assert sorted(int(index) for index in re.findall(r'href="#op=(\d+)"', proof_of(page))) == sorted(anomaly.ops)
    assert page.partition('class="timeline"')[2].partition("</svg>")[0].count('class="label"') == len(anomaly.ops)
