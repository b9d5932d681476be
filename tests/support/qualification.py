"""A machine on which a qualification takes no time: each run is a copy of a stored run on a real TiKV v8.5.8."""

import json
from pathlib import Path

from msgspec.structs import replace

from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.fuzz.trial import ProgramTrial
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.past_bugs.command import PastBugs
from quorumquake.harness.system.cut_off import current_cut_off
from quorumquake.reports.campaigns.trial import Effort, RunOutcome
from tests.support.inline_executor import Inline
from tests.support.suites import PROCESSES

STORED = Path(__file__).parents[1] / "compat/files/9445bb34/drill/payments/20270109T134952Z-seed5"


class Machine:
    """Carries out runs on a virtual clock.

    Attributes:
        seconds: how long a run takes, given its spec.
        changes: gets a spec and the content of its results, which it may change. Returns fields of the outcome.
        specs: those of the runs that have begun.
    """

    def __init__(self, patch, clock):
        self.clock, self.specs = clock, []
        self.seconds = lambda spec: 60 + (80 * len(spec.drill) if spec.drill else spec.time_limit_s)
        self.changes = lambda _spec, _results: None
        patch.setattr(PROCESSES, Inline)
        patch.setattr(RunTrial, "carry_out", lambda trial: self._run(trial.spec))
        patch.setattr(PastBugs, "judge", lambda _self, _name, outcome: outcome)  # it would read the history
        patch.setattr(ProgramTrial, "carry_out", lambda _: RunOutcome(ExitCode.ENVIRONMENT, "", "Failed", "no engine"))

    def _run(self, spec):
        self.specs.append(spec)
        end = self.clock.now_s + self.seconds(spec)
        while self.clock.now_s < end and not current_cut_off().cuts(str):
            self.clock.sleep(1)
        folder = RunFolder.create(Path(spec.out), spec.workload, f"seed{spec.seed}").path
        (folder / "spec.json").write_bytes((STORED / "spec.json").read_bytes())
        results = json.loads((STORED / "results.json").read_text())
        table = next(each for each in results["verdicts"] if each["checker"] == "drill")["details"]["table"]
        table["rows"] = [table["rows"][0] | {"failure": name, "title": ""} for name in spec.drill or ()]
        outcome = RunOutcome(ExitCode.VALID, str(folder), "Valid", "", faults={"kill": 2, "partition": 3})
        outcome = replace(outcome, effort=Effort(779, 0.9), **self.changes(spec, results) or {})
        (folder / "results.json").write_text(json.dumps(results))
        if current_cut_off().has_cut:
            self.clock.sleep(30)  # to check it, and to remove its cluster
            if outcome.code != ExitCode.ANOMALY:
                return replace(INTERRUPTED_OUTCOME, folder=str(folder))
        return outcome
