"""An invalid run of the simulation whose folder claims a real cluster, for commands that only read the folder."""

import json
from unittest import mock

from quorumquake.harness.run import run as running
from quorumquake.harness.run.plan import make_spec, plan_run

USERS_CLUSTER = {
    "cluster": "pd://pd.invalid:2379",
    "client": "client-go",
    "bug": None,
    "hosts": "private-hosts.toml",
    "cacert": "private-ca.pem",
    "cert": "private-cert.pem",
    "key": "private-key.pem",
    "description": {"kind": "pd", "stores": [{"id": 1, "address": "kv.invalid:20160", "version": "8.1.2"}]},
}


def edit_json(path, **changes):
    path.write_text(json.dumps(json.loads(path.read_text()) | changes))


def invalid_run_on_users_cluster(out, **options):
    """Return a finished run of the bank with lost updates. It has no report."""
    options = {"nemesis": "pd,schedule", "time_limit": 4, "rate": 60, **options}
    spec = make_spec("bank", {"accounts": 3, "total": 300}, seed=1, bug="skip-write-conflict", out=str(out), **options)
    with mock.patch.object(running, "write_report"):
        finished = running.run(plan_run(spec))
    assert finished.results.valid is False
    edit_json(finished.folder.spec, **USERS_CLUSTER)
    edit_json(finished.folder.results, cluster=USERS_CLUSTER["cluster"])
    return finished
