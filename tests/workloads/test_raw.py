"""The workload ``raw``: whom it blames, and where it may run. tests/real has it on TiKV."""

import asyncio
import gzip
import re
import time
from pathlib import Path

import msgspec
import pytest

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.api.raw import RawAnswer
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import probe
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.harness.check.one_history import Check
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.deep.padding import PaddedStore, Padding
from quorumquake.harness.feature.services import collects_garbage
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import features_of
from quorumquake.reports.words.verdicts import headline
from tests.support import properties
from tests.workloads.raw_model import Model, history_on

AT_PD = {"cluster": "pd://127.0.0.1:1", "client": "client-go"}  # no test connects to it
IN_DOCKER = {"cluster": "docker", "client": "client-go", "nemesis": "none"}
TIKV, LIBRARY = "registers", "client-errors"


def verdicts_on(history, **options):
    spec = make_spec("raw", raw_cluster=True, **AT_PD, **options)
    results = Check(features_of(spec), deadline=time.process_time() + 20).history(history)
    return {each.checker: each for each in results.verdicts if each.checker in (TIKV, LIBRARY)}


def blamed(history, **options):
    return {name: each.valid for name, each in verdicts_on(history, **options).items() if each.valid is not True}


def one_after_another(*calls):
    ops = []
    for process, (f, value, outcome, ext) in enumerate(calls):
        ops += [Op(0, 0, process, INVOKE, f, value), Op(0, 0, process, outcome, f, value, ext=ext or None)]
    return History.from_ops(ops)


def get(value, key=0):
    return "get", [[key, value]], OK, {}


def put(value, outcome=OK, **ext):
    return "put", [[0, value]], outcome, ext


def not_swapped(expected, new, *, found, attempts):
    return "cas", [[0, [expected, new]]], INFO if attempts else FAIL, {"found": found, "attempts": [attempts]}


def batch(*attempts):
    return "batch-put", [[0, 1], [1, 1]], OK, {"attempts": attempts}


OF_TIKV, OF_LIBRARY = {TIKV: False}, {LIBRARY: "unknown"}
LOST_SWAP = ("cas", [[0, [1, 2]]], INFO, {"attempts": [1]})
CASES = {
    "no operation": ([("get", [[0, None]], FAIL, {})], {}),
    "a repeat that does not show": ([put(1, attempts=[2]), put(2), get(2)], {}),
    "a repeated put shows again": ([put(1, attempts=[2]), put(2), get(1)], OF_LIBRARY),
    "a single put shows again": ([put(1), put(2), get(1)], OF_TIKV),
    "a put shows more often than it was sent": ([put(1, attempts=[2]), put(2), get(1), put(3), get(1)], OF_TIKV),
    "a put without an answer shows late": ([put(1, INFO, attempts=[1]), put(2), get(1)], {}),
    "the same shows twice": ([put(1, INFO, attempts=[1]), get(1), put(2), get(1)], OF_TIKV),
    "a put of a killed client shows twice": ([put(1, INFO), get(1), put(2), get(1)], OF_LIBRARY),
    "a put that TiKV refused shows": ([put(1, FAIL, attempts=[0]), get(1)], OF_TIKV),
    "a repeated delete shows again": ([("delete", [[0, None]], OK, {"attempts": [2]}), put(1), get(None)], OF_LIBRARY),
    "a repeated swap finds its own value": ([put(1), not_swapped(1, 2, found=2, attempts=1)], OF_LIBRARY),
    "a repeated swap shows later": ([put(1), not_swapped(2, 3, found=1, attempts=1), put(2), get(3)], OF_LIBRARY),
    "a repeated swap has not swapped": ([put(1), not_swapped(7, 2, found=1, attempts=1), get(1)], {}),
    "a late swap needs a late put": ([put(1, attempts=[2]), LOST_SWAP, put(3), get(3), get(2)], OF_LIBRARY),
    "a single swap finds its own value": ([put(1), not_swapped(1, 2, found=2, attempts=0)], OF_TIKV),
    "a swap finds an old value": ([put(1), put(2), not_swapped(2, 3, found=1, attempts=0)], OF_TIKV),
    "a swap refuses the value that it expects": ([put(1), not_swapped(1, 2, found=1, attempts=0)], OF_TIKV),
    "the repeated key of a batch shows again": ([batch(2, 1), put(2), get(1)], OF_LIBRARY),
    "its other key shows again": ([batch(1, 2), put(2), get(1)], OF_TIKV),
    "half of a batch without an answer": ([("batch-put", [[0, 1], [1, 1]], INFO, {}), get(1), get(None, 1)], {}),
    "a scan misses a key": ([batch(1, 1), ("scan", [[0, 1], [1, None]], OK, {})], OF_TIKV),
    "a stale read beside a repeat": ([put(1), not_swapped(1, 2, found=2, attempts=1), put(3), get(1)], OF_TIKV),
}


