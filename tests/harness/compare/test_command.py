"""``quorumquake compare``: equal releases do not differ, slower ones do, and what cannot be compared is refused."""

import asyncio
import json
import re
import shutil
from functools import partial
from pathlib import Path

import pytest

from quorumquake.harness.check.known_file import draft_entries
from quorumquake.harness.check.stored_run import read_results, write_spec
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge_run

BUG = "https://github.com/tikv/tikv/issues/1"
RUNS = 7  # on each side

# Most tests share 21 runs.
pytestmark = [pytest.mark.long, pytest.mark.xdist_group("compare")]


def make_run(out, seed, delay_s=0.0, workload="bank", **options):
    """Carry out a short run whose clients wait before each operation. Leave out the report, which takes longest."""
    spec = make_spec(workload, **{"seed": seed, "time_limit": "1s", "nodes": 3, "nemesis": "none", **options})
    plan = plan_run(spec)
    connect = plan.workload.client

    def connect_slowly(store):
        client = connect(store)
        answer = client.invoke

        async def invoke_slowly(op):
            await asyncio.sleep(delay_s)  # by the clock of the simulated cluster
            return await answer(op)

        client.invoke = invoke_slowly
        return client

    if delay_s:
        plan.workload.client = connect_slowly
    folder = RunFolder.create(Path(out), workload, f"seed{seed}")
    write_spec(folder, spec, plan.cluster)
    record_run(plan, folder)
    folder.write_json(folder.results, judge_run(folder)[0])
    return folder


@pytest.fixture(scope="module")
def sets(tmp_path_factory):
    """Two sets of runs of the same release, and one of a release that is 20 ms slower."""
    base = tmp_path_factory.mktemp("sets")
    for number, (name, delay_s) in enumerate({"old": 0, "same": 0, "slow": 0.02}.items()):
        for seed in range(RUNS):
            make_run(base / name, number * RUNS + seed, delay_s)
    return base


@pytest.fixture
def compare(capsys):
    """Run the command in this process; return its exit code, standard output and standard error."""

    def call(*words):
        code = guarded(partial(invoke, ["compare", *map(str, words)]))
        return code, *capsys.readouterr()

    return call


def test_equal_releases_do_not_differ(compare, sets):
    code, text, _ = compare(sets / "old", sets / "same")
    assert code == ExitCode.VALID, text
    assert "7 valid" in text
    assert max(map(len, text.partition("median of")[2].partition("\n\n")[0].splitlines())) <= 80


def test_a_slower_release_is_worse_and_a_faster_one_is_not(compare, sets, tmp_path):
    page = tmp_path / "page.html"
    code, text, _ = compare(sets / "old", sets / "slow" / "bank", "--out", page)
    assert code == ExitCode.ANOMALY
    assert re.search(r"latency p50 .* worse\n", text)
    html = page.read_text()
    assert "B is worse" in html
    for run in (sets / "slow").glob("bank/2*"):
        assert run.name in html
    for fact in ("date", "cluster", "versions", "client"):
        assert f">{fact}<" in html
    code, text, _ = compare(sets / "slow", sets / "old", "--format", "json")
    assert code == ExitCode.VALID
    states = {difference["measure"]: difference["state"] for difference in json.loads(text)["differences"]}
    assert states["p50"] == "better"


def test_a_longer_outage_of_writes_is_worse(compare, sets, tmp_path):
    for file in shutil.copytree(sets / "same", tmp_path / "down", symlinks=True).glob("bank/2*/results.json"):
        results = json.loads(file.read_text())
        [stats] = (verdict for verdict in results["verdicts"] if verdict["checker"] == "stats")
        stats["details"]["write_outage"] = {"begin_ns": 0, "end_ns": 17 * SECOND, "key": None}
        file.write_text(json.dumps(results))
    code, text, _ = compare(sets / "old", tmp_path / "down")
    assert code == ExitCode.ANOMALY
    assert re.search(r"outage of writes +<=1 s +17 s +17 x .* worse\n", text), text


def test_other_scenarios_and_settings_are_named(compare, sets, tmp_path):
    for name, at_s, tick in (("old", 5, "1s"), ("same", 36, "2s")):
        for file in shutil.copytree(sets / name, tmp_path / name, symlinks=True).glob("bank/2*/spec.json"):
            spec = json.loads(file.read_text())
            spec["faults"] = [{"id": 1, "kind": "kill", "start": at_s * SECOND, "duration": SECOND, "plan": {}}]
            spec["description"]["settings"] = {"tikv": ["shared = 1", f"tick = {tick}"]}
            file.write_text(json.dumps(spec))
    scenarios, settings = json.loads(compare(tmp_path / "old", tmp_path / "same", "--format", "json")[1])["notes"]
    assert re.search(r"A .*kill at 5 s.* B .*kill at 36 s", scenarios)
    assert re.search(r"A .*tick = 1s.* B .*tick = 2s", settings)


