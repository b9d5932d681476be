"""Lets a Job carry out a run on Kubernetes: clients follow advertised names, and a port-forward evades a cut."""

import asyncio
import io
import zipfile
from collections.abc import Callable
from typing import Final

import msgspec

from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.hosts.pods.job import TO_START, RunJob, require_rights
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, QuorumquakeError, UsageError
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.system.signals import StopRequest
from quorumquake.harness.system.version import own_version

FAILURE: Final = "failure.json"  # in the archive of a run that has no results


class JobOrder(msgspec.Struct):
    """The input of the Job that carries out a run. ``folder`` is the run folder on the machine that starts the Job."""

    version: str
    folder: str
    spec: RunSpec


def run_in_job(plan: Plan, folder: RunFolder, say: Callable[[str], None]) -> None:
    """Start the Job, pass on its progress and Ctrl-C, and fetch the run into ``folder``.

    Raises:
        QuorumquakeError: whatever has ended the run before its first operation, here or in the Job.
        KeyboardInterrupt: the user has done that.
    """
    spec = plan.spec
    stop = StopRequest(patient=True)
    try:
        with stop.on_signals():
            archive = asyncio.run(_carry_out(plan, JobOrder(own_version(), str(folder.path), spec), say, stop))
        with zipfile.ZipFile(io.BytesIO(archive)) as files:
            files.extractall(folder.path, [name for name in files.namelist() if name != FAILURE])
            failure = files.read(FAILURE) if FAILURE in files.namelist() else None
    except zipfile.BadZipFile as error:
        raise EnvironmentFailure(f"the run folder has arrived damaged: {error}") from None
    finally:
        if not any(folder.path.iterdir()):
            folder.remove()
    if failure:
        sentence, code = msgspec.json.decode(failure, type=tuple[str, ExitCode])
        kinds = {ExitCode.USAGE: UsageError, ExitCode.ENVIRONMENT: EnvironmentFailure}
        raise KeyboardInterrupt if code == ExitCode.INTERRUPTED else kinds.get(code, QuorumquakeError)(sentence)
    folder.make_latest()


async def _carry_out(plan: Plan, order: JobOrder, say: Callable[[str], None], stop: StopRequest) -> bytes:
    cluster = facilities_of(plan.cluster).kubernetes
    assert cluster is not None
    job = RunJob(cluster.space, cluster.cluster_name)
    try:
        await require_rights(job.space, dict.fromkeys(TO_START, "a run"), "your user")
        await job.create(plan.spec.image, msgspec.json.encode(order).decode(), cluster.secret)
        say(f"starting the Job {job.name} with the image {plan.spec.image}")
        await job.wait_for_start(lambda: stop.requested)
        return await job.follow(say, lambda: stop.requested)
    finally:
        await job.delete()
        await job.space.close()
