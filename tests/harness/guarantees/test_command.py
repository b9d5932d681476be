"""``quorumquake guarantees``: the table of promises."""

import json
import xml.etree.ElementTree as ET

import pytest

from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.hosts.docker.objects import FoundCluster
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.cluster.tikv_in_docker import cluster as docker_cluster
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME
from quorumquake.harness.cli import invoke
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.guarantees import command
from quorumquake.harness.guarantees.promises import GUARANTEES, WORKLOAD_FAULTS
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.registry import FAULTS
from quorumquake.reports.campaigns.trial import Effort, RunOutcome
from tests.support.inline_executor import Inline
from tests.support.suites import PROCESSES


@pytest.fixture(autouse=True)
def _in_this_process(monkeypatch):
    monkeypatch.setattr(PROCESSES, Inline)


@pytest.fixture
def guarantees(tmp_path, capsys):
    """Run the command; return the exit code, the rows by name, and the page."""

    def call(*words):
        code = invoke(["guarantees", "--out", str(tmp_path), "--format", "json", *words])
        [page] = tmp_path.glob("guarantees/*/report.html")
        return code, {row["name"]: row for row in json.loads(capsys.readouterr().out)}, page

    return call


@pytest.mark.long
def test_a_mistake_turns_its_own_row_red(guarantees):
    names = "deductions,recovery,placement"
    code, rows, page = guarantees(
        "--only", names, "--bug", "application:check-then-deduct", "--seed", "1", "--time-limit", "20"
    )
    assert code == ExitCode.ANOMALY
    assert {name: row["verdict"] for name, row in rows.items()} == {
        "deductions": "broken",
        "recovery": "holds",
        "placement": "not tested",
    }
    assert "placement rules" in rows["placement"]["reason"]
    text = page.read_text()
    assert rows["deductions"]["promise"].rstrip(".") in text.partition("<h1>")[2].partition("</h1>")[0]
    assert "5 stores" in text
    for row in rows.values():
        assert row["promise"] in text
        assert bool(row["runs"]) is (row["verdict"] != "not tested")
        assert all((page.parent / run / "report.html").is_file() for run in row["runs"])


@pytest.mark.long
def test_a_known_bug_breaks_no_promise(guarantees, tmp_path):
    keys = ("anomaly = 'overdrawn'", "text = 'a withdrawal left'", "link = 'PAY-17'", "until = 2099-12-31")
    (tmp_path / "known.toml").write_text("\n".join(["[[known]]", *keys]))
    words = ("--only", "deductions", "--bug", "application:check-then-deduct", "--seed", "1", "--time-limit", "20")
    code, rows, page = guarantees(*words, "--known", str(tmp_path / "known.toml"))
    assert (code, rows["deductions"]["verdict"], rows["deductions"]["known"]) == (ExitCode.VALID, "holds", "PAY-17")
    assert "PAY-17" in page.read_text()


@pytest.fixture
def planned(tmp_path, monkeypatch, capsys):
    """Test promises on a cluster in Docker without starting one; return the rows, and the specs of the runs."""

    class Engine:
        def close(self):
            pass

    specs = {}

    def fail_all(runner, names, _executor):
        for name in names:
            specs[name] = runner._trials[name].spec
            runner._end(name, RunOutcome(ExitCode.UNKNOWN, "", "Unknown", f"{name} was not carried out."))

    def call(**typed):
        client = {} if typed.get("cluster") == "sim" else {"client": "client-go"}
        command.guarantees({"cluster": "docker", **client, "out": tmp_path, "format": "json", **typed})
        output, messages = capsys.readouterr()
        return {row["name"]: row for row in json.loads(output)}, specs, messages

    monkeypatch.setattr(docker_cluster, "Engine", Engine)
    monkeypatch.setattr(docker_cluster.locality, "shares_machine", lambda _: True)
    monkeypatch.setattr(NodeNetworks, "capabilities", lambda _: {})  # which would need root
    monkeypatch.setattr("quorumquake.harness.campaigns.suite_runner.SuiteRunner._run_together", fail_all)
    return call


def test_a_cluster_of_others_is_not_changed(planned):
    rows, specs, _ = planned(cluster="pd://127.0.0.1:1", only=("old-snapshots", "replicas", "placement"))
    assert ({row["verdict"] for row in rows.values()}, specs) == ({"not tested"}, {})


@pytest.mark.long
def test_a_cluster_of_others_gets_the_change_feed_only_by_name(planned):
    rows, specs, _ = planned(cluster="pd://127.0.0.1:1")
    assert not [spec for spec in specs.values() if spec.change_feed]
    assert rows["change-feed"]["verdict"] == "not applicable"
    assert "--only change-feed" in rows["change-feed"]["reason"]
    _, specs, _ = planned(cluster="pd://127.0.0.1:1", only=("change-feed",))
    assert specs["change-feed"].change_feed


