"""Lets the steps of a qualification begin as far as the budget allows, and keeps their outcomes for ``--resume``."""

import dataclasses
import hashlib
import os
import re
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple, override

import msgspec
from msgspec.structs import replace

from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.trial import CUT_OFF, RunTrial, Trial
from quorumquake.harness.check.findings import only_falls_short
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, worst_code
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.run_folder import RunFolder, make_latest_beside, read_json
from quorumquake.harness.qualify.steps import Step
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.qualify.result import NOT_TESTED, State
from quorumquake.reports.terminal.console import say
lazy from quorumquake.harness.explore.rounds.deep_run import as_cut_off

PROGRESS: Final = "progress.json"
# What a run takes besides its load, until one has shown it: to start and remove a cluster, and to check and report.
_CLUSTER_S: Final = 40.0
_CPU_S: Final = 8.0
_OWN_COMMAND: Final = re.compile(r"--(?:prepare|load|verify)\b")
_ENDING_SHARE: Final = 0.1  # of the budget, which a slow machine may keep at most to end a run that is cut off


class Start(NamedTuple):
    """When the command began, on the monotonic clock, and how much CPU time it had used until then."""

    moment: float
    cpu_s: float

    @staticmethod
    def now() -> Start:
        """Return the present."""
        return Start(machine_clock.monotonic(), sum(os.times()[:4]))

    def slowness(self) -> float:
        """Return the seconds since then for each second of computing: more than 1 on a busy machine."""
        now = Start.now()
        return max(1.0, (now.moment - self.moment) / max(1.0, now.cpu_s - self.cpu_s))


class _Finished(msgspec.Struct):
    """A run before its limits were applied. Its folder is relative, and ``digest`` stands for its options."""

    digest: str
    outcome: RunOutcome
    is_suspicious: bool = False


class _Progress(msgspec.Struct):
    """The content of ``progress.json``. It has no options, so it can name no program."""

    runs: dict[str, _Finished] = {}
    spent_s: float = 0.0


@dataclass
class Done:
    """What became of a step. ``is_suspicious`` says that an unknown run saw something that may be wrong."""

    step: Step
    runs: dict[str, RunOutcome] = field(default_factory=dict[str, RunOutcome])
    conclusions: Mapping[str, Conclusion] = frozendict()
    is_suspicious: bool = False
    is_open: bool = False

    @property
    def code(self) -> ExitCode:
        """The worst of its outcomes."""
        return worst_code(outcome.code for outcome in (*self.runs.values(), *self.conclusions.values()))

    @property
    def is_whole(self) -> bool:
        """Whether all its trials have come to their end."""
        ended = [outcome for outcome in self.runs.values() if outcome.code != ExitCode.INTERRUPTED]
        return 0 < len(ended) == len(self.step.part.all_trials())

    @property
    def state(self) -> State:
        """Its verdict. A step that only did too little is not tested."""
        if self.code == ExitCode.ANOMALY:
            return "failed"
        if self.is_suspicious:
            return "unknown"
        return "passed" if self.is_whole and self.code == ExitCode.VALID else NOT_TESTED


