"""The trials of ``make test-real``. Each names what it expects, and none is repeated."""

import json
import os
import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from quorumquake.cluster.tikv.layout import ClusterLayout
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.core.verdict import Results
from tests.real.own_cluster import compose, own_cluster
from tests.real.servers import ROOT, USUAL, clocks, disks, local_engine, pipelining, rust, second_version
from tests.real.table import FAILED, GONE, NOT_RUN, PASSED, Row

LONG_LIMIT_S = 1200  # for a command with several runs, or one that shrinks programs
_WORDS = {ExitCode.VALID: "valid", ExitCode.UNKNOWN: "unknown", ExitCode.INTERRUPTED: "no end"}


@dataclass(frozen=True)
class Run:
    """A command, with its exit code and its anomaly.

    Attributes:
        also: returns the state and the reason if the results lack something else that the trial is there for.
        is_finding: the anomaly is a bug of the servers or the client, which their makers may have mended.
    """

    command: str
    code: ExitCode = ExitCode.VALID
    anomaly: str = ""
    needs: tuple[Callable, ...] = ()
    also: Callable = lambda _: None
    is_finding: bool = False

    @property
    def upgrades(self):
        return second_version in self.needs

    def carry_out(self, name, servers):
        return self.run(name, servers, *servers.options, *(("--upgrade-to", servers.upgrade_to) * self.upgrades))

    def run(self, name, servers, *more):
        code, output = servers.call(name, *shlex.split(self.command)[1:], *more)
        file = servers.folder / name / "runs" / "latest" / "results.json"
        if not file.exists():
            return failed(name, code, output)
        return self.judge(name, code, msgspec.json.decode(file.read_bytes(), type=Results))

    def judge(self, name, code, results):
        found = [each.name for each in results.anomalies()]
        words = self.anomaly if self.anomaly in found else ", ".join(dict.fromkeys(found)) or _WORDS.get(code, "error")
        row = Row(name, PASSED, f"{words} ({code})", results.details_of("stats").get("operations", {}).get("ok"))
        if self.is_finding and not found and code in (ExitCode.VALID, ExitCode.UNKNOWN):
            row.state = GONE
        elif code != self.code or (self.anomaly and self.anomaly not in found):
            row.state, row.words = FAILED, f"{row.words} instead of {self.anomaly or 'valid'} ({self.code})"
        elif lacking := self.also(results):
            row.state, row.words = lacking
        return row


class OnOwnCluster(Run):
    """The same on containers that Compose has started."""

    def carry_out(self, name, servers):
        with own_cluster(name, servers) as (options, code, output):
            return failed(name, code, output) if code else self.run(name, servers, *options)


class Contract:
    """tests/contract with both client libraries. It expects pytest's exit code 0."""

    needs, upgrades = (local_engine,), False

    def carry_out(self, name, servers):
        cluster = f"test-real-{os.getpid()}"
        try:
            code, output = servers.call(name, "cluster", "up", "--name", cluster, *servers.options)
            if code:
                return failed(name, code, output)
            url = "pd://" + ",".join(ClusterLayout.of(cluster, USUAL).pd_addresses)
            tests = ("-q", "-m", "", "-k", "real-", "-n", "3", "tests/contract", "--contract-cluster", url)
            code, output = servers.call(name, *tests, module="pytest", cwd=ROOT)
            counts = re.findall(r"\d+ (?:failed|passed|errors?)", output.splitlines()[-1] if code else output)
            return Row(name, FAILED if code else PASSED, f"{', '.join(counts)} ({code})")
        finally:
            servers.call(name, "cluster", "down", cluster)


class WithFile(Run):
    """The same with a file for ``--kv-config`` that has nothing but API version 2."""

    def carry_out(self, name, servers):
        file = servers.folder / f"{name}.toml"
        file.write_text("[storage]\napi-version = 2\nenable-ttl = true\n")
        return self.run(name, servers, *servers.options, "--kv-config", file)