@pytest.mark.long
def test_deep_guarantees_have_four_stores_and_the_promise_about_deletions(planned):
    assert "deletions" not in planned()[0]
    rows, specs, _ = planned(deep=True)
    assert (len(rows), specs["deletions"].workload) == (len(GUARANTEES) + 1, "scans")
    assert {(spec.deep, spec.docker.deep, spec.docker.kv) for spec in specs.values()} == {(True, True, 4)}


@pytest.mark.parametrize(("uid", "cluster"), [(0, "docker"), (1000, "docker"), (0, "sim"), (0, "pd://127.0.0.1:1")])
def test_only_tikvs_own_backup_vouches_for_backups(planned, monkeypatch, uid, cluster):
    monkeypatch.setattr("os.geteuid", lambda: uid)
    rows, specs, _ = planned(cluster=cluster, only=("backups", "snapshot-copies"))
    assert specs.pop("snapshot-copies").workload == "backup"
    is_possible = (uid, cluster) == (0, "docker")
    assert [(spec.backups, spec.no_log_backup) for spec in specs.values()] == [(True, True)] * is_possible
    assert (rows["backups"]["verdict"] == "not tested") != is_possible


def test_the_longest_recovery_can_be_chosen(planned):
    _, specs, _ = planned(only=("recovery",), **{"max-recovery": 120.0})
    assert specs["recovery"].workload_options["max_recovery"] == 120


@pytest.mark.parametrize(("given", "stores"), [({}, 4), ({"kv": 1}, 4), ({"kv": 5}, 5)])
def test_a_cluster_in_docker_has_as_many_stores_as_the_promise_needs(planned, given, stores):
    rows, specs, _ = planned(only=("placement", "transfers"), **given)
    assert {name: spec.docker.kv for name, spec in specs.items()} == {
        "placement": stores,
        "transfers": given.get("kv", 3),
    }
    assert all(spec.extends for spec in specs.values())
    for row in rows.values():
        assert row["reason"] == f"{row['name']} was not carried out."


def test_a_kept_cluster_that_is_too_small_is_named_as_the_reason(planned, monkeypatch):
    nodes = [("pd1", "pd", "10.9.0.2"), *((f"kv{k}", "tikv", f"10.9.0.{2 + k}") for k in (1, 2, 3))]
    options = DockerOptions(pd=1, kv=3, pd_image="", kv_image="", version="", subnet="10.9.0.0/24")
    found = FoundCluster("small", json.dumps(vars(options)), tuple(nodes))
    monkeypatch.setattr(docker_cluster, "find_cluster", lambda *_: found)
    monkeypatch.setattr(DockerHost, "read_file", lambda *_: b"")
    rows, specs, messages = planned(only=("placement",), cluster="docker:small")
    assert (rows["placement"]["verdict"], specs) == ("not tested", {})
    assert all("--kv 4" in text for text in (rows["placement"]["reason"], messages))


@pytest.fixture
def ended(tmp_path, monkeypatch, capsys):
    """Let all runs end in one way; return the exit code, the rows by name, what was printed, and the page."""

    def call(only, code=ExitCode.VALID, **seen):
        outcome = RunOutcome(code, "", "", "As the run says.", **seen)
        monkeypatch.setattr("quorumquake.harness.campaigns.trial.RunTrial.carry_out", lambda _: outcome)
        result = command.guarantees({"out": tmp_path, "only": only.split(",")})
        [table] = tmp_path.glob("guarantees/*seed*/guarantees.json")
        rows = {row["name"]: row for row in json.loads(table.read_text())}
        return result, rows, "".join(capsys.readouterr()), table.with_name("report.html").read_text()

    return call


def test_promises_on_the_simulated_cluster_say_so_and_how_to_test_tikv(ended):
    _, _, printed, _ = ended("deductions")
    assert "simulated" in printed
    assert "--cluster docker" in printed


def test_ci_gets_a_test_for_each_promise_and_a_summary(tmp_path, monkeypatch):
    outcome = RunOutcome(ExitCode.VALID, "", "", "", faults={"pause": 2}, effort=Effort(1234, 0.5), left_out=["clock"])
    monkeypatch.setattr("quorumquake.harness.campaigns.trial.RunTrial.carry_out", lambda _: outcome)
    monkeypatch.chdir(tmp_path)
    files = ("--junit", "junit.xml", "--markdown", "summary.md")
    assert invoke(["guarantees", "--only", "transfers,acknowledged-writes", *files]) == ExitCode.UNKNOWN
    cases = ET.parse("junit.xml").iterfind("testcase[@classname='quorumquake.guarantees']")
    assert [case.find("error") is not None for case in cases] == [False, True]
    summary = (tmp_path / "summary.md").read_text()
    assert all(fact in summary for fact in ("not tested", "4,936 ok", "50%", "8 pause", "clock in 4 runs", "simulated"))


