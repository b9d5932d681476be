"""The commands of ``quorumquake cluster``, for clusters in Docker that outlive a run."""

import asyncio
import contextlib
import re
from pathlib import Path
from typing import Any

from quorumquake.cluster.hosts.docker.debug_images import remove_unused_images
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.local_images import remove_local_images
from quorumquake.cluster.hosts.docker.locality import shares_machine
from quorumquake.cluster.hosts.docker.objects import FoundCluster, clusters_with_disks, find_clusters, remove_cluster
from quorumquake.cluster.hosts.docker.ownership import lock_cluster, remove_abandoned_folders
from quorumquake.cluster.hosts.docker.remote import require_unlocked
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.cluster.tikv_in_docker.existing import is_orphaned, layout_of
from quorumquake.cluster.tikv_in_docker.restore import RestoredCluster
from quorumquake.harness.campaigns.tally import Tally, read_tally
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.config.cluster_choice import KEPT, parse_cluster
from quorumquake.harness.config.given_options import read_file
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.text import WarningText
from quorumquake.harness.history.kept_data import KeptData, read_kept_data
from quorumquake.harness.history.mvcc_records import read_captures
from quorumquake.harness.history.run_folder import Journal, RunFolder, open_entries
from quorumquake.harness.run.servers import servers_of
from quorumquake.harness.stored.searches import PROGRAMS, kind_of_search, search_folder_at
from quorumquake.harness.system.signals import StopRequest
from quorumquake.nemesis.journal_healing import heal_from_journal
from quorumquake.reports.terminal.console import as_json, say, say_notes, show
from quorumquake.reports.terminal.pace import paced_say


def up(name: str, typed: dict[str, Any], config: Path | None) -> ExitCode:
    """Start a cluster, wait until it serves requests, and print the value of ``--cluster`` for it."""
    options = servers_of(typed, read_file(config))
    cluster = DockerCluster.new(options, name)
    say_notes(cluster.setup.notes())
    _start_to_stay(cluster)
    show(f"{KEPT}{name}")
    return ExitCode.VALID


def restore(run: Path, name: str, typed: dict[str, Any]) -> ExitCode:
    """Start a cluster from a copy of the data that a run has kept, and say how to read from it and to remove it."""
    folder = RunFolder.open(run)
    kept = read_kept_data(folder) or KeptData(why_not="only an invalid run with --cluster docker keeps it")
    if kept.why_not:
        raise UsageError(f"{run} has no data of its servers: {kept.why_not}")
    for option, value in kept.used_options():
        if typed.get(option, SERVERS[option].default) != value:
            command = kept.restore_command(str(run))
            raise UsageError(f"the data needs --{option} {value!r}; if you trust that, run `{command}`")
    cluster = RestoredCluster(name, kept, folder.data, typed)
    _start_to_stay(cluster)
    for problem in cluster.problems:
        say(f"warning: {problem}")
    stores = cluster.servers.of("tikv")
    say(f"stores: {', '.join(f'{each.name} at {each.host_port}' for each in stores)}")
    store, key = _saved_example(folder, [each.name for each in stores])
    say("to read the records of a key on one store, without resolving its lock:")
    tikv_ctl = f"docker exec qq-{name}-{store} /tikv-ctl --host {cluster.servers[store].host_port}"
    say(f"  {tikv_ctl} mvcc --show-cf lock,write,default -k 'z{key}'")
    say(f"to remove the cluster, and free its subnet for other runs:\n  quorumquake cluster down {name}")
    show(f"{KEPT}{name}")
    return ExitCode.VALID


def _saved_example(folder: RunFolder, stores: list[str]) -> tuple[str, str]:
    """Return a store with a replica of an anomaly's key, and that key as tikv-ctl takes it; else a placeholder."""
    with contextlib.suppress(UsageError, ValueError):
        for key in (key for capture in reversed(read_captures(folder)) for key in capture.keys):
            if holders := [replica.node for replica in key.replicas if replica.node in stores]:
                escaped = re.sub(rb"[^\w/-]", lambda byte: b"\\%03o" % ord(byte[0]), bytes.fromhex(key.encoded))
                return holders[0], escaped.decode()
    return stores[0], "ENCODED_KEY"


def _start_to_stay(cluster: DockerCluster) -> None:
    """Start a new cluster and say where it is. If that fails or is interrupted, remove it."""
    name = cluster.layout.name
    try:
        asyncio.run(_up(cluster))
    except BaseException:
        with StopRequest(patient=True).on_signals():
            asyncio.run(cluster.undo_start())
        raise
    where = "" if cluster.shares_machine else f", inside the Docker network qq-{name}"
    say(f"{name} is ready: PD at {', '.join(cluster.pd_addresses)}{where}")
    for node, address in cluster.facilities().tidb_addresses.items():
        say(f"{node} is at mysql://root@{address}/test")


async def _up(cluster: DockerCluster) -> None:
    say_progress = paced_say()
    await cluster.start([], lambda step: say_progress(step if isinstance(step, WarningText) else f"{step} ..."))
    await cluster.stop()