class Fuzz:
    """A short search, which may find nothing but the bugs that we know."""

    needs, upgrades = (), False

    def carry_out(self, name, servers):
        options = ("--seed", "1", "--time-limit", "60", "--only-new", *servers.options)
        code, output = servers.call(name, "fuzz", "--cluster", "docker", *options, limit_s=LONG_LIMIT_S)
        files = list((servers.folder / name).glob("runs/fuzz/2*/fuzz.json"))
        if code or not files:
            return failed(name, code, output)
        result = json.loads(files[0].read_text())
        return Row(name, PASSED, f"{count(len(result['findings']), 'known bug')} ({code})", result["judged"])


class Guarantees:
    """The promises of a payment system, each of which must hold."""

    needs, upgrades = (), False

    def carry_out(self, name, servers):
        options = (*shlex.split(_IN_DOCKER), "--only", _PROMISES, "--time-limit", "40", *servers.options)
        code, output = servers.call(name, "guarantees", *options, limit_s=LONG_LIMIT_S)
        files = list((servers.folder / name).glob("runs/guarantees/2*/guarantees.json"))
        if not files:
            return failed(name, code, output)
        rows = json.loads(files[0].read_text())
        others = [f"{row['name']} is {row['verdict']}" for row in rows if row["verdict"] != "holds"]
        return Row(name, FAILED if code or others else PASSED, f"{', '.join(others) or f'{len(rows)} hold'} ({code})")


def failed(name, code, output):
    return Row(name, FAILED, f"{(output.strip().splitlines() or ['no output'])[-1][:200]} ({code})")


def every_row_reached(results):
    if unseen := results.reach.not_seen():
        return FAILED, f"valid, but without {', '.join(unseen)}"
    unmeasured = results.reach.not_measured()
    return unmeasured and (NOT_RUN, f"valid, but the stores have no series for {', '.join(unmeasured)}")


def metrics_read(results):
    return results.reach.counts.get("flushes") is None and (FAILED, "valid, but no metrics were read")


def tikv_not_blamed(results):
    others = {each.name for each in results.anomalies()} - {"repeated-write"}
    return others and (FAILED, f"also {', '.join(sorted(others))}")


def several_epochs(results):
    return results.details_of("epochs").get("epochs", 0) < 2 and (FAILED, "valid, but in one epoch")


_EXAMPLES = shlex.quote(str(ROOT / "examples"))
_IN_DOCKER = "--cluster docker --seed 1"
_PROMISES = "audit-log,old-snapshots,replicas"  # the workloads ledger, time-travel and replicas
_RAW = (
    f"quorumquake run raw {_IN_DOCKER} --deep --nemesis partition,kill,schedule,requests --time-limit 50 "
    "--client-anomalies ignore"
)
_RUST = (
    f"quorumquake run bank {_IN_DOCKER} --client client-rust --workload-opt accounts=40 --nemesis requests "
    "--time-limit 15 --client-anomalies ignore"
)

