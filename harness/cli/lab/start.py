"""Starts a lab from the command line."""

import os
import signal
from pathlib import Path
from typing import Any

from quorumquake.harness.cli.run_printing import run_and_print
from quorumquake.harness.config.command_options import output_of
from quorumquake.harness.config.given_options import read_file
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.lab.command import run_lab
from quorumquake.harness.lab.options import LAB_PAGE, NOT_IN_LAB
from quorumquake.harness.lab.plan import lab_spec
from quorumquake.harness.records.orders import Address
from quorumquake.harness.run.plan import Plan
from quorumquake.reports.terminal.console import say


def start(workload: str | None, typed: dict[str, Any], config: Path | None) -> ExitCode:
    """Carry out a lab, and print its address, its progress and its outcome."""
    file = {name: value for name, value in read_file(config).items() if name not in NOT_IN_LAB}
    of_run = {name: value for name, value in typed.items() if name not in LAB_PAGE}

    def carry_out(plan: Plan, address: Address) -> ExitCode:
        if signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:  # not under nohup
            signal.signal(signal.SIGHUP, _hang_up)
        say(f"the lab is at {address.url}")
        say("order faults there, or with `quorumquake lab inject`; Ctrl-C ends the lab")
        finished = run_and_print(plan, output_of({**file, **typed}))
        if (scenario := finished.folder.scenario).is_file():
            say(f"repeat it with: {command_text('run', '--scenario', scenario)}")
        return finished.code

    page = {name: typed[name] for name in LAB_PAGE if name in typed}
    return run_lab(lab_spec(workload, of_run, file), carry_out, **page)


def _hang_up(*_: object) -> None:
    """End the lab in order if its terminal closes, as when SSH breaks. The shell may repeat the signal."""
    signal.signal(signal.SIGHUP, lambda *_: None)
    os.kill(os.getpid(), signal.SIGTERM)
