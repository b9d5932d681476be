"""What follows from the source of TiDB Operator. The API of Kubernetes is a list of pods here."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorumquake.cluster.hosts.pods.api import Namespace
from quorumquake.cluster.tikv_on_hosts import kubernetes
from quorumquake.cluster.tikv_on_hosts.kubernetes import KubernetesCluster
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec
from quorumquake.nemesis.blast_radius import admit
from quorumquake.nemesis.fault import Injection
from quorumquake.nemesis.situation import NotApplicable
from tests.support.kubernetes.tikv import labels, tikv_cluster
from tests.support.properties import examples

LOOK_S = 5


def pods_of(name, label, operator=1):
    """Pods of Operator v2 also have the labels of v1."""
    for group in tikv_cluster("", "shop", name, operator=operator, tls=True):
        for number in range(3 * (group["kind"] == "StatefulSet")):
            spec = group["spec"]["template"]["spec"] | {"subdomain": group["spec"]["serviceName"]}
            role = spec["containers"][0]["name"]
            own = labels(1, label, role) | labels(operator, label, role)
            metadata = {"name": f"{name}-{role}-{number}", "namespace": "shop", "labels": own}
            yield {"metadata": metadata, "spec": spec, "status": {"podIP": f"192.0.2.{number}"}}


def cluster_among(pods, name):
    async def find(_, _kind, labelSelector):  # noqa: N803
        wanted = {tuple(term.split("=")) for term in labelSelector.split(",")}
        return [pod for pod in pods if wanted <= pod["metadata"]["labels"].items()]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Namespace, "find", find)
        return KubernetesCluster(make_spec("bank", cluster=f"k8s://shop/{name}"), None)


@pytest.mark.parametrize(("name", "other_label"), [("basic", "release"), ("basic", "basic"), ("release", "other")])
def test_the_label_of_helm_is_not_the_name_of_the_cluster(name, other_label):
    cluster = cluster_among([*pods_of("basic", "release"), *pods_of("other", other_label)], name)
    assert [pod.name for pod in cluster.pods] == [f"basic-{role}-{n}" for role in ("pd", "tikv") for n in range(3)]
    assert (cluster.cluster_name, cluster.secret[0]) == ("basic", "basic-cluster-client-secret")


def test_a_label_of_two_clusters_is_refused():
    with pytest.raises(UsageError, match=r"basic.* other.* release"):
        cluster_among([*pods_of("basic", "release"), *pods_of("other", "release")], "release")


def test_under_v2_only_the_label_names_the_cluster():
    pods = list(pods_of("group", "basic", operator=2))
    assert cluster_among(pods, "basic").secret[0] == "basic-cluster-client-secret"
    with pytest.raises(UsageError, match="has no pod"):
        cluster_among(pods, "group")


def watch(looks):
    """Let the guard see these nodes down, one look after another; return the cluster and the time of the end."""
    cluster, clock, looks = cluster_among(list(pods_of("basic", "basic")), "basic"), [0], iter(looks)

    async def down():
        if (found := next(looks, None)) is None:
            raise EOFError
        clock[0] += LOOK_S
        return found

    async def may_hit(node):
        try:
            await admit("kill", Injection([node], []), cluster)
        except NotApplicable:
            return False
        return True

    async def main():
        cluster._down, cluster.inventory.require_running = down, lambda: asyncio.sleep(0)
        await asyncio.gather(cluster._watch_health(), return_exceptions=True)
        return [node for node in cluster.hosts_file.nodes if not await may_hit(node)]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kubernetes, "_POLL_S", 0)
        patch.setattr(kubernetes, "time", SimpleNamespace(monotonic=lambda: clock[0]))
        spared = asyncio.run(main())
    return SimpleNamespace(alarm=cluster.alarm, end_s=clock[0], spared=spared)


@settings(max_examples=examples(100), deadline=None)
@example([(20, 2, [])] * 4)
@example([(4, 14, ["PD"])] * 4)
@given(st.lists(st.tuples(st.integers(1, 20), st.integers(1, 14), st.sampled_from([[], ["PD"]])), max_size=12))
def test_the_run_ends_a_minute_before_the_operator_could_delete_a_member(outages):
    looks = [look for down, gap, between in outages for look in [["basic-pd-0"]] * down + [between] * gap]
    since = None  # for the Operator, which misses health that lasts for 30 s or less
    healthy = 0
    for number, down in enumerate(looks[: watch(looks).end_s // LOOK_S - 1]):  # all but that which ends the run
        healthy = 0 if down else healthy + LOOK_S
        since = None if healthy > 30 else number if since is None and "basic-pd-0" in down else since
        assert "basic-pd-0" not in down or (number - since) * LOOK_S <= 240


def test_a_member_with_many_outages_is_spared_until_it_has_rested():
    outages = list(itertools.chain(*[[["basic-pd-0", "basic-tikv-0"]] * 4 + [[]] * 2] * 4))
    assert (watch(outages[:12]).spared, watch(outages).spared) == ([], ["basic-pd-0"])
    rested = watch((outages + [[]] * 12) * 5)
    assert (rested.alarm, rested.spared) == ("", [])
    assert "basic-tikv-0 was down for 120 s" in watch([["basic-tikv-0"]] * 25).alarm