class Agenda(Part):
    """All steps as one part of a suite. The budget counts from ``start``.

    A required run begins if it could end in time, and any other only if it is expected to.

    Raises:
        UsageError: ``resumes`` is true, but the folder has no qualification, or one with other options.
    """

    why_alone = "a qualification has one run at a time, because it measures time"

    def __init__(self, steps: Sequence[Step], folder: Path, budget_s: float, start: Start, *, resumes: bool) -> None:
        self.folder, self.budget_s, self._began = folder, budget_s, start.moment
        self.done = [Done(step) for step in steps]
        self._places = {
            _name(done.step, name): (done, name) for done in self.done for name in done.step.part.all_trials()
        }
        self._digests = {name: _digest(self._trial(name)) for name in self._places}
        self._usual_s = _CPU_S * start.slowness() + (0 if steps[0].specs[0].simulated else _CLUSTER_S)
        self._overheads: list[float] = []
        self._progress = self._read_progress() if resumes else _Progress()
        self._earlier_s = self._progress.spent_s
        self.trials = {name: self._trial(name) for name in self._places if name not in self._progress.runs}
        self.ends_at = self._cut_off()

    @property
    def took_s(self) -> float:
        """The time since the command began."""
        return machine_clock.monotonic() - self._began

    @property
    def spent_s(self) -> float:
        """The time of this command, and of those that it resumes."""
        return self._earlier_s + self.took_s

    @property
    def ending_s(self) -> float:
        """The time that is kept for a run that is cut off, and for the page."""
        return max(self._usual_s, min(max(self._overheads, default=0), _ENDING_SHARE * self.budget_s))

    def expected_s(self, step: Step) -> float:
        """Return how long the unfinished runs of a step would take at the pace of this machine."""
        trials = step.part.all_trials().items()
        overhead_s = statistics.fmean(self._overheads or [self._usual_s])
        return sum(step.own_s(trial) + overhead_s for name, trial in trials if not self.has_finished(step, name))

    def has_finished(self, step: Step, name: str) -> bool:
        """Return whether a run of a step needs no further attempt."""
        return _name(step, name) in self._progress.runs

    @override
    def open(self) -> None:
        with EnvironmentFailure.wrapping(OSError, f"cannot make the folder {self.folder}"):
            self.folder.mkdir(parents=True, exist_ok=True)
        make_latest_beside(self.folder)
        RunFolder.write_json(self.folder / PROGRESS, self._progress)
        for name, finished in list(self._progress.runs.items()):
            folder = os.path.normpath(self.folder / finished.outcome.folder)
            self._take(name, replace(finished.outcome, folder=folder), is_suspicious=finished.is_suspicious)

    @override
    def begin(self, name: str, trial: Trial) -> Trial | None:
        done, _ = self._places[name]
        self.ends_at = self._cut_off()
        needed_s = done.step.own_s(trial) if done.step.is_required else self.expected_s(done.step)
        if machine_clock.monotonic() + needed_s >= self.ends_at:
            return None
        self._open(done)
        return self._trial(name)

    @override
    def judge(self, name: str, outcome: RunOutcome) -> RunOutcome:
        is_suspicious = _is_suspicious(outcome, self._trial(name))
        outcome = _without_commands(outcome)
        if outcome.folder and (is_suspicious or outcome.code in (ExitCode.VALID, ExitCode.ANOMALY)):
            stored = replace(outcome, folder=os.path.relpath(outcome.folder, self.folder))
            self._progress.runs[name] = _Finished(self._digests[name], stored, is_suspicious)
        judged = self._take(name, outcome, is_suspicious=is_suspicious)
        if outcome.folder:
            self._save()
        return judged

    @override
    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> Mapping[str, Conclusion]:
        self._save()
        return {}

    def _take(self, name: str, outcome: RunOutcome, *, is_suspicious: bool) -> RunOutcome:
        """Apply the limits of a step to one of its runs. After its last run, conclude the step."""
        done, own = self._places[name]
        part = done.step.part
        if outcome.folder and outcome.code != ExitCode.INTERRUPTED:
            self._overheads.append(max(0.0, outcome.took_s - done.step.own_s(self._trial(name))))
        done.runs[own] = part.judge(own, outcome)
        done.is_suspicious |= is_suspicious
        if done.runs.keys() == part.all_trials().keys() and any(run.folder for run in done.runs.values()):
            self._open(done)
            done.conclusions = part.conclude(done.runs)
            if done.is_whole and done.state == NOT_TESTED:  # it has shown too little, so --resume must try it again
                for each in done.runs:
                    self._progress.runs.pop(_name(done.step, each), None)
                    self.trials = {**self.trials, _name(done.step, each): part.all_trials()[each]}
        return done.runs[own]

    def _open(self, done: Done) -> None:
        if not done.is_open:  # a step that never begins leaves no folder
            done.step.part.open()
            done.is_open = True

    def _trial(self, name: str) -> Trial:
        done, own = self._places[name]
        return done.step.part.all_trials()[own]

    def _cut_off(self) -> float:
        return self._began + self.budget_s - self.ending_s

    def _save(self) -> None:
        self._progress.spent_s = self.spent_s
        try_writing(lambda: RunFolder.write_json(self.folder / PROGRESS, self._progress), ExitCode.VALID)

    def _read_progress(self) -> _Progress:
        progress = read_json(self.folder / PROGRESS, _Progress, "the progress of a qualification")
        if progress is None:
            raise UsageError(f"--resume: {self.folder} has no qualification; give a folder with {PROGRESS}")
        for name, finished in progress.runs.items():
            if self._digests.get(name) != finished.digest:
                raise UsageError(
                    f"--resume: the run {printable(name)!r} in {self.folder} had other options; repeat the first "
                    "command, and change only its budget or its limits"
                )
            if not (self.folder / finished.outcome.folder).is_dir():
                raise UsageError(f"--resume: the folder of the run {name!r} is missing in {self.folder}")
        say(f"{self.folder} has {len(progress.runs)} of {len(self._places)} runs; going on with the others")
        return progress


def _name(step: Step, own: str) -> str:
    return step.name if len(step.part.all_trials()) == 1 else f"{step.name}: {own}"


def _digest(trial: Trial) -> str:
    """Return a hash of all that decides what a trial tests."""
    if isinstance(trial, RunTrial):
        content: object = dataclasses.replace(trial.spec, out="", name="", note="", no_keep_data=False)
    else:
        content = {name: value for name, value in getattr(trial, "options", {}).items() if name != "out"}
    return hashlib.sha256(msgspec.json.encode(content, enc_hook=repr, order="deterministic")).hexdigest()


def _without_commands(outcome: RunOutcome) -> RunOutcome:
    """Replace each text on a command of the user. It may quote a password or output, and the page is for mailing."""

    def cleaned(text: str) -> str:
        found = _OWN_COMMAND.search(text)
        return f"Your command {found[0]} did not end well; only the run's folder has its output" if found else text

    warnings = [replace(warning, text=cleaned(warning.text)) for warning in outcome.warnings or ()]
    findings = [replace(finding, summary=cleaned(finding.summary)) for finding in outcome.findings]
    texts = {"headline": cleaned(outcome.headline), "summary": cleaned(outcome.summary)}
    return replace(outcome, warnings=warnings, findings=findings, **texts)


def _is_suspicious(outcome: RunOutcome, trial: Trial) -> bool:
    """Return whether a run without a verdict saw something that may be wrong. No other run can make up for that."""
    is_cut_off = outcome.code == ExitCode.INTERRUPTED
    if outcome.code in (ExitCode.VALID, ExitCode.ANOMALY) or not outcome.folder:
        return False
    if not isinstance(trial, RunTrial):
        return outcome.code == ExitCode.UNKNOWN
    try:
        results = read_results(RunFolder(Path(outcome.folder)))
    except UsageError:
        return False
    if is_cut_off:
        return outcome.headline == CUT_OFF and as_cut_off(results).exit_code == ExitCode.UNKNOWN
    return not only_falls_short(results.verdicts, results.asked)