@pytest.mark.parametrize("case", CASES)
def test_the_library_is_blamed_only_for_what_its_attempts_explain(case):
    calls, expected = CASES[case]
    assert blamed(one_after_another(*calls)) == expected


@pytest.mark.parametrize(("option", "expected"), [("fail", {LIBRARY: False}), ("ignore", {})])
def test_the_option_decides_on_the_library_and_never_on_tikv(option, expected):
    repeated, single = (one_after_another(put(1, attempts=[n]), put(2), get(1)) for n in (2, 1))
    assert (blamed(repeated, client_anomalies=option), blamed(single, client_anomalies=option)) == (expected, OF_TIKV)


def recorded(name):
    """Return the beginning of a run on a real TiKV. In ``lease``, we had planted a lease that never expires."""
    lines = gzip.decompress((Path(__file__).parent / "raw_histories" / f"{name}.jsonl.gz").read_bytes())
    return msgspec.json.Decoder(Op).decode_lines(lines)


@pytest.mark.parametrize(("name", "expected"), [("kill", {}), ("requests", OF_LIBRARY), ("lease", OF_TIKV)])
def test_the_blame_in_a_run_on_a_real_tikv(name, expected):
    assert blamed(History.from_ops(recorded(name))) == expected


def test_the_headline_names_the_library():
    spec = make_spec("raw", raw_cluster=True, **AT_PD)
    results = Check(features_of(spec)).history(History.from_ops(recorded("requests")))
    results.verdicts = [each for each in results.verdicts if each.checker != "coverage"]  # it has no final phase
    assert re.match("Client anomaly.*repeated writes", headline(results))


def test_an_anomaly_names_the_operations_of_the_raw_history():
    history = one_after_another(batch(1, 1), put(2), ("scan", [[1, 1], [0, 1]], OK, {}))
    (anomaly,) = verdicts_on(history)[TIKV].anomalies
    assert anomaly.ops == [0, 2, 4]
    assert "the read of 1 from key 0 by process 2 (index 4)" in anomaly.explanation


def test_a_value_that_is_no_list_of_keys_is_refused():
    with pytest.raises(UsageError, match="list of keys"):
        verdicts_on(one_after_another(("put", 1, OK, {})))


@pytest.mark.parametrize("seed", range(properties.SEEDS))
@pytest.mark.parametrize(("lost", "expected"), [(0, {}), (0.2, OF_LIBRARY)])
def test_a_sound_store_is_never_blamed(seed, lost, expected):
    assert blamed(history_on(PaddedStore(Model(seed, lost), Padding("20")), 400, seed)) == expected


class Saboteur(Model):
    """From the 150th call on, it acknowledges some calls of one kind without making them."""

    def __init__(self, call):
        super().__init__(0, 0.05)
        self.call, self.calls = call, 0

    async def raw(self, call, pairs, limit=None):
        self.calls += 1
        if call == self.call and self.calls > 150 and self.random.random() < 0.3:
            return RawAnswer([], [1] * (1 if call == "cas" else len(pairs)))
        return await super().raw(call, pairs, limit)


@pytest.mark.long
@pytest.mark.parametrize("call", ["get", "batch-get", "scan", "put", "batch-put", "delete", "batch-delete", "cas"])
def test_a_store_that_skips_a_call_is_blamed_among_repeated_writes(call):
    assert blamed(history_on(Saboteur(call), 400)) == OF_TIKV