def test_debug_information_that_only_one_side_loaded_is_named(compare, sets, tmp_path):
    for name, choice in (("old", False), ("same", True)):
        for file in shutil.copytree(sets / name, tmp_path / name, symlinks=True).glob("bank/2*/spec.json"):
            spec = json.loads(file.read_text())
            spec["description"]["loads_debug_info"] = choice
            file.write_text(json.dumps(spec))
    (note,) = json.loads(compare(tmp_path / "old", tmp_path / "same", "--format", "json")[1])["notes"]
    assert re.search(r"debug information .*0 of 7 .*7 of 7", note)
    assert not json.loads(compare(tmp_path / "old", sets / "same", "--format", "json")[1])["notes"]


def test_times_from_a_crowded_machine_prove_no_regression(compare, sets, tmp_path):
    for file in shutil.copytree(sets / "slow", tmp_path / "slow", symlinks=True).glob("bank/2*/results.json"):
        file.write_text(json.dumps(json.loads(file.read_text()) | {"crowding": "others took the cores"}))
    code, text, _ = compare(sets / "old", tmp_path / "slow", "--out", tmp_path / "page.html")
    assert code == ExitCode.UNKNOWN
    assert "7 runs on a crowded machine" in " ".join(text.split())


def test_one_run_on_each_side_has_no_interval(compare, sets):
    old, slow = (min((sets / name / "bank").glob("2*")) for name in ("old", "slow"))
    code, text, _ = compare(old, slow / "history.jsonl")
    assert code == ExitCode.UNKNOWN
    assert "too few seeds" in text
    assert " worse" not in text.partition("interval")[2].partition("\n\n")[0]


def test_a_new_anomaly_is_worse_at_once(compare, sets, tmp_path):
    for seed in range(20):
        folder = make_run(tmp_path / "new", seed, bug="skip-write-conflict")
        if json.loads(folder.results.read_text())["valid"] is False:
            break
    code, text, _ = compare(sets / "old", tmp_path / "new")
    assert code == ExitCode.ANOMALY
    assert "a new anomaly, lost-update" in text
    assert "B has --bug skip-write-conflict" in " ".join(text.split())
    draft = draft_entries(read_results(folder)).replace('until = ""', "until = 2999-01-01")
    (tmp_path / "known.toml").write_text(draft.replace('link = ""', f'link = "{BUG}"'))
    _, text, _ = compare(sets / "old", tmp_path / "new", "--known", tmp_path / "known.toml")
    assert "a new anomaly" not in text
    assert re.search(r"tikv#1 \(lost-update\) +0 +1 ", text)
    folder.results.write_text(json.dumps(json.loads(folder.results.read_text()) | {"failure": "the disk is full"}))
    code, _, errors = compare(sets / "old", tmp_path / "new", "--known", tmp_path / "known.toml")
    assert (code, "no run of a test has ended" in errors) == (ExitCode.USAGE, True)  # the anomaly had hidden this


def test_what_cannot_be_compared_is_one_sentence(compare, sets, tmp_path):
    old = sets / "old"
    make_run(tmp_path / "register", 1, workload="register")
    make_run(tmp_path / "kill", 1, nemesis="kill")
    make_run(tmp_path / "accounts", 1, workload_options={"accounts": 5})
    failed = make_run(tmp_path / "failed", 1)
    failed.results.unlink()
    (tmp_path / "empty").mkdir()
    for other, hint in {
        tmp_path / "nowhere": "there is no run at",
        tmp_path / "empty": "there is no run at",
        old: "contain the run",
        tmp_path / "register": "A ran bank, and B ran register",
        tmp_path / "kill": "kill",
        tmp_path / "accounts": "accounts=5",
        tmp_path / "failed": "no number in common",
    }.items():
        code, text, message = compare(old, other)
        assert (code, text, message.count("\n")) == (ExitCode.USAGE, "", 1), message
        assert hint in message


@pytest.fixture
def upgraded(sets, tmp_path):
    """Copy a set of runs as if their cluster had been upgraded in Docker: only the specs say so."""

    def copy(name, upgrade_to, version="v8.5.3"):
        target = shutil.copytree(sets / name, tmp_path / f"{name}-{version}-{upgrade_to}")
        for file in target.rglob("spec.json"):
            docker = {
                "pd": 3,
                "kv": 3,
                "pd_image": "pd",
                "kv_image": "kv",
                "version": version,
                "subnet": "10.0.0.0/24",
            }
            spec = json.loads(file.read_text()) | {"cluster": "docker", "docker": docker, "upgrade_to": upgrade_to}
            file.write_text(json.dumps(spec))
        return target

    return copy


