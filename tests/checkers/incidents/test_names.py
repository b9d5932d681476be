"""Incidents call nodes as faults do, and say in a sentence what each kind of fault did."""

import gzip
import json
import re
from copy import replace

import pytest

from quorumquake.checkers.incidents.coincidences import coincidences
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import judge_run
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.registry import FAULTS


def sentence(kind, plan, targets=("kv5",), *, verified=True):
    lasting = kind not in FAULTS or isinstance(FAULTS[kind], LastingFault)
    fault = InjectedFault(kind, 2 * SECOND, 9 * SECOND, lasting, True, list(targets), plan, {}, verified)
    (found,) = coincidences([fault], 0, 10 * SECOND)
    return found


@pytest.mark.parametrize(
    ("kind", "plan", "words"),
    [
        ("store-replacement", {}, "additional store"),
        ("pause", {"on": "region-leader"}, "region's leader"),
        ("partition", {"shape": "one-way"}, "one direction"),
        ("partition", {"shape": "ring"}, "links"),
        ("zone-loss", {"how": "dead"}, "zone of kv5 was down"),
        ("own:fail{over}", {}, "fail{over} on kv5"),
    ],
)
def test_the_sentence_follows_the_plan(kind, plan, words):
    assert words in sentence(kind, plan)
    assert "2.0 s to 9.0 s" in sentence(kind, plan)


def test_an_unverified_fault_is_only_named():
    assert "nothing proves" in sentence("kill", {}, verified=False)


def test_a_store_that_joined_has_its_address_in_the_history_and_a_shared_address_has_no_name():
    from quorumquake.checkers.incidents.node_names import node_names

    evidence = {"verified": True, "measured": {"address": "10.0.0.5:1"}}
    values = ({"id": 1}, {"id": 1, "targets": ["kv5"], "evidence": evidence})
    ops = [Op(0, 0, NEMESIS, INFO, "start-store-replacement", value) for value in values]
    described = {
        "nodes": {"kv1": "10.0.0.1:1", "kv2": "same:1", "kv3": "same:1", "kv4": [4]},
        "advertised": {"kv1": "a:1"},
    }
    names = node_names(described, History.from_ops(ops, PlainEncoder()))
    assert names == {"10.0.0.1:1": "kv1", "a:1": "kv1", "10.0.0.5:1": "kv5"}


@pytest.mark.long
def test_a_history_with_addresses_has_the_incidents_of_one_with_names(tmp_path):
    """Real clients record addresses, so the test puts some into the history of a simulated run."""
    spec = make_spec("bank", seed=1, out=str(tmp_path), bug="read-skips-lock", time_limit=6, epoch_size=200)
    done = run(replace(plan_run(spec), needs_report=lambda *_: False))
    folder, named = done.folder, done.results.incidents
    assert any(re.search(r"kv\d", " ".join([each.sentence, *each.details])) for each in named)

    def with_addresses(text):
        return re.sub(rb'\["kv(\d)","(leader|follower|stale)"\]', rb'["10.0.0.\1:20160","\2"]', text)

    for path in folder.path.rglob("history.jsonl*"):
        with (gzip.open if path.suffix == ".gz" else open)(path, "rb") as file:
            text = with_addresses(file.read())
        path.write_bytes(gzip.compress(text) if path.suffix == ".gz" else text)
    assert "10.0.0." in str(judge_run(folder)[0].incidents)
    content = json.loads(folder.spec.read_text())
    content["description"]["nodes"] = {f"kv{n}": f"10.0.0.{n}:20160" for n in range(1, 6)}
    folder.spec.write_text(json.dumps(content))
    assert judge_run(folder)[0].incidents == named