def test_a_dry_run_lists_the_runs_and_writes_nothing(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert (
        invoke(["guarantees", "--only", "transfers,one-execution", "--dry-run", "--format", "json"]) == ExitCode.VALID
    )
    runs = json.loads(capsys.readouterr().out)
    assert [run["name"] for run in runs] == ["transfers", "one-execution, run 1", "one-execution, run 2"]
    assert all(run["schedule"]["faults"] for run in runs)
    assert not list(tmp_path.iterdir())


def test_no_pass_without_a_run(ended):
    assert ended("placement")[0] == ExitCode.UNKNOWN


def test_a_named_promise_that_cannot_run_is_no_pass(ended):
    code, rows, printed, _ = ended("timestamps,placement")
    assert (code, rows["placement"]["verdict"]) == (ExitCode.UNKNOWN, "not tested")
    assert rows["timestamps"]["tested"] == "a simulated cluster"
    assert "1 of 2" in printed


@pytest.mark.parametrize("option", [{"max-recovery": 5.0}, {"bug": "application:check-then-deduct"}])
def test_an_option_for_a_promise_that_was_not_chosen_is_refused(tmp_path, option):
    with pytest.raises(UsageError, match="no effect on the chosen guarantees"):
        command.guarantees({"out": tmp_path, "only": ["timestamps"], **option})


def test_a_promise_about_a_fault_is_not_tested_without_faults(ended):
    code, rows, printed, page = ended("transfers,acknowledged-writes,placement,timestamps")
    assert code == ExitCode.UNKNOWN
    assert [row["verdict"] for row in rows.values()] == ["holds", "not tested", "not tested", "holds"]
    assert "--only" in rows["acknowledged-writes"]["reason"]
    assert "--only transfers,timestamps\n" in printed
    assert "holds, without faults" in printed
    assert "holds, without faults</span>" in page
    assert "faults were injected" not in page


@pytest.mark.parametrize(
    ("name", "seen", "verdict", "code"),
    [
        ("acknowledged-writes", {"faults": {"kill": 1}}, "holds", ExitCode.VALID),
        ("acknowledged-writes", {"faults": {"clock-skew": 3, "upgrade": 6}}, "not tested", ExitCode.UNKNOWN),
        ("acknowledged-writes", {"code": ExitCode.ANOMALY}, "broken", ExitCode.ANOMALY),
        ("acknowledged-writes", {"code": ExitCode.ENVIRONMENT}, "unknown", ExitCode.ENVIRONMENT),
        ("recovery", {"faults": {"split": 2}}, "not tested", ExitCode.UNKNOWN),
        ("two-phase-payments", {"faults": {"kill": 1}, "info_errors": {"timeout": 4}}, "not tested", ExitCode.UNKNOWN),
        ("two-phase-payments", {"info_errors": {"coordinator-crashed": 4}}, "holds", ExitCode.VALID),
    ],
)
def test_only_its_own_faults_test_a_promise(ended, name, seen, verdict, code):
    result, rows, _, _ = ended(name, **seen)
    assert (rows[name]["verdict"], result) == (verdict, code)


def test_a_promise_says_what_its_runs_left_unchecked(ended):
    _, _, printed, _ = ended("transfers", faults={"kill": 1}, assumed=["no final read"])
    assert "No final read" in printed


def test_promises_name_existing_faults():
    assert {kind for guarantee in GUARANTEES for kind in guarantee.faults} <= {*FAULTS, *WORKLOAD_FAULTS}


def test_upgrades_and_faults_of_users_are_counted_in_words(ended, monkeypatch):
    monkeypatch.setitem(FAULTS, "bounce", type("Bounce", (Kill,), {"kind": "bounce", "wording": None})())
    faults = {"upgrade": 6, "lost-commit": 2, "lost-reply": 3, "bounce": 2, "kill": 1}
    code, _, _, page = ended("transfers", faults=faults)
    assert code == ExitCode.VALID
    assert "6 upgraded servers, 5 broken connections, 2 bounce faults, 1 crash<" in page


@pytest.mark.long
def test_all_promises_hold(guarantees, monkeypatch):
    monkeypatch.setattr("quorumquake.harness.run.run.write_report", lambda *_, **__: None)
    code, rows, _ = guarantees("--seed", "0", "--time-limit", "20")
    real = ("placement", "backups")
    others = {row["reason"] for name, row in rows.items() if row["verdict"] != "holds" and name not in real}
    assert (code, others, len(rows)) == (ExitCode.VALID, set(), len(GUARANTEES))


def test_an_interruption_leaves_the_table_with_unknown_promises(guarantees, monkeypatch):
    monkeypatch.setattr("quorumquake.harness.campaigns.trial.RunTrial.carry_out", lambda _: INTERRUPTED_OUTCOME)
    code, rows, page = guarantees("--only", "transfers,timestamps")
    assert code == ExitCode.INTERRUPTED
    assert [(row["verdict"], row["reason"]) for row in rows.values()] == 2 * [("unknown", INTERRUPTED_OUTCOME.summary)]
    assert rows["transfers"]["promise"] in page.read_text()
