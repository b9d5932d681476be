"""The commands that people wait for import no heavy library."""

import json
import re
import subprocess
import sys

import pytest

HEAVY = {"asyncio", "docker", "httpx", "jinja2", "matplotlib", "networkx", "pandas", "scipy"}
HISTORIES = {
    "register": ("write", 1),
    "list-append": ("txn", [["append", 0, 1]]),
}


def imported_by(*arguments, code=0):
    """Also by the child process in which a check runs."""
    command = [sys.executable, "-X", "importtime", "-m", "quorumquake", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == code
    return set(re.findall(r"^import time:.*\| +([\w.]+)", done.stderr, re.MULTILINE))


@pytest.mark.parametrize("option", ["--version", "--help"])
def test_the_parser_imports_nothing_heavy(option):
    found = imported_by(option)
    assert "quorumquake" in found
    assert not found & (HEAVY | {"numpy"})


@pytest.mark.long
@pytest.mark.parametrize("kind", HISTORIES)
def test_a_small_check_imports_nothing_heavy(tmp_path, kind):
    f, value = HISTORIES[kind]
    file = tmp_path / "history.jsonl"
    entries = [{"type": each, "process": 0, "f": f, "value": value} for each in ("invoke", "ok")]
    lines = [json.dumps({"index": index, "time": index, **entry}) for index, entry in enumerate(entries)]
    file.write_text("\n".join(lines) + "\n")
    found = imported_by("check", str(file), "--kind", kind)
    assert "numpy" in found
    assert "quorumquake.cluster" not in found
    assert found & HEAVY == (set() if kind == "register" else {"networkx"})


@pytest.mark.long
def test_a_small_check_explains_its_anomalies_without_scipy(tmp_path):
    txns = [[["w", "x", 1], ["w", "y", 1]], [["r", "x", 1], ["w", "z", 1]], [["r", "z", 1], ["r", "y", None]]]
    entries = [
        {"type": each, "process": process, "f": "txn", "value": value}
        for process, value in enumerate(txns)
        for each in ("invoke", "ok")
    ]
    file = tmp_path / "history.jsonl"
    file.write_text("".join(json.dumps({"index": at, "time": at, **each}) + "\n" for at, each in enumerate(entries)))
    assert imported_by("check", str(file), "--model", "transactional-causal", code=1) & HEAVY == {"networkx"}


@pytest.mark.long
def test_a_run_without_figures_and_its_check_import_only_what_they_need(tmp_path):
    found = imported_by("run", "bank", "--seed", "1", "--nemesis", "none", "--time-limit", "3", "--out", str(tmp_path))
    assert not found & {"matplotlib", "scipy"}
    assert "QUORUMQUAKE_NO_FIGURES was set" in (tmp_path / "latest" / "report.html").read_text()
    found = imported_by("check", str(tmp_path / "latest"))
    assert "quorumquake.harness.features.catalogue" in found
    rooms = ("sim", "tikv", "linux", "sql.cluster", "sql.store", "hosts.cluster", "hosts.docker", "http")
    assert not found & {"docker", *(f"quorumquake.cluster.{room}" for room in rooms)}
