"""One short run on a real node. trials.py has the rest."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.hosts.fixtures import verified_kinds
from tests.support.kubernetes.tikv import bystanders, namespace

pytestmark = pytest.mark.long


def test_the_bank_is_valid_under_verified_faults_and_other_pods_are_untouched(node, site):
    def others():
        pods = (node.pods("other").get("basic-tikv-0"), site.pods().get("basic-2-tikv-0"))
        return [(pod["metadata"]["uid"], pod["spec"], node.processes(pod)) for pod in pods]

    node.create(namespace("other"), *bystanders("other", "basic"), *bystanders(site.space, "basic-2"))
    site.deploy()
    for space, pod in (("other", "basic-tikv-0"), (site.space, "basic-2-tikv-0")):
        node.kubectl("--namespace", space, "wait", "--for=condition=Ready", "--timeout=300s", f"pod/{pod}")
    before = others()

    code = site.run_with_retries("--nemesis", "partition,kill,pause,stop", "--time-limit", "75", "--seed", "1")
    assert code == ExitCode.VALID, site.output
    servers = [f"basic-{role}-{number}" for role in ("pd", "tikv") for number in range(3)]
    assert site.output.splitlines()[0] == f"context node, namespace {site.space}, pods {', '.join(servers)}"
    assert verified_kinds(site.newest()) == {"partition", "kill", "pause", "stop"}
    assert sorted(log.stem for log in site.newest().logs.glob("*.log")) == servers
    assert site.newest().report.exists()
    assert others() == before
    assert not site.kubectl("get", "jobs", "--output=name")
