"""The program of the Job that ``kubernetes.py`` starts: carries out the run, and keeps its folder to be fetched."""

import os
import shutil
import signal
import sys
import time
import traceback
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.hosts.pods.job import ARCHIVE, ENDED, ORDER, WORK
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.kubernetes import FAILURE, JobOrder
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.run import run_here
from quorumquake.harness.system.signals import handle_signals
from quorumquake.harness.system.version import own_version
from quorumquake.reports.terminal.progress import LiveLine

KEPT_S: Final = 3600  # if the machine that has started the Job is gone


def main() -> None:
    """Run, pack the folder, and wait until the Job is deleted."""
    given = msgspec.json.decode(os.environ[ORDER])
    folder = RunFolder(Path(WORK, "runs", *Path(given["folder"]).parts[-2:]))
    folder.path.mkdir(parents=True)
    try:
        handle_signals(signal.default_int_handler)
        _require_release(given["version"])
        spec = msgspec.convert(given, JobOrder).spec
        plan = plan_run(spec)
        handle_signals(lambda *_: None)  # the run handles them while it has operations, and a verdict must not be lost
        with closing(LiveLine(spec.time_limit_ns)) as line:
            run_here(plan, folder, line)
    except BaseException as error:  # noqa: BLE001 (the machine outside reports it)
        handle_signals(lambda *_: None)
        sentence, code = describe(error)
        if code == ExitCode.INTERNAL:
            traceback.print_exc()
        folder.path.mkdir(exist_ok=True)
        folder.write_json(folder.path / FAILURE, [sentence.replace(str(folder.path), given["folder"]), code])
    shutil.make_archive(ARCHIVE.removesuffix(".zip"), "zip", folder.path)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    print(ENDED, file=sys.stderr, flush=True)  # noqa: T201
    time.sleep(KEPT_S)


def _require_release(version: str) -> None:
    if version.partition("+")[0] != own_version().partition("+")[0]:
        raise EnvironmentFailure(f"the image has quorumquake {own_version()}, but you have {version}: check --image")


if __name__ == "__main__":
    main()
