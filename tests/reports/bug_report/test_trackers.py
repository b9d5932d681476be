"""``bug-report`` names the repository that the verdict blames, and uses its headings."""

import json

import pytest

from quorumquake.harness.cli import guarded, invoke
from tests.support.relabelled_runs import USERS_CLUSTER, edit_json

NODES = {"alpha": "pd.invalid:2379", "pd7": "kv.invalid:20160", "beta": "other.invalid:1"}
CLUSTER = USERS_CLUSTER["description"] | {"pd": ["pd.invalid:2379"], "nodes": NODES}
OF_TIKV, OF_PD, OF_LIBRARY = "version of TiKV", "version of PD", "Versions of the library"


def verdict(checker, name, nodes=(), **more):
    anomaly = {"name": name, "ops": [], "explanation": name, "end_ns": 5, "facts": {"nodes": nodes}}
    return {"checker": checker, "valid": False, "anomalies": [anomaly], "counts": {name: 1}, **more}


def crash(node, name="server-crash"):
    exits = [
        {"time": time, "node": server, "exit_code": 1, "cause": "crash"} for time, server in ((1, "kv2"), (5, node))
    ]
    return verdict("servers", name, [node], details={"exits": exits})


@pytest.fixture(scope="module")
def stored(copy_of_invalid_run, tmp_path_factory):
    folder = copy_of_invalid_run(tmp_path_factory.mktemp("stored") / "run")
    folder.history.write_text("{\n")  # saves the time for report.html
    return folder, json.loads(folder.spec.read_text()) | {"description": CLUSTER, "change_feed": False}


GAP = {"checker": "relay", "valid": True, "assumed": ["the tap has missed requests"]}
STORES = {"description": CLUSTER | {"stores": {"kv1": "8.5.3"}}, "change_feed": True}


@pytest.mark.parametrize(
    ("verdicts", "spec", "advice", "heading"),
    [
        ([verdict("bank", "lost-update")], {}, "about TiKV: file it at https://github.com/tikv/tikv/", OF_TIKV),
        ([verdict("bank", "lost-update"), GAP], {}, "TiKV or the client library", OF_TIKV),
        ([verdict("tso", "duplicate-timestamp")], {"workload": "tso"}, "tikv/pd/", OF_PD),
        ([crash("pd1", "unreadable-data")], {}, "tikv/pd/", OF_PD),
        ([crash("alpha")], {}, "tikv/pd/", OF_PD),
        ([crash("pd7")], {}, "about TiKV", OF_TIKV),
        ([crash("beta")], {}, "TiKV or PD", OF_TIKV),
        ([crash("kv1")], STORES, "tikv#18498", OF_TIKV),
        ([verdict("client-errors", "false-failure")], {}, "tikv/client-go/", OF_LIBRARY),
        ([verdict("client-library", "x")], {"library": {"name": "client-rust"}}, "tikv/client-rust/", OF_LIBRARY),
        ([verdict("client-library", "x")], {"library": {"name": "mine"}}, "about mine: file it with", OF_LIBRARY),
        ([verdict("client-anomaly", "half-commit")], {"client": "tikv-client"}, "tikv/client-py/", OF_LIBRARY),
        ([verdict("client-anomaly", "half-commit")], {}, "TiKV or the client library", OF_TIKV),
    ],
)
def test_the_report_goes_to_the_project_that_is_to_blame(stored, capsys, *, verdicts, spec, advice, heading):
    folder, usual = stored
    spec = usual | spec | ({"workload_options": {}} if "workload" in spec else {})
    folder.spec.write_text(json.dumps(spec))
    edit_json(folder.results, verdicts=verdicts, incidents=[], workload=spec["workload"])
    assert guarded(lambda: invoke(["bug-report", str(folder.path)])) == 0
    assert advice in " ".join(capsys.readouterr().err.split())
    text = (folder.path / "bug-report.md").read_text()
    assert [heading for heading in (OF_TIKV, OF_PD, OF_LIBRARY) if heading in text] == [heading]
    assert all(part in text for part in ("quorumquake run", "clients: ", "versions: "))