def status(name: str, typed: dict[str, Any]) -> ExitCode:
    """Print the nodes and the faults in force of the cluster ``name``, or of all clusters if ``name`` is empty."""
    engine = Engine()
    described = [asyncio.run(_status(engine, found)) for found in find_clusters(engine) if name in ("", found.name)]
    if name and not described:
        raise UsageError(f"there is no cluster {name!r}")
    if typed.get("format") == "json":
        show(as_json(described))
        return ExitCode.VALID
    if not described:
        say("there are no clusters")
    for cluster in described:
        show(f"{cluster['name']}: {cluster['state']}")
        for node, words in cluster["nodes"].items():
            show(f"  {node:<6} {words}")
        for words in cluster["in force"]:
            show(f"  in force: {words}")
    return ExitCode.VALID


async def _status(engine: Engine, found: FoundCluster) -> dict[str, Any]:
    if (layout := layout_of(found)) is None:
        return {"name": found.name, "state": "incomplete", "nodes": {}, "in force": []}
    cluster = DockerCluster.on(engine, layout, "existing")
    try:
        return {
            "name": found.name,
            "state": _state(found),
            "nodes": {each.name: f"{each.host_port} {(await each.state()).status}" for each in cluster.servers},
            "in force": await _faults_in_force(cluster),
        }
    finally:
        await cluster.close()


def _state(found: FoundCluster) -> str:
    if is_orphaned(found):
        return "never finished starting" if found.stays else "left behind by a run that crashed"
    return "started by `cluster up`" if found.stays else "in use by a run"


async def _faults_in_force(cluster: DockerCluster) -> list[str]:
    try:
        await cluster.find_networks()
        return await cluster.residue()
    except EnvironmentFailure as failure:
        return [str(failure)]


def heal(target: str) -> ExitCode:
    """Remove all faults from a kept cluster. ``target`` is its name, or a run folder whose journal is undone first."""
    name, folder = _cluster_and_run(target)
    cluster = DockerCluster.existing(name)
    cluster.lock()
    failures = asyncio.run(_heal(cluster, folder))
    for failure in failures:
        say(failure)
    if failures:
        return ExitCode.ENVIRONMENT
    say(f"{name} is healed")
    return ExitCode.VALID


def _cluster_and_run(target: str) -> tuple[str, RunFolder | None]:
    """Return the name of the kept cluster that ``target`` refers to, and its folder, of a run or of ``fuzz``."""
    if not Path(target).exists():
        choice = parse_cluster(target)
        return choice.place if choice.kept else target, None
    search = search_folder_at(Path(target))
    if search and kind_of_search(search) == PROGRAMS:
        folder = RunFolder(search)
        cluster = str(read_tally(search, Tally).given.get("cluster"))
    else:
        folder = RunFolder.open(Path(target))
        cluster = read_spec(folder).cluster
    if (choice := parse_cluster(cluster)).kept:
        return choice.place, folder
    raise UsageError(f"{target} ran on {cluster}, not on a cluster that `quorumquake cluster up` had started")


async def _heal(cluster: DockerCluster, folder: RunFolder | None) -> list[str]:
    """Undo the faults in the journal, then remove all others; return the failures."""
    failures: list[str] = []
    try:
        await cluster.find_networks()
        await cluster.faults.look()
        if folder is not None:
            failures += await _undo_journal(cluster, folder)
        return failures + await cluster.heal()
    finally:
        await cluster.close()


async def _undo_journal(cluster: DockerCluster, folder: RunFolder) -> list[str]:
    entries = open_entries(folder.journal)
    if not entries:
        return []
    with contextlib.closing(Journal(folder.journal)) as journal:
        healing = await heal_from_journal(entries, cluster.faults, journal.undone)
    for name in healing.undone:
        say(f"undone: {name}")
    return healing.failures


def logs(name: str, out: str) -> ExitCode:
    """Write the log of each node to a folder, and print the paths."""
    cluster = DockerCluster.existing(name)
    asyncio.run(_save_logs(cluster, Path(out)))
    for file in sorted(Path(out).glob("*.log")):
        show(str(file))
    return ExitCode.VALID


async def _save_logs(cluster: DockerCluster, folder: Path) -> None:
    await cluster.save_logs(folder, whole=True)
    await cluster.close()


def down(name: str) -> ExitCode:
    """Remove a cluster that is not in use."""
    engine = Engine()
    if not shares_machine(engine):
        require_unlocked(engine, name)
    with lock_cluster(name) if shares_machine(engine) else contextlib.nullcontext():
        removed = remove_cluster(engine, name)
    if not removed:
        raise UsageError(f"there is no cluster {name!r}")
    say(f"removed {', '.join(removed)}")
    return ExitCode.VALID


def clean(everything: bool) -> ExitCode:
    """Remove the clusters, disks and folders that crashed runs left behind; with ``everything``, all clusters.

    Then remove the derived images and the images of binaries that nothing uses.
    """
    engine = Engine()
    with_disks = clusters_with_disks(engine)  # first, because a new cluster has its network before its disks
    clusters = {found.name: found for found in find_clusters(engine)}
    chosen = [name for name, found in clusters.items() if everything or is_orphaned(found)]
    chosen += [name for name in with_disks if name not in clusters]
    removed = [each for name in chosen for each in remove_cluster(engine, name)] + remove_abandoned_folders()
    removed += remove_unused_images(engine) + remove_local_images(engine)
    say(f"removed {', '.join(removed)}" if removed else "there is nothing to remove")
    return ExitCode.VALID
