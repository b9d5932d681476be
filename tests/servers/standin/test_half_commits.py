"""Partial commits of the real tikv-client, on a fake PD and TiKV whose region lookups fail during commits.

The fake store is correct, unless an option makes it miss write conflicts. These tests say nothing about TiKV itself.
"""

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from quorumquake.harness.history.history import History
from tests.support import forked
from tests.support.needs import GO_ENVIRONMENT, need_go, need_tikv_client
from tests.support.paces import until_enough
from tests.support.ports import free_port

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("fake-cluster")]

SOURCES = Path(__file__).parents[2] / "support" / "standin" / "fake"
DROPS = ("-drop-prewrites", "15", "-drop-commits", "15")
LOAD = ("--client", "tikv-client", "--nemesis", "none", "--time-limit", "2", "--rate", "100")


@pytest.fixture(scope="session")
def fake_cluster_program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    need_tikv_client()
    program = tmp_path_factory.mktemp("fake") / "fake"
    built = subprocess.run(
        [need_go(), "build", "-o", program, "."],
        cwd=SOURCES,
        env=GO_ENVIRONMENT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert built.returncode == 0, built.stderr[-2000:]
    return program


@pytest.fixture
def fake_cluster(fake_cluster_program: Path) -> Iterator[Callable[..., str]]:
    """Return a function that starts the fake cluster with the given options and returns its URL."""
    running: list[subprocess.Popen[str]] = []

    def start(*options: str) -> str:
        address = f"127.0.0.1:{free_port()}"
        words = [str(fake_cluster_program), "-listen", address, *options]
        running.append(subprocess.Popen(words, stdout=subprocess.PIPE, text=True))
        assert running[-1].stdout.readline() == "ready\n"
        return f"pd://{address}"

    yield start
    for process in running:
        process.kill()
        process.wait()
        process.stdout.close()


def quorumquake(*words: str) -> tuple[int, dict]:
    ran = forked.quorumquake(*words, "--format", "json", prepare=partial(until_enough, operations=120))
    assert ran.stdout, ran.stderr
    return ran.returncode, json.loads(ran.stdout)


def bank(url: str, out: Path, *more: str) -> tuple[int, dict]:
    return quorumquake("run", "bank", "--cluster", url, *LOAD, "--out", str(out), *more)


def verdict(summary: dict, checker: str) -> dict:
    return next(found for found in summary["verdicts"] if found["checker"] == checker)


def test_partial_commits_are_reported_as_client_anomalies_only(fake_cluster, tmp_path):
    code, summary = bank(fake_cluster("-drop-prewrites", "4"), tmp_path, "--readback", "1")
    assert code == 3, summary
    assert [found["checker"] for found in summary["verdicts"] if found["valid"] is not True] == ["client-anomaly"]
    anomalies = summary["anomalies"]
    assert {anomaly["name"] for anomaly in anomalies} == {"half-commit"}
    explanations = [anomaly["explanation"] for anomaly in anomalies]
    assert any("nothing of it is there" not in text for text in explanations)  # a dropped prewrite leaves a part
    assert "Client anomaly" in Path(summary["report"]).read_text()

    lines = [json.loads(line) for line in (Path(summary["run"]) / "history.jsonl").read_text().splitlines()]
    for anomaly in anomalies:
        transfer = lines[anomaly["ops"][0]]
        assert transfer["f"] == "transfer"
        assert f"T{transfer['value']['id']} " in anomaly["explanation"]
        assert {lines[index]["value"]["of"] for index in anomaly["ops"][1:]} == {transfer["value"]["id"]}

    # The same run with the other values of the option.
    spec = Path(summary["run"]) / "spec.json"
    for choice, expected in (("fail", 1), ("ignore", 0)):
        spec.write_text(json.dumps(json.loads(spec.read_text()) | {"client_anomalies": choice}))
        assert quorumquake("check", summary["run"])[0] == expected


def test_other_workloads_blame_the_client_for_dropped_writes(fake_cluster, tmp_path):
    words = ["run", "set", "--cluster", fake_cluster(*DROPS), *LOAD, "--readback", "1", "--out", str(tmp_path)]
    code, summary = quorumquake(*words)
    assert code == 3, summary
    assert verdict(summary, "client-anomaly")["counts"]["half-commit"] > 0


COLLECTS = ("-collect", "10")  # another program moves the safe point to the tenth commit


def beside_collector(workload: str, url: str, out: Path, *more: str) -> tuple[int, dict, dict]:
    """Return the exit code, the summary, and the details of the verdict on the readbacks."""
    code, summary = quorumquake("run", workload, "--cluster", url, *LOAD, "--readback", "1", "--out", str(out), *more)
    results = json.loads((Path(summary["run"]) / "results.json").read_text())
    return code, summary | {"warnings": results["warnings"]}, verdict(results, "client-anomaly")["details"]


@pytest.mark.parametrize(("workload", "more"), [("bank", ()), ("append", ("--epoch-size", "100"))])
def test_readbacks_below_the_safe_point_of_another_program_are_dropped(workload, more, fake_cluster, tmp_path):
    url = fake_cluster(*COLLECTS)
    _, summary, details = beside_collector(workload, url, tmp_path, "--client-anomalies", "fail", *more)
    assert summary["anomalies"] == []
    assert {each["checker"] for each in summary["verdicts"] if each["valid"] is not True} <= {"coverage"}
    assert details["read_back"] == details["whole"]
    (warning,) = (text for text in summary["warnings"] if "dropped" in text)
    assert warning.startswith(f"{details['below_safe_point']} reads of old snapshots were dropped")


def test_a_write_that_is_dropped_above_the_safe_point_is_still_found(fake_cluster, tmp_path):
    url = fake_cluster("-collect", "3", "-drop-commits", "3")
    code, summary, details = beside_collector("append", url, tmp_path, "--client-anomalies", "fail")
    assert code == 1, summary
    assert details["half"] > 0 < details["below_safe_point"]
    history = History.load(summary["run"])
    safe_point = max((op.ext or {}).get("safe_point", 0) for op in history.ops())  # the first readbacks may precede it
    halves = [anomaly for anomaly in summary["anomalies"] if anomaly["name"] == "half-commit"]
    readbacks = [history.op(int(history.pair[anomaly["ops"][1]])) for anomaly in halves]
    read_at = [max(commit["ts"] for commit in readback.value["commits"]) for readback in readbacks]
    assert all(readback.ext["safe_point"] < ts for readback, ts in zip(readbacks, read_at, strict=True))
    assert 0 < safe_point < max(read_at)


def test_dropped_readbacks_excuse_no_lost_update(fake_cluster, tmp_path):
    code, summary, details = beside_collector("append", fake_cluster(*COLLECTS, "-miss-conflicts", "1"), tmp_path)
    assert (code, details["half"]) == (1, 0), summary


def test_anomalies_of_readbacks_are_unknown_if_pd_hides_the_safe_point(fake_cluster, tmp_path):
    url = fake_cluster(*COLLECTS, "-hide-safe-point")
    code, summary, _ = beside_collector("bank", url, tmp_path, "--client-anomalies", "fail")
    assert (code, summary["anomalies"]) == (3, [])
    assert "PD did not reveal the safe point" in verdict(summary, "strict-serializability")["note"]
    assert quorumquake("check", str(shutil.copy(Path(summary["run"]) / "history.jsonl", tmp_path)))[0] == 3
