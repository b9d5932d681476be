"""What a hosts file allows, and where it may come from. Nothing is connected."""

import asyncio
import contextlib
import dataclasses
import itertools
import json
from pathlib import Path

import httpx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.hosts.inventory.file import HostsFile, hosts_text, read_hosts
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.pd.operations import PdFaults
from quorumquake.cluster.tikv.pd.scoped import ScopedPdApi
from quorumquake.harness.check.stored_run import read_spec, write_spec
from quorumquake.harness.config.given_options import read_file
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.nemesis.blast_radius import admit
from quorumquake.nemesis.fault import Injection
from quorumquake.nemesis.situation import NotApplicable
from tests.cluster.virtual_time import in_virtual_time
from tests.support.properties import examples

URL = "pd://127.0.0.1:1"
FAILOVER = '[faults.failover]\nstart = "a"\nverify = "b"\n'


def node(name, role, host, port):
    place = f'address = "127.0.0.{host}"\nports = [{port}]\nreach = "ssh://127.0.0.{host}"\nunit = "{role}-{port}"'
    return f'[nodes.{name}]\nrole = "{role}"\n{place}\n'


def tiup(pds=3, stores=3, hosts=3):
    members = [node(f"pd{n + 1}", "pd", 1 + n % hosts, 2379 + n) for n in range(pds)]
    return "".join([*members, *(node(f"kv{n + 1}", "tikv", 1 + n % hosts, 20160 + n) for n in range(stores))])


def planned(folder, text, workload="bank", **options):
    (folder / "hosts.toml").write_text(text)
    return plan_run(make_spec(workload, **{"cluster": URL, "hosts": str(folder / "hosts.toml"), "seed": 1, **options}))


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("role", "rolle", r"\[nodes.pd1\]: unknown key 'rolle'; did you mean 'role'"),
        ("[2379]", "2379", r"\[nodes.pd1\]: Expected `array`, got `int` - at `ports`"),
        ("[2379]", "[]", "ports must list"),
        ('"127.0.0.1"', '"pd1"', "must be an IPv4 address"),
        ("ssh://", "ssh://me:secret@", r'reach must be "ssh://\[USER@\]HOST\[:PORT\]" or "docker:"$'),
        ("ssh://127.0.0.1", "docker:", "docker: goes with container"),
        ('"pd-2379"', '"pd-*"', "unit must be the name"),
        ('"pd-2379"', '"--all"', "unit must be the name"),
        ('"tikv-20160"', '"pd-2379.service"', "pd1 and kv1 have the same server"),
        ("[20160]", "[2379]", "pd1 and kv1 have the same port"),
        ("[nodes.pd1]", '[nodes."a b"]', "a name consists of"),
        ("[nodes.pd1]", "mayority = true\n[nodes.pd1]", "did you mean 'majority'"),
        ("[nodes.pd1]", f'{FAILOVER}on = "pd9"\n[nodes.pd1]', r"\[faults.failover\]: unknown node 'pd9'"),
        ("[nodes.pd1]", f"{FAILOVER.replace('failover', 'kill')}[nodes.pd1]", "has the name of one of"),
    ],
)
def test_a_mistake_in_the_file_gets_a_sentence(tmp_path, old, new, words):
    with pytest.raises(UsageError, match=words):
        planned(tmp_path, tiup().replace(old, new, 1), nemesis="kill")


def test_a_drafted_file_reads_back(tmp_path):
    (tmp_path / "a.toml").write_text(f"cluster-id = {2**63 + 5}\n{tiup()}logs = ['/a \"b\"']\n")
    (tmp_path / "c.toml").write_text((tmp_path / "a.toml").read_text().replace('"tikv"', '"TiKV"'))
    assert read_hosts(tmp_path / "c.toml") == read_hosts(tmp_path / "a.toml")
    (tmp_path / "b.toml").write_text(hosts_text(read_hosts(tmp_path / "a.toml")))
    assert read_hosts(tmp_path / "b.toml") == read_hosts(tmp_path / "a.toml")


