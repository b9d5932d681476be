"""Trials of commands with many runs or programs, and of what a user does with their findings."""

import json
import os
import re
import shlex
import subprocess
import zipfile
from collections.abc import Callable
from dataclasses import dataclass

from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from tests.real.servers import LIMIT_S, USUAL, disks, go, local_engine, second_version
from tests.real.table import FAILED, GONE, PASSED, Row, failed

LONG_LIMIT_S = 1200  # for a command with several runs, or one that shrinks programs
API_V2 = "[storage]\napi-version = 2\nenable-ttl = true\n"
_PROMISES = "audit-log,old-snapshots,replicas"  # the workloads ledger, time-travel and replicas
_GATE = """\
workloads = ["bank"]
nemesis = ["kill,pause"]
seeds = "1"
limits = ["backup-lag < 2m"]

[options]
cluster = "docker"
backups = true
only-new = true
time-limit = "40s"
"""


def result_of(name, servers, command, file):
    """Return the JSON that a trial's command has written, or None."""
    files = list((servers.folder / name).glob(f"runs/{command}/2*/{file}"))
    return json.loads(files[0].read_text()) if files else None


@dataclass(frozen=True)
class Fuzz:
    """A short search, which may find nothing but the bugs that we know. With a second version, it is in lockstep."""

    options: str = ""
    needs: tuple[Callable, ...] = ()

    @property
    def upgrades(self):
        return second_version in self.needs

    def carry_out(self, name, servers):
        options = ("--seed", "1", "--only-new", *shlex.split(self.options), *servers.options)
        against = ("--version", servers.upgrade_to, "--against", servers.version) * self.upgrades
        code, output = servers.call(name, "fuzz", "--cluster", "docker", *options, *against, limit_s=LONG_LIMIT_S)
        result = result_of(name, servers, "fuzz", "fuzz.json")
        if code or not result:
            return failed(name, code, output)
        noun = "known bug or change" if self.upgrades else "known bug"
        found = count(len(result["findings"]), noun, noun.replace("bug", "bugs").replace("change", "changes"))
        return Row(name, PASSED, f"{found} ({code})", result["judged"])


class Search:
    """A few rounds of ``explore``, which may find nothing but the bugs that we know."""

    needs, upgrades = (local_engine,), False

    def carry_out(self, name, servers):
        options = ("--cluster", "docker", "--seed", "1", "--only-new", "--time-limit", "3m", "--format", "json")
        code, output = servers.call(name, "explore", *options, *servers.options, limit_s=LONG_LIMIT_S)
        if code:
            return failed(name, code, output)
        result = json.loads(next(line for line in output.splitlines() if line.startswith("{")))
        valid = result["verdicts"].get("valid", 0)
        return Row(name, PASSED if valid else FAILED, f"{count(valid, 'valid round')} ({code})")


class Guarantees:
    """The promises of a payment system, each of which must hold."""

    needs, upgrades = (), False

    def carry_out(self, name, servers):
        options = ("--cluster", "docker", "--seed", "1", "--only", _PROMISES, "--time-limit", "40", *servers.options)
        code, output = servers.call(name, "guarantees", *options, limit_s=LONG_LIMIT_S)
        if not (rows := result_of(name, servers, "guarantees", "guarantees.json")):
            return failed(name, code, output)
        others = [f"{row['name']} is {row['verdict']}" for row in rows if row["verdict"] != "holds"]
        return Row(name, FAILED if code or others else PASSED, f"{', '.join(others) or f'{len(rows)} hold'} ({code})")


class BackupGate:
    """A gate with backups. It is unknown unless it has measured their lag."""

    needs, upgrades = (disks,), False

    def carry_out(self, name, servers):
        file = servers.folder / f"{name}.toml"
        images = f'pd-image = "{servers.pd_image}"\nkv-image = "{servers.kv_image}"\nversion = "{servers.version}"\n'
        file.write_text(_GATE + images)
        code, output = servers.call(name, "gate", file)
        return failed(name, code, output) if code else Row(name, PASSED, f"valid ({code})")


class RequestsReport:
    """A search of single requests shrinks a finding. The program in its bug report must show it on a new cluster."""

    needs, upgrades = (local_engine, go), False

    def carry_out(self, name, servers):
        options = ("--requests", "--keyspace", "DEFAULT", "--seed", "1", "--time-limit", "20", *servers.options)
        code, output = servers.call(name, "fuzz", *options, limit_s=LONG_LIMIT_S)
        if code != ExitCode.ANOMALY:
            return failed(name, code, output) if code else Row(name, GONE, f"valid ({code})")
        finding = result_of(name, servers, "fuzz", "fuzz.json")["findings"][0]["folder"]
        code, output = servers.call(name, "bug-report", finding, "--out", "report")
        if code:
            return failed(name, code, output)
        source = next(unpacked(servers.folder / name / "report").rglob("main.go"))
        code, output = self._run(name, servers, source)
        return Row(name, PASSED, f"its program shows it ({code})") if code == 1 else failed(name, code, output)

    def _run(self, name, servers, source):
        """Follow the commands at the top of the program."""
        *build, run = " && ".join(re.findall(r"^//\t(.+)", source.read_text(), re.MULTILINE)).split(" && ")
        cluster, settings = f"test-real-{os.getpid()}", servers.folder / f"{name}.toml"
        settings.write_text(API_V2)
        for command in build:
            code, output = _shell(command, source.parent)
            if code:
                return ExitCode.ENVIRONMENT, output
        try:
            up = ("cluster", "up", "--name", cluster, "--kv-config", settings, *servers.options)
            code, output = servers.call(name, *up)
            if code:
                return ExitCode.ENVIRONMENT, output
            return _shell(run.replace("PD_HOST:2379", ClusterLayout.of(cluster, USUAL).pd_addresses[0]), source.parent)
        finally:
            servers.call(name, "cluster", "down", cluster)


def unpacked(folder):
    """Unpack the archive of the bug report in this folder, and return where."""
    with zipfile.ZipFile(folder / "bug-report.zip") as archive:
        archive.extractall(folder / "unpacked")
    return folder / "unpacked"


def _shell(command, folder):
    done = subprocess.run(
        shlex.split(command), cwd=folder, capture_output=True, text=True, timeout=LIMIT_S, check=False
    )
    with (folder / "output.txt").open("a") as log:
        log.write(f"$ {command}\n{done.stdout}{done.stderr}")
    return done.returncode, done.stdout + done.stderr