TRIALS = {
    "contract": Contract(),
    "readme": Run("quorumquake run bank --cluster docker --deep --time-limit 3m"),
    "stale-lease": Run(  # five attempts, because one can meet a lock, or crash the store instead
        f"quorumquake run register {_IN_DOCKER} --nemesis stale-lease --workload-opt read_share=90 --fail-fast "
        "--time-limit 220",
        ExitCode.ANOMALY,
        "stale-read",
        needs=(clocks,),
    ),
    "deep": Run(f"quorumquake run bank {_IN_DOCKER} --deep --nemesis all --time-limit 120", also=every_row_reached),
    "raft": Run(
        f"quorumquake run bank {_IN_DOCKER} --deep --nemesis raft,churn,partition --time-limit 90",
        needs=(local_engine,),
    ),
    "change-feed": Run(
        f"quorumquake run bank {_IN_DOCKER} --deep --change-feed --time-limit 90",
        needs=(local_engine,),
    ),
    "disks": Run(
        f"quorumquake run bank {_IN_DOCKER} --deep --nemesis store-power-loss,disk-stall,disk-slow,disk-full "
        "--time-limit 120",
        needs=(disks,),
    ),
    "in-stores": Run(
        f"quorumquake run bank {_IN_DOCKER} --deep --nemesis slow-threads,settings,damage --time-limit 120",
        needs=(disks,),
    ),
    "outage": Run("quorumquake run bank --cluster docker --deep --nemesis outage --seed 2"),
    "zones": Run(
        f"quorumquake run bank {_IN_DOCKER} --zones east,west,edge --client-zone edge --read-from mixed "
        "--nemesis zone-loss,delay --time-limit 80",
        needs=(local_engine,),
    ),
    "topology": Run(
        f"quorumquake run bank --cluster docker --topology {_EXAMPLES}/topology.yaml "
        "--deep --nemesis deep,zone-loss --time-limit 5m --seed 87",
        needs=(local_engine,),
    ),
    "upgrade": Run(
        f"quorumquake run append {_IN_DOCKER} --nemesis pause --time-limit 140",
        needs=(second_version,),
    ),
    "own-cluster": OnOwnCluster(
        "quorumquake run bank --seed 1 --keyspace DEFAULT --nemesis partition,kill,pause,schedule --time-limit 80 "
        "--change-feed",
        needs=(local_engine, compose),
        also=metrics_read,
    ),
    "epochs": Run(
        f"quorumquake run append {_IN_DOCKER} --deep --epoch-size 250 --nemesis partition,kill --time-limit 50",
        also=several_epochs,
    ),
    "api-v2": WithFile(f"quorumquake run bank {_IN_DOCKER} --nemesis partition,kill,schedule --time-limit 60"),
    "keyspace": Run(f"quorumquake run bank {_IN_DOCKER} --deep --keyspace shop --vary-settings --time-limit 60"),
    "guarantees": Guarantees(),
    "fuzz": Fuzz(),
    "raw": Run(_RAW),
    "raw-v2": Run(f"{_RAW} --api-version 2"),
    "rust-2pc": Run(f"{_RUST} --commit two-phase", needs=(local_engine, rust)),
    "rust-async": Run(f"{_RUST} --commit async", needs=(local_engine, rust)),
    "rust-1pc": Run(f"{_RUST} --commit one-phase", needs=(local_engine, rust)),
    "safe-ts": Run(
        "quorumquake run bank --cluster docker --deep --time-limit 3m --broken-rules fail",
        ExitCode.ANOMALY,
        "broken-rule",
        (local_engine,),
        is_finding=True,
    ),
    "log-backup": Run(
        "quorumquake run bank --cluster docker --deep --backups --time-limit 3m --seed 2",
        ExitCode.ANOMALY,
        "log-backup-missing-write",
        (disks,),
        is_finding=True,
    ),
    "pd-power-loss": Run(
        "quorumquake run register --cluster docker --nemesis power-loss --seed 95 --time-limit 30",
        ExitCode.ANOMALY,
        "unreadable-data",
        needs=(disks,),
        is_finding=True,
    ),
    "pipelined": Run(
        "quorumquake run set --cluster docker --commit pipelined --nemesis commit-deadline --client-anomalies fail",
        ExitCode.ANOMALY,
        "false-failure",
        needs=(pipelining,),
        is_finding=True,
    ),
    "raw-repeats": Run(
        "quorumquake run raw --cluster docker --nemesis requests --time-limit 30 --client-anomalies fail",
        ExitCode.ANOMALY,
        "repeated-write",
        also=tikv_not_blamed,
        is_finding=True,
    ),
    "range-panic": Run(
        "quorumquake run append --cluster docker --deep --locks fair --api-version 2 --keyspace k1 "
        "--seed 4 --time-limit 45",
        ExitCode.ANOMALY,
        "server-crash",
        (local_engine,),
        is_finding=True,
    ),
    "read-panic": Run(
        f"quorumquake run --scenario {_EXAMPLES}/follower-read-panic.toml",
        ExitCode.ANOMALY,
        "server-crash",
        (local_engine,),
        is_finding=True,
    ),
    "rust-denies": Run(
        "quorumquake run set --cluster docker --client client-rust --commit one-phase --nemesis kill --rate 0 "
        "--seed 1 --time-limit 30 --client-anomalies fail",
        ExitCode.ANOMALY,
        "false-failure",
        needs=(local_engine, rust),
        is_finding=True,
    ),
    "rust-locks": Run(
        "quorumquake run bank --cluster docker --client client-rust --commit async --nemesis client-kill "
        "--seed 1 --time-limit 20 --client-anomalies fail",
        ExitCode.ANOMALY,
        "unresolved-lock",
        needs=(local_engine, rust),
        is_finding=True,
    ),
}
