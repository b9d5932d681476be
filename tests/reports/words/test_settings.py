"""A report shows the settings that applied, and no others."""

import dataclasses
import json
import shlex
from pathlib import Path

import msgspec
import pytest

from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.words.run_facts import applied_command, applied_settings

ALWAYS = "workload cluster nemesis time-limit concurrency rate seed out "
SIMULATION = "timing nodes latency "
PD, SQL, SERVICE = "pd://127.0.0.1:1", "postgresql://root@127.0.0.1:1/test", "http://127.0.0.1:1"  # never connected to
MAPPING = Path(__file__).parents[3] / "examples/payments/payments.toml"
RUNS = [
    ({}, SIMULATION),
    ({"nemesis": "kill", "read_from": "stale"}, SIMULATION + "nemesis-interval read-from staleness"),
    ({"nemesis": "stale-lease"}, SIMULATION + "nemesis-interval lease-step"),
    ({"cluster": SQL, "isolation": "serializable"}, "isolation"),
    ({"cluster": PD, "client": "tikv-client"}, "client readback client-anomalies"),
    ({"cluster": "docker:kept", "client": "client-go", "commit": "async"}, "client readback client-anomalies commit"),
    (
        {"cluster": "docker", "client": "client-go"},
        "client readback client-anomalies pd kv pd-image kv-image version subnet",
    ),
    ({"target": "asgi:a:b"}, SIMULATION + "target"),
    ({"target": SERVICE, "trace_url": "http://a/{trace_id}"}, "target trace-url"),
    ({"target": SERVICE, "cluster": PD}, "target"),
]


def stored(spec):
    return json.loads(msgspec.json.encode(spec)) | {"command": spec.command_line()}


@pytest.mark.parametrize(("options", "shown"), RUNS)
def test_each_kind_of_run_has_its_own_settings(options, shown):
    if "target" in options:
        options, shown = options | {"mapping": MAPPING}, f"{shown} mapping"
    spec = make_spec("http" if "target" in options else "bank", **{"nemesis": "none", **options})
    assert set(applied_settings(stored(spec))["Options"]) == set((ALWAYS + shown).split())
    words = shlex.split(applied_command(stored(spec)))
    assert {word[2:] for word in words if word.startswith("--")} - {"workload-opt"} <= set((ALWAYS + shown).split())


def test_the_shorter_command_repeats_the_run(capsys):
    """An idle option stays in it if it has another value than its default."""
    spec = make_spec("bank", nemesis="none", nemesis_interval="50s")
    command = applied_command(stored(spec))
    assert len(command) < len(spec.command_line())
    invoke([*shlex.split(command)[1:], "--dry-run"])
    assert capsys.readouterr().out.splitlines()[0] == f"# {spec.command_line()}"


def test_a_scenario_draws_neither_faults_nor_operations():
    spec = dataclasses.replace(make_spec("bank", nemesis="kill"), faults=(), operations=())
    assert not {"nemesis-interval", "rate"} & set(applied_settings(stored(spec))["Options"])


def test_a_recorded_run_on_postgresql_names_nothing_of_tikv():
    file = Path(__file__).parents[2] / "compat/runs/fc6b3d7/append/20261225T000000Z-seed3/spec.json"
    spec = json.loads(file.read_text())
    groups = applied_settings(spec)
    assert groups["Cluster"]["client"] == "asyncpg 0.32.0"
    assert not {"nodes", "client", "commit"} & set(groups["Options"])
    assert "tikv" not in f"{groups} {applied_command(spec)}".lower()
