"""A page shows each finding as firmly as the verdict does, buries none, and leads to its evidence."""

import re
from pathlib import Path

import msgspec
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.incidents.diagnosis import with_incidents
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.page import page_of
from quorumquake.reports.explore.page import finding_sections
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from quorumquake.reports.index.page import write_index
from quorumquake.reports.run.html import render_report
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.stalls.section import availability_sections
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.verdicts import headline
from tests.reports import made
from tests.support.programs import carry_out, program_of
from tests.support.searches import fuzz_page, fuzz_text

HISTORY = History.from_ops([Op(0, 0, 0, "invoke", "read", None), Op(1, 60 * SECOND, 0, "ok", "read", 1)])
START = '[FATAL] [lib.rs:480] ["ended"] [backtrace="   0: set_panic_hook\\n   1: <ScanExecutor<raft'
PLACE = " [location=scan_executor.rs:200]"


def crashed(*ends):
    anomalies = [
        Anomaly(
            "server-crash",
            [],
            f"the server {server_exit.describe()}",
            start_ns=server_exit.time,
            end_ns=server_exit.time,
            facts=facts,
        )
        for server_exit in ends
        for facts in [Facts.of_crash(server_exit.node, server_exit.panic)]
    ]
    verdict = Verdict(
        "servers", False, anomalies, {"server-crash": len(ends)}, details={"exits": msgspec.to_builtins(ends)}
    )
    return with_incidents(Results(1, "judged", False, 1, "docker", "bank", verdicts=[verdict]), HISTORY, "")


def exit_of(node, at_s):
    return ServerExit(at_s * SECOND, node, 1, "crash", [f"{START} ...{PLACE}"])


def stored(base, results):
    folder = RunFolder.create(base, "bank", "seed1")
    folder.write_json(folder.spec, made.spec())
    folder.write_json(folder.results, results)
    return folder


def programs(folder, *rules):
    result = FuzzResult("docker", 1, "", "unknown", [], drawn=9, judged=9, versions=["8.5.4"])
    result.findings = [
        FuzzFinding(carry_out(program_of("1 get a")), Violation(rule, (1,), "Wrong."), 3, 3) for rule in rules
    ]
    result.locate(folder)
    return result


def test_headline_incident_and_index_name_a_second_crash(tmp_path):
    results = crashed(exit_of("kv4", 32), exit_of("kv1", 44))
    both = "kv4 crashed at 32.0 s; kv1 crashed at 44.0 s"
    page = render_report(results, HISTORY)
    index = write_index(tmp_path, [stored(tmp_path, results)]).read_text()
    for text in (headline(results), page.partition("</h1>")[0], page.partition('id="incidents"')[2], index):
        assert both in text
    many = crashed(exit_of("kv4", 32), exit_of("kv1", 44), exit_of("kv2", 50))
    assert headline(many).endswith("; further crashes of kv1 and kv2")


def test_a_backtrace_is_whole_and_links_to_its_log(tmp_path):
    results = crashed(exit_of("kv4", 32))
    folder = stored(tmp_path, results)
    assert "The backtrace is cut short" in render_report(results, HISTORY, folder=folder)
    folder.write_origin(made.EPOCH_NS)
    line = f'{made.rfc3339(32 * SECOND)} {START}store>>::next_batch\\n   2: lookup_by_index"]{PLACE}\n'
    (folder.logs / "kv4.log").write_text(line)
    page = render_report(results, HISTORY, logs=NodeLogs.open(folder), folder=folder)
    assert "2: lookup_by_index" in page.partition("The backtrace of kv4")[2].partition("</details>")[0]
    assert '<a href="./logs/kv4.log">The whole log of kv4</a>' in page
    assert "cut short" not in page


def test_a_search_links_to_each_finding_on_the_page_of_its_round(tmp_path):
    result = programs(tmp_path / "round1", "wrong-snapshot", "wrong-scan")
    results = made.results(False, verdicts=made.verdicts(Anomaly("stale-read", [], "."), Anomaly("lost", [], ".")))
    for name, page in (("round1", fuzz_page(result)), ("round2", render_report(results, HISTORY))):
        (tmp_path / name).mkdir()
        (tmp_path / name / "report.html").write_text(page)
    of_run = ListedFinding(Finding("lost", "", "."), ExitCode.ANOMALY, "once", folder=str(tmp_path / "round2"))
    page = page_of(Document("", ExitCode.ANOMALY, list(finding_sections([*result.listed(), of_run], str(tmp_path)))))
    assert re.findall(r'href="\./(.*?)"', page) == [
        "round1/report.html#finding-1",
        "round1/report.html#finding-2",
        "round2/report.html#anomaly-lost",
    ]


def test_a_finding_of_a_crowded_machine_is_not_shown_as_firm():
    result = programs(Path("round1"), "wrong-snapshot", "stuck-call")
    result.findings[1].crowding = "others used 90% of the CPU"
    result.conclude((), client_ended=False)
    firm, doubted = fuzz_page(result).split("<h2 id=")[1:]
    assert ("crowded" in firm, "(unknown: the machine was crowded)</h2>" in doubted) == (False, True)
    assert "no proof on a crowded machine" in " ".join(fuzz_text(result).split())
    stall = Verdict("progress", "unknown", [Anomaly("stalled-region", [], "It stalled.")], {"stalled-region": 1})
    page = render_report(Results(stage="judged", verdicts=[stall], crowding="others used the CPU"), HISTORY)
    assert ("The proof" in page, "No proof:" in page) == (False, True)


def test_a_valid_run_opens_with_its_outage_of_writes_and_not_with_the_probes():
    probes = {
        "measured": "1 region probed; the probes' longest outage was 0 s; 3 x member of PD",
        "regions": 1,
        "longest_outage_ns": 0,
        "bound": "64 s",
        "availability": [{"region": 2, "served": [[55 * SECOND, 60 * SECOND]], "failed": []}],
    }
    verdicts = [
        Verdict("progress", True, details=probes),
        Verdict("settling", True, details={"measured": "51 replicas caught up, 51 led"}),
        Verdict("stats", True, details={"write_outage": {"begin_ns": SECOND, "end_ns": 23_500_000_000}}),
    ]
    results = replace(made.results(), verdicts=verdicts)
    top, _, rest = render_report(results, HISTORY).partition('aria-label="Verdict"')[2].partition("</section>")
    assert not re.search("probe|51 led|member of PD", top)
    assert 'The longest outage of writes took <a href="#performance">22.5 s</a>' in top
    assert "51 led" in rest
    assert (
        availability_sections(results, made.NO_FOLDER, overview(HISTORY))[0].gist
        == "1 region probed from 55 s on; no outage in that time"
    )