def test_a_comparison_says_what_an_upgrade_costs(compare, upgraded, tmp_path):
    still, slow, same = upgraded("old", ""), upgraded("slow", "v8.5.4"), upgraded("same", "v8.5.4")
    page = tmp_path / "page.html"
    code, text, _ = compare(still, slow, "--out", page)
    assert code == ExitCode.ANOMALY
    assert all(words in text.splitlines()[1] for words in ("upgrade", "p50"))
    assert all(words in " ".join(text.split()) for words in ("v8.5.3 throughout", "to v8.5.4"))
    assert "--upgrade-to" not in text
    assert "B (upgrade)" in page.read_text()
    assert compare(still, same)[0] == ExitCode.VALID
    assert compare(slow, still)[0] == ExitCode.VALID


def test_two_releases_can_be_compared_by_their_upgrades(compare, upgraded, tmp_path):
    one, other = upgraded("old", "v8.5.4"), upgraded("same", "v8.5.5")
    code, text, _ = compare(one, other)
    assert code == ExitCode.VALID
    assert "throughout" not in text
    mixed = tmp_path / "mixed"
    shutil.copytree(upgraded("same", ""), mixed / "still")
    shutil.copytree(other, mixed / "upgraded")
    code, _, message = compare(one, mixed)
    assert code == ExitCode.USAGE
    assert "only B has the test 'bank; no faults'" in message


def test_the_page_of_a_release_has_the_upgrade_and_what_is_known(compare, upgraded, tmp_path):
    old, new, upgrade = upgraded("old", ""), upgraded("same", "", "v8.5.4"), upgraded("slow", "v8.5.4")
    steps = [
        {"node": node, "from": "v8.5.3", "to": "v8.5.4", "start_ns": 0, "end_ns": seconds * SECOND}
        | {"begun": True, "verified": True, "outage_ns": outage_s * SECOND}
        for node, seconds, outage_s in [("kv1", 5, 0), ("pd1", 7, 2), ("kv1", 9, 3)]
    ]
    entry = {
        "anomaly": "server-crash",
        "text": "boom",
        "link": BUG,
        "until": "2999-01-01",
    }
    for folder, name, content in [
        (upgrade, "verdicts", [{"checker": "upgrade", "valid": True, "details": {"steps": steps}}]),
        (new, "known", [{**entry, "count": 2}]),
    ]:
        file = next(folder.rglob("results.json"))
        results = json.loads(file.read_text())
        file.write_text(json.dumps(results | {name: results[name] + content}))
    page = tmp_path / "page.html"
    code, text, _ = compare(old, new, "--upgrade", upgrade, "--out", page)
    assert code == ExitCode.VALID, text
    rows = [line.split() for line in text.splitlines()]
    assert ["pd1", "1", "of", "1", "7", "s", "2", "s"] in rows
    assert ["kv1", "2", "of", "2", "7", "s", "3", "s"] in rows
    assert re.search(r"tikv#1 \(server-crash\) +0 +1 +0\n", text)
    html = page.read_text()
    assert "tikv#1 (server-crash)" in html
    assert next(upgrade.glob("bank/2*")).name in html
    code, _, message = compare(old, new, "--upgrade", new)
    assert (code, message.count("\n")) == (ExitCode.USAGE, 1)
    assert "had no rolling upgrade" in message
    code, _, message = compare(new, old, "--upgrade", upgrade)
    assert code == ExitCode.USAGE
    assert "from v8.5.3 to v8.5.4" in message


def test_an_anomaly_during_the_upgrade_is_worse(compare, upgraded):
    old, new, upgrade = upgraded("old", ""), upgraded("same", "", "v8.5.4"), upgraded("slow", "v8.5.4")
    file = next(upgrade.rglob("results.json"))
    results = json.loads(file.read_text())
    results["verdicts"][0] |= {"valid": False, "counts": {"lost-update": 1}}
    file.write_text(json.dumps(results | {"valid": False, "exit_code": 1}))
    code, text, _ = compare(old, new, "--upgrade", upgrade)
    assert code == ExitCode.ANOMALY
    assert "lost-update during the upgrade" in text


def test_a_pattern_selects_runs(compare, sets):
    code, text, _ = compare(f"{sets}/old/*/*seed[0-3]", f"{sets}/old/*/*seed[4-6]", "--format", "json")
    assert code == ExitCode.UNKNOWN
    assert [len(json.loads(text)[side]["runs"]) for side in "ab"] == [4, 3]
