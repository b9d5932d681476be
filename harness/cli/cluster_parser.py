"""Parses the commands of ``quorumquake cluster``."""

from pathlib import Path
from typing import Any, Final

import click

from quorumquake.harness.cli.click_options import CONFIG, PATH, takes, takes_with_file
from quorumquake.harness.cli.help_layout import CommandGroup
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.docker_options import OF_TIDB
from quorumquake.harness.config.options import HOSTS, OUTPUT, SERVERS, run_options
from quorumquake.harness.core.errors import ExitCode, UsageError
lazy from quorumquake.harness.cli import cluster_commands, hosts_commands

DEFAULT_NAME: Final = "default"  # the name of a kept cluster, unless the user gives one


@click.group(cls=CommandGroup)
def cluster() -> None:
    """Manage clusters in Docker that outlive a run."""


@cluster.command()
@click.option("--name", metavar="NAME", default=DEFAULT_NAME, show_default=True, help="Name of the cluster.")
@takes(SERVERS)
@CONFIG
def up(**options: Any) -> ExitCode:
    """Start a cluster, and print the value of --cluster for it."""
    return cluster_commands.up(**options)


@cluster.command()
@click.argument("run", type=PATH)
@click.option("--name", metavar="NAME", default="restored", show_default=True, help="Name of the cluster.")
@takes_with_file(run_options("pd-image", "kv-image", "subnet", "debug-info", *OF_TIDB), usual_cluster=NEW_IN_DOCKER)
def restore(**options: Any) -> ExitCode:
    """Start a cluster from the data of an invalid run.

    The cluster gets a copy, so RUN stays as it is. If the run had other images or another subnet than the defaults,
    give them again. TiDB starts only with --tidb, because it resolves the locks that it meets.
    """
    return cluster_commands.restore(**options)


@cluster.command()
@click.argument("name", metavar="[NAME]", default="")
@takes(OUTPUT)
def status(**options: Any) -> ExitCode:
    """List clusters with their nodes and the faults in force."""
    return cluster_commands.status(**options)


@cluster.command()
@click.argument("target", metavar="[NAME|RUN]", default=DEFAULT_NAME)
@takes(HOSTS)
def heal(target: str, typed: dict[str, Any]) -> ExitCode:
    """Remove all faults from a cluster.

    Name a kept cluster or one of its runs, or give --hosts to heal the nodes of a hosts file.
    """
    if not typed.get("hosts"):
        return cluster_commands.heal(target)
    if target != DEFAULT_NAME:
        raise UsageError(f"--hosts does not go together with {target}: the file says which nodes to heal")
    return hosts_commands.heal(Path(typed["hosts"]))


@cluster.command()
@click.argument("name", default=DEFAULT_NAME)
@click.option("--out", metavar="DIR", default="logs", show_default=True, help="Folder for the files.")
def logs(**options: Any) -> ExitCode:
    """Write the log of each node to a folder.

    NAME is the --name with which the cluster was started. Without it, the command takes the cluster "default".
    """
    return cluster_commands.logs(**options)


@cluster.command()
@click.argument("name", default=DEFAULT_NAME)
def down(**options: Any) -> ExitCode:
    """Remove a cluster.

    NAME is the --name with which the cluster was started. Without it, the command removes the cluster "default".
    """
    return cluster_commands.down(**options)


@cluster.command()
@click.option("--all", "everything", is_flag=True, help="Also remove clusters that `up` has started.")
def clean(**options: Any) -> ExitCode:
    """Remove what crashed runs left behind, and our unused images."""
    return cluster_commands.clean(**options)
