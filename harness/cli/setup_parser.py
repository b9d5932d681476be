"""Parses the commands that prepare for tests: ``new``, ``doctor``, ``build-client`` and ``hosts``."""

from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from quorumquake.harness.cli.click_options import CONFIG, takes, with_shared
from quorumquake.harness.cli.help_layout import Command, CommandGroup
from quorumquake.harness.cli.qualify_parser import new_qualification
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER, SIMULATED, parse_cluster
from quorumquake.harness.config.docker_options import OF_TIDB
from quorumquake.harness.config.option_types import text
from quorumquake.harness.config.options import ACCESS, CERTIFICATES, HOSTS, OUTPUT, RUN, run_options
from quorumquake.harness.core.errors import ExitCode, UsageError
lazy from quorumquake.harness.cli import build_client as build_command
lazy from quorumquake.harness.cli import hosts_commands, key_commands
lazy from quorumquake.harness.cli import new as new_command
lazy from quorumquake.harness.cli.doctor import command as doctor_command
lazy from quorumquake.harness.config.given_options import read_file

_DOCTOR_CLUSTER: Final = frozendict({
    "cluster": replace(RUN["cluster"], default=None, type=text("pd://HOST:PORT"), help="Cluster to connect to.")
})
_IMAGES: Final = run_options("version", "pd-image", "kv-image", *OF_TIDB)
_RAW_KEYS: Final = frozendict({
    "raw-cluster": replace(RUN["raw-cluster"], help="The cluster is for raw keys, so look at those.")
})


@click.group(cls=CommandGroup)
def new() -> None:
    """Create a workload, a scenario, a qualification, or other files."""


@new.command("workload")
@click.argument("name")
def new_workload(name: str) -> ExitCode:
    """Write an example workload and its test to this folder.

    NAME names the workload, such as ticket-sales.
    """
    click.echo(new_command.new_workload(name, Path.cwd()))
    return ExitCode.VALID


@new.command("scenario")
@click.argument("name")
def new_scenario(name: str) -> ExitCode:
    """Write a row of the drill to this folder, as a scenario to edit.

    NAME names the row, such as store-dies.
    """
    click.echo(new_command.new_scenario(name, Path.cwd()))
    return ExitCode.VALID


new.add_command(new_qualification)


@new.command("k8s")
@click.argument("namespace")
@takes({
    "nemesis": replace(RUN["nemesis"], help="The faults that runs may inject; required. all: all that work there.")
})
def new_k8s(namespace: str, typed: dict[str, Any]) -> ExitCode:
    """Write the Kubernetes roles that runs in NAMESPACE need.

    The YAML file goes to this folder, and grants only the rights for the chosen faults.
    """
    if "nemesis" not in typed:
        raise UsageError("name the faults that need rights, such as --nemesis partition,kill,pause; or none, or all")
    click.echo(new_command.new_k8s(namespace, typed["nemesis"], Path.cwd()))
    return ExitCode.VALID


@new.command("examples")
def new_examples() -> ExitCode:
    """Copy the manual's examples to examples/ in this folder."""
    click.echo(new_command.new_examples(Path.cwd()))
    return ExitCode.VALID


@click.command(cls=Command)
@takes(_DOCTOR_CLUSTER, ACCESS, HOSTS, _IMAGES, OUTPUT)
@CONFIG
def doctor(typed: dict[str, Any], config: Path | None) -> ExitCode:
    """Examine what works on this machine.

    With --cluster it also connects to that cluster, and reads one key. With --hosts it examines those nodes instead of
    this machine. --version, --pd-image and --kv-image name the images that it looks for, and --tidb adds that of TiDB.
    It downloads nothing.
    """
    file = read_file(config)
    if file.get("raw-cluster") and not {**file, **typed}.get("keyspace"):
        if "cluster" in typed:
            raise UsageError(
                "doctor reads in a transaction, which raw-cluster in the TOML file forbids: omit --cluster"
            )
        file.pop("cluster", None)
    return doctor_command.doctor(with_shared({}, file, _IMAGES, NEW_IN_DOCKER) | _with_own_cluster(typed, file))


@click.command("build-client", cls=Command)
@takes({"client": replace(RUN["client"], help="The library to prepare. [default: client-go]")}, OUTPUT)
def build_client(typed: dict[str, Any]) -> ExitCode:
    """Build the client library, and print where it lies.

    It needs neither Docker nor a cluster, and builds nothing if the cache or the installed wheel has the library.
    Otherwise the first run on a real cluster builds it.
    """
    return build_command.build_client(typed.get("client", "client-go"), typed.get("format", "text"))


@click.command(cls=Command)
@click.argument("url", metavar="[pd://HOST:PORT]", default="")
@click.option("--ssh", metavar="USER", help="The nodes are hosts with TiUP's units; log in as this user.")
@click.option("--compose", metavar="PROJECT", help="The nodes are the containers of this Docker Compose project.")
@takes(CERTIFICATES)
@CONFIG
def hosts(url: str, typed: dict[str, Any], config: Path | None, **options: Any) -> ExitCode:
    """Print a draft of the file for --hosts from a running cluster."""
    if url or not options["compose"]:  # a project of Compose needs no address
        found = _with_own_cluster(typed | ({"cluster": url} if url else {}), read_file(config))
        url, typed = found.get("cluster", ""), {name: found[name] for name in CERTIFICATES if name in found}
    return hosts_commands.draft(url, typed=typed, **options)


@click.command(cls=Command)
@takes(_DOCTOR_CLUSTER, ACCESS, _RAW_KEYS, OUTPUT)
@click.option("--delete", is_flag=True, help="Delete the keys of the runs that have ended.")
@click.option("--abandoned", is_flag=True, help="With --delete: also those of runs that never reported their end.")
@CONFIG
def keys(typed: dict[str, Any], config: Path | None, **options: Any) -> ExitCode:
    """List or delete the keys that runs left on your cluster.

    It touches only keys that look like ours, and never those of a run that is going.
    """
    typed = with_shared(typed, read_file(config), _DOCTOR_CLUSTER | ACCESS | _RAW_KEYS)
    return key_commands.keys(typed, **options)


def _with_own_cluster(typed: dict[str, Any], file: dict[str, Any]) -> dict[str, Any]:
    """Add from the TOML file a cluster at pd://, and how to reach it. Other clusters have no address to connect to."""
    if parse_cluster({**file, **typed}.get("cluster", SIMULATED)).kind != "pd":
        return typed
    return with_shared(typed, file, _DOCTOR_CLUSTER | ACCESS | HOSTS)
