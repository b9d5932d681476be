"""The trials of ``make test-real``. Each names what it expects, and none is repeated."""

import os
import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.results import Results
from tests.real.campaigns import API_V2, BackupGate, Fuzz, Guarantees, RequestsReport, Search, unpacked
from tests.real.own_cluster import compose, own_cluster
from tests.real.servers import ROOT, USUAL, clocks, disks, local_engine, pipelining, rust, second_version, tidb
from tests.real.table import FAILED, GONE, NOT_RUN, PASSED, Row, failed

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
        file.write_text(API_V2)
        return self.run(name, servers, *servers.options, "--kv-config", file)


class OfBinary(Run):
    """The same with the store's program, copied out of its image, for ``--kv-binary``."""

    def carry_out(self, name, servers):
        return self.run(name, servers, *servers.options, "--kv-binary", servers.copy_tikv(f"{name}-tikv-server"))


class OnTidb(Run):
    """The same with the image of TiDB."""

    def carry_out(self, name, servers):
        upgrade = ("--upgrade-to", servers.upgrade_to) * self.upgrades
        return self.run(name, servers, *servers.options, "--tidb-image", servers.tidb_image, *upgrade)


class Reported(Run):
    """The same, and the run in the archive of its bug report must have the anomaly too."""

    def carry_out(self, name, servers):
        row = super().carry_out(name, servers)
        if row.state != PASSED:
            return row
        code, output = servers.call(name, "bug-report", "runs/latest", "--out", "report")
        if not code:
            (spec,) = unpacked(servers.folder / name / "report").rglob("spec.json")
            code, output = servers.call(name, "check", spec.parent)
        return row if code == self.code and self.anomaly in output else failed(name, code, output)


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


def task_paused(results):
    return not results.details_of("tikv-backups").get("pauses") and (FAILED, "valid, but the task did not pause")


def leaks_judged(results):
    return not (results.leaks and results.leaks.released) and (FAILED, "valid, but no leak was judged")


_EXAMPLES = shlex.quote(str(ROOT / "examples"))
_IN_DOCKER = "--cluster docker --seed 1"
_ON_TIDB = f"{_IN_DOCKER} --tidb 2"
_BACKUPS = f"{_IN_DOCKER} --backups --only-new"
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
    "fuzz": Fuzz("--time-limit 60"),
    "requests": Fuzz("--requests --time-limit 30"),
    "lockstep": Fuzz("--time-limit 30", (second_version,)),
    "lockstep-keyspace": Fuzz("--keyspace DEFAULT --time-limit 30", (second_version,)),
    "requests-report": RequestsReport(),
    "table": Run(f"quorumquake run table {_IN_DOCKER} --deep --only-new --workload-opt engine_mb=4 --time-limit 70"),
    "schema": Run(f"quorumquake run schema {_IN_DOCKER} --tidb 2 --only-new --nemesis none --time-limit 90"),
    "storm": Run(f"quorumquake run storm {_IN_DOCKER} --only-new --time-limit 60", needs=(local_engine,)),
    "leaks": Run(
        f"quorumquake run bank {_IN_DOCKER} --deep --change-feed --leaks fail --only-new --time-limit 40",
        needs=(local_engine,),
        also=leaks_judged,
    ),
    "backups": Run(f"quorumquake run bank {_BACKUPS} --deep --time-limit 60", needs=(disks,)),
    "backups-upgrade": Run(
        f"quorumquake run bank {_BACKUPS} --nemesis pause --time-limit 140", needs=(disks, second_version)
    ),
    "backups-epochs": Run(
        f"quorumquake run append {_BACKUPS} --epoch-size 250 --nemesis partition,kill --time-limit 50",
        needs=(disks,),
        also=several_epochs,
    ),
    "backups-gate": BackupGate(),
    "backups-pause": Run(
        f"quorumquake run --scenario {shlex.quote(str(ROOT / 'tests/real/paused-backup.toml'))} --only-new",
        needs=(disks,),
        also=task_paused,
    ),
    "binary": OfBinary("quorumquake run bank --seed 1 --nemesis partition,kill --time-limit 40", needs=(local_engine,)),
    "tidb": OnTidb(f"quorumquake run bank {_ON_TIDB} --time-limit 120", needs=(tidb,)),
    "tidb-deep": OnTidb(f"quorumquake run bank {_ON_TIDB} --deep --only-new --time-limit 120", needs=(tidb,)),
    "tidb-topology": OnTidb(
        f"quorumquake run append {_ON_TIDB} --topology {_EXAMPLES}/topology.yaml --set tidb.lease=10s "
        "--set global.tidb_enable_metadata_lock=OFF --nemesis partition,kill --time-limit 60",
        needs=(tidb,),
    ),
    "tidb-reads": OnTidb(
        f"quorumquake run register {_ON_TIDB} --commit one-phase --read-from mixed --staleness 50ms "
        "--workload-opt keys=3 --workload-opt read_share=60 --nemesis partition,pause --time-limit 60",
        needs=(tidb,),
    ),
    "tidb-upgrade": OnTidb(
        f"quorumquake run append {_ON_TIDB} --pd 1 --nemesis pause --time-limit 140", needs=(tidb, second_version)
    ),
    "search": Search(),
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
    "dropped-task": Run(
        "quorumquake run bank --cluster docker --deep --backups --change-feed --seed 3 --time-limit 110s",
        ExitCode.ANOMALY,
        "log-backup-missing-write",
        (disks,),
        is_finding=True,
    ),
    "log-backup": Reported(
        f"quorumquake run --scenario {_EXAMPLES}/early-log-checkpoint.toml",
        ExitCode.ANOMALY,
        "log-backup-missing-write",
        (disks,),
        is_finding=True,
    ),
    **{
        name: Run(
            f"quorumquake run payments --cluster docker --drill {name} --short-timers --seed 1"
            + " --two-sites" * disaster.needs_sites,
            needs=(disks,),
        )
        for name, disaster in DISASTERS.items()
    },
    "early-sync": Run(
        f"quorumquake run --scenario {_EXAMPLES}/early-sync.toml", ExitCode.ANOMALY, "lost-in-sync", is_finding=True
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
    **{
        f"schema-{changes}": OnTidb(  # one command can show several findings, with different anomalies
            f"quorumquake run schema --cluster docker --tidb 2 --nemesis none --workload-opt changes={changes}",
            ExitCode.ANOMALY,
            needs=(tidb,),
            is_finding=True,
        )
        for changes in ("column", "index", "partitions", "rename")
    },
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
    "lookup-panic": Run(
        "quorumquake run table --cluster docker --deep --time-limit 120",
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
