"""Trials on a real node that take too long for CI: `.venv/bin/pytest -m '' -s tests/servers/kubernetes/trials.py`."""

import json
import os
import re
import signal
import time
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.stored.exits import read_exits
from tests.support.hosts.bed import wait_for
from tests.support.hosts.fixtures import verified_kinds
from tests.support.standin.certificates import Authority, security_table

pytestmark = pytest.mark.long
STORES = [f"basic-tikv-{number}" for number in range(3)]


def scenario(site, *faults, limit_s):
    """Return the options for faults of the first store, each with its kind, start and duration."""
    text = f'scenario = 1\nwaits = true\nworkload = "bank"\ntime-limit = {limit_s}\n'
    for kind, start, duration in faults:
        shape = 'shape = "alone"\n' if kind == "partition" else ""
        text += f'[[faults]]\nkind = "{kind}"\nat = "{start}s"\nfor = "{duration}s"\non = "{STORES[0]}"\n{shape}'
    (site.folder / "scenario.toml").write_text(text)
    return ("--scenario", "scenario.toml")


def faults(site):
    return faults_of(History.load(site.newest().path))


def in_force(site):
    """Return the servers that are frozen or have rules, as this machine sees them."""
    found = []
    for name, pod in site.pods().items():
        for pid in site.node.processes(pod)[:1] if name.startswith("basic-") else ():
            rules = site.node.in_network_of(pid, "iptables", "-S")
            if "QUORUMQUAKE" in rules or "State:\tT" in Path(f"/proc/{pid}/status").read_text():
                found.append(name)
    return found


def test_no_fault_outlives_a_killed_job(site):
    site.deploy(pds=1)
    for kind, how in (("partition", "kill"), ("pause", "kill"), ("pause", "delete"), ("partition", "interrupt")):
        run = site.start(*scenario(site, (kind, 2, 100), limit_s=110))
        site.wait_for_output(f"|  {kind}  |")
        assert STORES[0] in in_force(site)
        job = next(pod for name, pod in site.pods().items() if name.startswith("quorumquake-basic"))
        if how == "interrupt":
            run.send_signal(signal.SIGINT)
        elif how == "delete":
            site.kubectl("delete", "job", "quorumquake-basic", "--wait=false")
        else:
            run.send_signal(signal.SIGSTOP)  # it would clean up
            os.kill(site.node.processes(job)[0], signal.SIGKILL)
        began = time.monotonic()
        wait_for(lambda: not in_force(site), 30)
        took_s = time.monotonic() - began
        run.send_signal(signal.SIGCONT)
        print(kind, how, f"{took_s:.1f} s, exit code {run.wait(120)}", site.output[-300:])  # noqa: T201
        assert how != "kill" or (run.returncode, "without a result" in site.output) == (ExitCode.ENVIRONMENT, True)
        assert how != "interrupt" or (run.returncode, site.newest().report.exists()) == (ExitCode.INTERRUPTED, True)
    assert [each["name"] for each in site.pods()[STORES[0]]["spec"]["ephemeralContainers"]] == ["quorumquake-1"]


def test_a_planted_mistake_is_found(site):
    site.deploy(pds=1, before=f'[ "$HOSTNAME" != {STORES[0]} ] || export STANDIN_MISTAKE=yes')
    assert site.run("--nemesis", "kill,schedule", "--time-limit", "3m", "--fail-fast") == ExitCode.ANOMALY, site.output
    print(site.output[-2500:])  # noqa: T201


def test_operator_2_with_tls_under_the_other_faults(site):
    authority = Authority(site.folder / "ca")
    names = ["localhost", *(f"*.basic-{role}-peer.{site.space}" for role in ("pd", "tikv"))]
    files = authority.issue("all", *names, *(f"10.77.0.{n}" for n in range(255)))  # etcd checks those of its peers
    keys = [f"--from-file={key}" for key in (f"ca.crt={files.cacert}", f"tls.crt={files.cert}", f"tls.key={files.key}")]
    site.kubectl("create", "secret", "generic", "basic-cluster-client-secret", *keys)
    for role in ("pd", "tikv"):
        table = security_table(
            role, type(files)(*(f"/var/lib/{role}-tls/{n}" for n in ("ca.crt", "tls.crt", "tls.key")))
        )
        config = f"--from-literal={role}.toml={table}"
        site.kubectl("create", "secret", "generic", f"basic-{role}-cluster-secret", *keys, config)
    site.deploy(operator=2, tls=True)
    code = site.run("--nemesis", "network,pd,schedule", "--time-limit", "60", "--seed", "1")
    print(site.output[-2500:])  # noqa: T201
    assert verified_kinds(site.newest()) >= {"network", "pd-transfer", "leader-transfer", "split"}
    assert code in (ExitCode.VALID, ExitCode.UNKNOWN)  # the stand-in does not merge


