"""The header of the reports: date, cluster, versions and client."""

import json

import pytest

from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.run.html import write_report
from quorumquake.reports.words.run_facts import merged_facts, run_facts
from quorumquake.reports.words.run_facts import tested_build as build_of
from tests.reports import made

DOCKER = {
    "kind": "docker",
    "nodes": dict.fromkeys(("pd1", "kv1", "kv2", "kv3"), "198.18.0.1:2379"),
    "images": {"pd": "pingcap/pd:v8.5.4", "kv": "own/tikv:v8.5.4"},
    "client": "client-go 2.0.7",
    "pd_version": "v8.5.4",
    "stores": {"kv1": "8.5.4", "kv2": "8.5.4", "kv3": "8.5.3"},
}
EXTERNAL = {
    "kind": "external",
    "pd": ["127.0.0.1:2379"],
    "client": "tikv-client 0.0.4",
    "pd_version": "v7.1.0",
    "stores": [{"id": 1, "version": "7.1.0"}],
}


def folder_of(base, description, name="20260102T030405Z-seed7"):
    folder = RunFolder(base / name)
    folder.path.mkdir()
    folder.write_json(folder.spec, {"versions": {"quorumquake": "0.1.0"}, "description": description})
    return folder


def test_a_run_through_tidb_names_its_release(tmp_path):
    folder = folder_of(tmp_path, DOCKER | {"tidb": {"tidb1": "8.5.8", "tidb2": "8.5.8"}})
    assert "TiDB 8.5.8" in run_facts(folder)["versions"]
    assert "TiDB 8.5.8" in build_of(folder)


def test_a_cluster_in_docker_has_images_and_measured_versions(tmp_path):
    assert run_facts(folder_of(tmp_path, DOCKER)) == {
        "date": "2026-01-02 03:04 UTC",
        "cluster": "Docker, 1 x pingcap/pd:v8.5.4 and 3 x own/tikv:v8.5.4",
        "versions": "TiKV 8.5.3 and 8.5.4, PD 8.5.4, quorumquake 0.1.0",
        "client": "client-go 2.0.7",
    }


def test_a_renamed_folder_has_the_date_of_its_logs(tmp_path):
    folder = folder_of(tmp_path, EXTERNAL, "renamed")
    assert "date" not in run_facts(folder)
    folder.write_origin(made.EPOCH_NS)
    assert run_facts(folder) == {
        "date": "2026-11-23 11:17 UTC",
        "cluster": "pd://127.0.0.1:2379, 1 store",
        "versions": "TiKV 7.1.0, PD 7.1.0, quorumquake 0.1.0",
        "client": "tikv-client 0.0.4",
    }


@pytest.mark.long
def test_the_header_of_a_report_has_the_facts(tmp_path):
    folder = made.real_folder(tmp_path)
    folder.write_json(folder.spec, made.spec(cluster="docker", description=DOCKER))
    header = (
        write_report(folder, History.load(folder.path)).read_text().partition("<header")[2].partition("</header")[0]
    )
    assert run_facts(folder)
    for name, fact in run_facts(folder).items():
        assert f"<span>{name}: {fact}</span>" in header


def test_several_runs_have_a_period_and_all_versions():
    runs = [
        {"date": day, "versions": f"TiKV {version}"}
        for day, version in (("2 UTC", "8"), ("1 UTC", "7"), ("3 UTC", "8"))
    ]
    assert merged_facts(runs) == {"date": "1 to 3 UTC", "versions": "TiKV 8; TiKV 7"}
    assert merged_facts(runs[:1]) == runs[0]


@pytest.mark.parametrize("odd", [None, 7, [], "x", {"kind": [7], "stores": 7, "images": {"pd": None}, "pd": "x"}])
def test_a_damaged_spec_leaves_facts_out(tmp_path, odd):
    folder = folder_of(tmp_path, odd, "99999999T999999Z")
    assert set(run_facts(folder)) <= {"versions", "cluster"}
    folder.spec.write_text(json.dumps([odd]))
    assert run_facts(folder) == {}