@pytest.mark.parametrize(
    ("text", "options", "words"),
    [
        (tiup(), {}, "name each fault that you allow"),
        (tiup(), {"nemesis": "all"}, "name each fault that you allow"),
        (tiup() + FAILOVER, {"nemesis": "failovr"}, "did you mean 'failover'"),
        (tiup(), {"nemesis": "membership"}, "no rolling restart"),
        (tiup(), {"nemesis": "clock"}, "not available here"),
        (tiup(hosts=1), {"nemesis": "partition"}, "all nodes share one address"),
        (tiup(hosts=2), {"nemesis": "kill,partition,pause", "time_limit": 10}, "need --time-limit 16s"),
        (tiup(pds=1, stores=2), {"nemesis": "kill"}, "possible on no node.*majority = true"),
        (tiup(), {"nemesis": "kill", "cluster": "sim"}, "--hosts needs a cluster that runs already"),
        (tiup(), {"nemesis": "kill", "workload": "placement"}, "does not change a cluster that it did not start"),
    ],
)
def test_what_is_not_allowed_is_refused_before_anything_connects(tmp_path, text, options, words):
    with pytest.raises((UsageError, EnvironmentFailure), match=words):
        planned(tmp_path, text, **options)


def test_schedule_moves_only_leaders_and_borders(tmp_path):
    assert set(planned(tmp_path, tiup(stores=5), nemesis="schedule").selection.kinds) == {
        "leader-transfer",
        "split",
        "merge",
    }


@settings(max_examples=examples(200))
@given(st.integers(0, 10**6), st.sampled_from([(3, 3, 3), (1, 3, 4), (5, 6, 6), (3, 4, 3)]), st.integers(30, 300))
def test_lasting_faults_come_one_after_another_and_hit_a_minority(tmp_path_factory, seed, size, limit):
    kinds = ["partition", "kill", "pause", "network", "own:failover"]
    options = {"nemesis": "partition,kill,pause,network,failover", "seed": seed, "time_limit": limit}
    plan = planned(tmp_path_factory.getbasetemp(), tiup(*size) + FAILOVER, **options)
    faults, nodes = plan.schedule.faults, plan.cluster.hosts_file.nodes
    assert all(one.stop < other.start for one, other in itertools.pairwise(faults))
    assert faults[-1].stop < plan.schedule.limit_ns
    assert {fault.kind for fault in faults} == set(kinds)
    assert [fault.kind for fault in faults].index("own:failover") == len(faults) - 1  # once, and last
    for fault in faults[:-1]:
        role = {"pd-leader": "pd", "region-leader": "tikv"}.get(fault.plan["on"])
        for names in (fault.plan["nodes"], *([name] for name in nodes if nodes[name].role == role)):
            places = {nodes[name].address for name in names} if fault.kind in ("partition", "network") else ()
            roles = [each.role for name, each in nodes.items() if name in names or each.address in places]
            assert roles.count("tikv") <= 1
            assert 2 * roles.count("pd") < size[0]


def test_the_file_can_allow_a_majority(tmp_path):
    faults = planned(tmp_path, f"majority = true\n{tiup()}", nemesis="kill", time_limit=600).schedule.faults
    assert {"all", "majority"} <= {fault.plan["on"] for fault in faults}


def test_a_leader_outside_the_file_is_not_touched(tmp_path):
    cluster = planned(tmp_path, tiup(), nemesis="kill").cluster
    with pytest.raises(NotApplicable, match=r"127.0.0.9:20160 is not in the hosts file"):
        asyncio.run(admit("kill", Injection(["127.0.0.9:20160"], []), cluster))


def test_only_the_user_names_the_file(tmp_path):
    plan, file = planned(tmp_path, tiup() + FAILOVER, nemesis="kill,failover"), tmp_path / "hosts.toml"
    folder = RunFolder.create(tmp_path, "bank", "seed1")
    write_spec(folder, plan.spec, plan.cluster)
    with pytest.raises(UsageError, match="give --hosts again"):
        plan_run(read_spec(folder))

    scenario = tmp_path / "scenario.toml"
    write_scenario(scenario, scenario_of(plan.spec, plan.schedule))
    assert plan_run(read_scenario(scenario, {"hosts": str(file)}).spec).schedule == plan.schedule
    with pytest.raises(EnvironmentFailure, match="not available here"):
        plan_run(read_scenario(scenario, {}).spec)
    text = scenario.read_text()
    scenario.write_text(f'hosts = "{file}"\n{text}')
    with pytest.raises(UsageError, match="unknown key 'hosts'"):
        read_scenario(scenario, {})
    scenario.write_text(text.replace("faults = [", 'faults = [{ at = "1s", for = "1s", kind = "kill", on = "all" },'))
    with pytest.raises(UsageError, match=r"line \d+: fault 1 \(kill at 1.000 s\): it would hit 3 of the 3"):
        plan_run(read_scenario(scenario, {"hosts": str(file)}).spec)

    (tmp_path / "quorumquake.toml").write_text(f'hosts = "{file}"')
    assert read_file(tmp_path / "quorumquake.toml", tmp_path) == {"hosts": str(file)}
    with pytest.raises(UsageError, match="found automatically"):
        read_file(None, tmp_path)