@pytest.mark.long
def test_repeated_writes_do_not_keep_the_search_from_an_anomaly_at_the_end():
    ops = list(history_on(Model(0, 0.1), 2500, keys=2).ops())
    late = [Op(0, ops[-1].time, 10**6, kind, "get", [[0, 2], [1, 3]]) for kind in (INVOKE, OK)]
    assert verdicts_on(History.from_ops([*ops, *late]))[TIKV].details["keys_broken"] == 2


@pytest.mark.parametrize(
    ("workload", "options", "hint"),
    [
        ("raw", {}, "needs a real TiKV"),
        ("raw", AT_PD, "--raw-cluster"),
        ("raw", {**AT_PD, "raw_cluster": True, "client": "tikv-client"}, "--client client-go"),
        ("raw", {**AT_PD, "raw_cluster": True, "commit": "async"}, "--commit is for transactions"),
        ("raw", {**AT_PD, "raw_cluster": True, "nemesis": "commit-deadline"}, "is for transactions"),
        ("raw", {**AT_PD, "raw_cluster": True, "api_version": 2}, "--api-version needs --cluster docker"),
        ("bank", {**AT_PD, "raw_cluster": True}, "only the workload raw"),
    ],
)
def test_raw_keys_and_transactions_do_not_meet(workload, options, hint):
    with pytest.raises(UsageError, match=hint):
        plan_run(make_spec(workload, **options))


@pytest.mark.parametrize(("version", "hint"), [("V2", "--keyspace NAME"), ("V1", "omit --keyspace")])
def test_the_probe_makes_only_a_raw_call_and_knows_the_wrong_api_version(version, hint):
    class Refuses:
        async def raw(self, *_):
            raise UnavailableBeforeCommit(f"Api version in request does not match, cmd: raw_get, storage: {version},")

    asyncio.run(probe(Model(0, 0), ["pd"]))
    with pytest.raises(EnvironmentFailure, match=hint):
        asyncio.run(probe(Refuses(), ["pd"]))


def test_a_deep_run_pads_the_values_and_collects_no_garbage():
    spec = make_spec("raw", deep=True, **IN_DOCKER)
    assert (spec.padded_to, collects_garbage(features_of(spec))) == ("mixed", False)


@pytest.mark.parametrize(("version", "keyspace"), [(None, ""), (1, ""), (2, "DEFAULT")])
def test_the_api_version_reaches_the_stores_and_the_clients(version, keyspace):
    spec = make_spec("raw", api_version=version, **IN_DOCKER)
    assert Access.of(spec) == Access(keyspace=keyspace, raw=True)
    assert (b"api-version = 2" in config_of(spec.docker, "tikv")) == bool(keyspace)


def test_the_borders_of_regions_are_encoded_only_in_a_keyspace(monkeypatch):
    async def keyspace():
        return {"id": 7}

    api, found = PdApi(["127.0.0.1:1"]), []
    monkeypatch.setattr(api, "keyspace", keyspace)
    for access in (Access(raw=True), Access(keyspace="files", raw=True)):
        api.use_keys_of(access)
        asyncio.run(api.key_prefix())
        found.append(api.encode(b"key"))
    asyncio.run(api.close())
    assert found == [b"key", encode_key(b"r\0\0\7key")]


class OffByOne(Model):
    async def raw(self, call, pairs, limit=10_240):
        return await super().raw(call, pairs, limit - 1)


class EndsKeysAtZero(Model):
    def apply(self, key, *rest):
        return super().apply(key.rstrip(b"\0"), *rest)


@pytest.mark.long
@pytest.mark.parametrize(("store", "expected"), [(Model, {}), (OffByOne, OF_TIKV), (EndsKeysAtZero, OF_TIKV)])
def test_only_extreme_arguments_show_a_mistake_at_an_edge(store, expected):
    assert blamed(history_on(store(1, 0), 300, keys=20)) == {}
    assert blamed(history_on(store(1, 0), 300, keys=20, arguments="extreme")) == expected