def test_the_fourth_kill_deletes_the_pod_and_rules_follow_its_address(site):
    site.deploy(pds=1)
    address = site.pods()[STORES[0]]["status"]["podIP"]
    planned = [*(("kill", 3 + 5 * number, 2) for number in range(4)), ("partition", 25, 3)]
    assert site.run(*scenario(site, *planned, limit_s=110)) == ExitCode.VALID, site.output
    found = faults(site)
    print([(f.kind, round((f.end_ns - f.start_ns) / 1e9), f.measured, f.removal) for f in found])  # noqa: T201
    assert [fault.measured["deleted"] for fault in found if fault.kind == "kill"] == [False, False, False, True]
    assert (found[-1].kind, found[-1].verified) == ("partition", True)
    assert site.pods()[STORES[0]]["status"]["podIP"] != address


def test_refusals_come_before_the_run(site):
    def refused(nemesis, words, *more):
        code = site.run("--nemesis", nemesis, *more)
        print(site.output.splitlines()[-1])  # noqa: T201
        assert (code, words in site.output, " operations" in site.output) == (ExitCode.ENVIRONMENT, True, False)

    site.deploy(pds=1, persistent=False)
    refused("stop", "has no persistent volume")
    refused("kill", "check --image", "--image", "localhost/none:1")
    site.grant("pause")
    refused("partition", "needs the right to patch pods/ephemeralcontainers")
    site.grant()
    site.kubectl("label", "namespace", site.space, "pod-security.kubernetes.io/enforce=restricted")
    refused("partition", "NET_ADMIN")
    refused("pause", "hostPID")
    site.kubectl("create", "job", "quorumquake-basic", "--image", "localhost/none:1")
    refused("pause", "another run uses this cluster")
    assert site.kubectl("get", "jobs", "--output=name")


def test_a_restart_by_the_probe_is_no_crash(site):
    check = ["sh", "-c", "! grep -q 'State:.T' /proc/1/status"]
    probe = {"exec": {"command": check}, "periodSeconds": 2, "timeoutSeconds": 10, "terminationGracePeriodSeconds": 15}
    site.deploy(pds=1, tikv={"livenessProbe": probe})
    # After the first pause the server reacts to SIGTERM. In the second one it gets SIGKILL.
    assert site.run(*scenario(site, ("pause", 3, 11), ("pause", 20, 28), limit_s=65)) == ExitCode.VALID, site.output
    assert [fault.removal["restarted_by"] for fault in faults(site)] == ["its liveness probe"] * 2


def test_crashes_and_oom_kills_are_noticed(site):
    site.deploy(pds=1)
    run = site.start("--time-limit", "55")
    site.wait_for_output(" operations")  # the first line of progress comes within 30 s
    os.kill(site.node.processes(site.pods()[STORES[1]])[0], signal.SIGSEGV)
    site.wait_for_output("crashed")
    memory = site.node.cgroup_of(site.pods()[STORES[2]])
    used = int(re.findall(r"^rss (\d+)", (memory / "memory.stat").read_text(), re.MULTILINE)[0])
    (memory / "memory.limit_in_bytes").write_text(str(used + 30_000_000))
    site.kubectl("exec", STORES[2], "--", "sh", "-c", "head -c 60m /dev/zero >/dev/shm/filler 2>&- &")
    assert run.wait(300) == ExitCode.ANOMALY, site.output
    crash, oom = read_exits(site.newest().exits)
    assert (crash.node, crash.cause, crash.lines[0][:7]) == (STORES[1], "crash", "SIGSEGV")
    assert (oom.node, oom.cause, oom.exit_code, "OOMKilled" in oom.reason) == (STORES[2], "other", 137, True)


def test_the_run_ends_if_a_node_stays_down(site):
    site.deploy(pds=1, before="[ ! -e /var/lib/tikv/stuck ] || exec sleep infinity")
    site.kubectl("exec", STORES[0], "--", "touch", "/var/lib/tikv/stuck")
    code = site.run(*scenario(site, ("stop", 3, 2), ("pause", 300, 5), limit_s=600), "--rate", "5")
    print(site.output[-1500:])  # noqa: T201
    assert (code, f"{STORES[0]} was down for 120 s" in site.output) == (ExitCode.ENVIRONMENT, True)
    assert [fault.kind for fault in faults(site)] == ["stop"]
    assert json.loads(site.newest().results.read_text())["interrupted"] is False