def scoped_api(monkeypatch, answers, orders=None):
    def answer(request):
        if request.method != "GET":
            orders.append(json.loads(request.content))
            answers["/regions/key"] = {"regions": []}
        return httpx.Response(200, json=answers.get(request.url.path.removeprefix("/pd/api/v1"), {}))

    monkeypatch.setattr(Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(answer)))
    return ScopedPdApi(["pd:2379"], PLAIN, HostsFile())


@pytest.mark.parametrize(("key", "merged"), [(b"b", [(2, 3)]), (b"c", [(3, 2)]), (b"a", []), (b"d", [])])
def test_a_merge_takes_no_region_with_keys_of_others(monkeypatch, key, merged):
    borders = ["", *(encode_key(each).hex() for each in (b"b", b"c", b"d")), ""]
    regions = [{"id": n, "start_key": a, "end_key": b} for n, (a, b) in enumerate(itertools.pairwise(borders), 1)]
    orders = []
    api = scoped_api(monkeypatch, {"/regions/key": {"regions": regions}}, orders)
    api.keys = (b"b", b"e")
    in_virtual_time(PdFaults(api, str).merge_region(key))
    assert [(order["source_region_id"], order["target_region_id"]) for order in orders] == merged


def test_tiflash_and_tombstones_are_no_nodes_and_a_store_that_is_down_degrades_the_cluster(monkeypatch):
    stores = [
        {"id": 1, "address": "a:20160", "status_address": "a:20180", "state_name": "Down", "deploy_path": "/d/bin"},
        {"id": 2, "address": "b:3930", "state_name": "Up", "labels": [{"key": "engine", "value": "tiflash"}]},
        {"id": 3, "address": "c:20160", "state_name": "Tombstone"},
    ]
    api = scoped_api(monkeypatch, {"/stores": {"stores": [{"store": each} for each in stores]}})
    (found,) = asyncio.run(api.servers())
    assert (found.unit, found.ports, found.logs) == ("tikv-20160.service", (20160, 20180), ())
    with pytest.raises(EnvironmentFailure, match="degraded: the store a:20160 is Down"):
        in_virtual_time(api.require_sound())


def test_a_service_can_have_nodes_of_any_role(tmp_path):
    text = "".join(node(f"web{n}", "web", n, 8000) for n in (1, 2, 3)) + FAILOVER
    options = {"target": "http://127.0.0.1:8000", "cluster": None, "nemesis": "kill,partition,failover"}
    options["mapping"] = str(Path(__file__).parents[4] / "examples/payments/payments.toml")
    faults = planned(tmp_path, text, "http", **options).schedule.faults
    assert {fault.kind for fault in faults} == {"kill", "partition", "own:failover"}


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("topology.yaml", "global: {user: tidb}\n"),
        ("hosts", "# TiUP\r\npd_servers:\r\n  - host: 10.0.1.1\r\n"),
        ("hosts.toml", "services:\n  pd:\n    image: pingcap/pd\n"),
    ],
)
def test_yaml_gets_a_pointer_to_the_command_that_drafts_a_file(tmp_path, name, text):
    (tmp_path / name).write_bytes(text.encode())
    with pytest.raises(UsageError, match=r"looks like YAML.*`quorumquake hosts "):
        read_hosts(tmp_path / name)


@pytest.mark.parametrize(
    ("sides", "words"),
    [
        ({"on": "kv1", "to": "pd1"}, "kv1 and pd1 share an address"),
        ({"on": "kv1", "to": "kv2"}, "it would also hit kv1, pd1 -> pd2"),
        ({"on": ["kv1", "pd1"], "to": ["kv2", "pd2"]}, None),
        ({"on": ["kv1", "pd1", "kv3", "pd3"], "to": ["kv2", "pd2"]}, "majority"),
        ({"on": "kv1", "to": "clients"}, "links of the clients .* --cluster docker"),
    ],
)
def test_a_fault_with_two_sides_may_hit_no_other_link(tmp_path, sides, words):
    spec = planned(tmp_path, tiup(), nemesis="partition").spec
    written = dataclasses.replace(spec, faults=(PlannedFault(1, "partition", 10**9, 10**9, sides),))
    with pytest.raises((UsageError, EnvironmentFailure), match=words) if words else contextlib.nullcontext():
        plan_run(written)
