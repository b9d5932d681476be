"""What needs no node: which pods may be hit, the rights, and who may name a cluster."""

from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
import yaml

from quorumquake.cluster.hosts.pods.api import Pod
from quorumquake.harness.cli.new import new_k8s
from quorumquake.harness.config.given_options import read_file
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of

CLAIM, EMPTY = {"persistentVolumeClaim": {"claimName": "data"}}, {"emptyDir": {}}
CLUSTER = "k8s://shop/basic"


@pytest.fixture(autouse=True)
def no_kubeconfig(monkeypatch, tmp_path):
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))


def pod(volume=CLAIM, path="/var/lib/pd", *, restarts=0, minutes=1, controller=True, **container):
    began = (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()
    containers = [{"name": "log"}, {"name": "pd", "volumeMounts": [{"name": "data", "mountPath": path}], **container}]
    status = {"name": "pd", "restartCount": restarts, "state": {"running": {"startedAt": began}}}
    raw = {
        "metadata": {"ownerReferences": [{"controller": controller}]},
        "spec": {"containers": containers, "volumes": [{"name": "data", **volume}], "restartPolicy": "Always"},
        "status": {"containerStatuses": [status]},
    }
    return Pod(raw, "pd")


@pytest.mark.parametrize(
    ("make", "allowed"),
    [
        (partial(pod, restarts=2, livenessProbe={}), "delete restart pause"),
        (partial(pod, restarts=3), "delete pause"),
        (partial(pod, restarts=3, livenessProbe={}), "delete"),
        (partial(pod, restarts=9, minutes=12), "delete restart pause"),
        (partial(pod, EMPTY), "restart pause"),
        (partial(pod, controller=False), "restart pause"),
        (partial(pod, path="/var/log"), "pause"),
        (partial(pod, path="/var/log", livenessProbe={}), ""),
    ],
)
def test_nothing_is_done_to_a_pod_that_could_lose_its_data(make, allowed):
    given = make()  # only now, because the age of its container counts
    reasons = {"delete": given.why_no_deletion, "restart": given.why_no_restart, "pause": given.why_no_pause}
    assert [what for what, reason in reasons.items() if not reason] == allowed.split()


@pytest.mark.parametrize(
    ("nemeses", "changes"),
    [
        (("pd", "schedule"), set()),
        (("stop",), {"delete pods"}),
        (("network",), {"patch pods/ephemeralcontainers", "create pods/exec"}),
        (("pause",), {"create pods", "create pods/exec"}),
    ],
)
def test_the_job_may_change_only_what_its_faults_need(tmp_path, nemeses, changes):
    new_k8s("123", nemeses, tmp_path)
    objects = list(yaml.safe_load_all((tmp_path / "quorumquake-123.yaml").read_text()))
    assert {each["metadata"]["namespace"] for each in objects} == {"123"}
    rights = {(verb, *rule["resources"]) for rule in objects[1]["rules"] for verb in rule["verbs"]}
    assert {f"{verb} {resource}" for verb, resource in rights if verb not in ("get", "list")} == changes
    with pytest.raises(UsageError, match="exists already"):
        new_k8s("123", nemeses, tmp_path)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"cluster": "k8s://basic"}, "k8s://NAMESPACE/NAME"),
        ({"cluster": "k8s://shop/a,b=c"}, "k8s://NAMESPACE/NAME"),
        ({"cluster": CLUSTER, "nemesis": "all"}, "name each fault"),
        ({"cluster": CLUSTER, "cacert": __file__}, "--cacert needs"),
        ({"context": "prod"}, "--context needs --cluster k8s://"),
    ],
)
def test_wrong_options_are_refused(options, words):
    with pytest.raises(UsageError, match=words):
        make_spec("bank", **options)


def test_a_file_alone_cannot_start_a_run_on_kubernetes(tmp_path):
    assert make_spec("bank", cluster=CLUSTER).nemesis == ()
    with pytest.raises(UsageError, match="give --image"):
        plan_run(spec_of("bank", {}, {"cluster": CLUSTER, "nemesis": ("kill",)}))
    (tmp_path / "quorumquake.toml").write_text('image = "other"')
    with pytest.raises(UsageError, match="image cannot come from a file"):
        read_file(None, tmp_path)
