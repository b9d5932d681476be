"""Lets the steps of a qualification begin as far as the budget allows, and keeps their outcomes for ``--resume``."""

import dataclasses
import hashlib
import os
import re
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, override

import msgspec
from msgspec.structs import replace

from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.trial import CUT_OFF, RunTrial, TimedTrial, Trial
from quorumquake.harness.check.findings import only_falls_short
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, worst_code
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.run_folder import RunFolder, make_latest_beside, read_json
from quorumquake.harness.qualify.steps import Step, overhead_s
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.qualify.result import NOT_TESTED, State, minutes
from quorumquake.reports.terminal.console import say
lazy from quorumquake.harness.explore.rounds.deep_run import as_cut_off

PROGRESS: Final = "progress.json"
_MISSED_FAULTS: Final = "scenario"  # the checker whose only doubt is that a written fault did not happen
_OWN_COMMAND: Final = re.compile(r"--(?:prepare|load|verify)\b")
_ENDING_SHARE: Final = 0.1  # of the budget, which a slow machine may keep at most to end a run that is cut off


class _Finished(msgspec.Struct):
    """A run before its limits were applied. Its folder is relative, and ``digest`` stands for its options."""

    digest: str
    outcome: RunOutcome
    is_suspicious: bool = False


class _Progress(msgspec.Struct):
    """The content of ``progress.json``. It has no options, so it can name no program.

    ``accepted`` has the known bugs of failed runs that ``--only-new`` has dropped later.
    """

    runs: dict[str, _Finished] = {}
    accepted: list[Recognition] = []
    spent_s: float = 0.0


@dataclass
class Done:
    """What became of a step. ``is_suspicious`` says that an unknown run saw something that may be wrong.

    ``attempts`` has the reason for each further attempt.
    """

    step: Step
    attempts: list[str] = field(default_factory=list[str])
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
    """All steps as one part of a suite. The budget counts from ``began``, on the monotonic clock.

    A required run begins if it could end in time, and any other only if it is expected to. None begins after a failure.

    Raises:
        UsageError: ``resumes`` is true, but the folder has no qualification, or one with other options.
    """

    why_alone = "a qualification has one run at a time, because it measures time"

    def __init__(self, steps: Sequence[Step], folder: Path, budget_s: float, began: float, *, resumes: bool) -> None:
        self.folder, self.budget_s, self._began = folder, budget_s, began
        self.done = [Done(step) for step in steps]
        self.main = next(step for step in steps if step.topic == "run")  # it has the cluster as the user gave it
        self._places = {
            _name(done.step, name): (done, name) for done in self.done for name in done.step.part.all_trials()
        }
        self._digests = {name: _digest(self._trial(name)) for name in self._places}
        # The overhead of each run as a multiple of the usual one, by whether it was a drill.
        self._paces: dict[bool, list[float]] = {False: [], True: []}
        self.progress = self._read_progress() if resumes else _Progress()
        self._earlier_s = self.progress.spent_s

    @property
    def spent_s(self) -> float:
        """The time of this command, and of those that it resumes."""
        return self._earlier_s + machine_clock.monotonic() - self._began

    @property
    def ending_s(self) -> float:
        """The time that is kept for a run that is cut off, and for the page."""
        usual_s = overhead_s(is_simulated=self.main.specs[0].simulated)
        return max(usual_s, min(usual_s * max(self._paces[False], default=1), _ENDING_SHARE * self.budget_s))

    def expected_s(self, step: Step) -> float:
        """Return how long the unfinished runs of a step would take at the pace of this machine."""
        left = [trial for name, trial in step.part.all_trials().items() if _name(step, name) not in self.progress.runs]
        pace = statistics.fmean(self._paces[step.is_drill] or [1])
        return sum(step.own_s(trial) + pace * step.overhead_s for trial in left)

    @override
    def open(self) -> None:
        with EnvironmentFailure.wrapping(OSError, f"cannot make the folder {self.folder}"):
            self.folder.mkdir(parents=True, exist_ok=True)
        make_latest_beside(self.folder)
        RunFolder.write_json(self.folder / PROGRESS, self.progress)
        for name, finished in list(self.progress.runs.items()):
            folder = os.path.normpath(self.folder / finished.outcome.folder)
            self._take(name, replace(finished.outcome, folder=folder), is_suspicious=finished.is_suspicious)
        self.trials = {name: self._timed(name) for name in self._places if name not in self.progress.runs}

    @override
    def begin(self, name: str, trial: Trial) -> Trial | None:
        done, _ = self._places[name]
        needed_s = done.step.own_s(self._trial(name)) if done.step.is_required else self.expected_s(done.step)
        timed = self._timed(name)
        if (left_s := timed.ends_at - machine_clock.monotonic()) <= needed_s:
            return None
        say(f"{printable(name)} begins; {minutes(left_s)} of the budget are left")
        self._open(done)
        return timed

    @override
    def tries_again(self, name: str, outcome: RunOutcome) -> bool:
        """Also repeat a required run that has only shown too little: no further step could make up for it."""
        done, _ = self._places[name]
        is_needed = done.step.is_required and outcome.code == ExitCode.UNKNOWN
        if not super().tries_again(name, outcome) and (not is_needed or _is_suspicious(outcome, self._trial(name))):
            return False
        done.attempts.append(_without_commands(outcome).summary)
        say(f"{printable(name)} has no verdict: {printable(outcome.summary, 200)}")
        return True

    @override
    def judge(self, name: str, outcome: RunOutcome) -> RunOutcome:
        done, _ = self._places[name]
        is_suspicious = _is_suspicious(outcome, self._trial(name))
        outcome = _without_commands(outcome)
        if outcome.folder and (is_suspicious or outcome.code in (ExitCode.VALID, ExitCode.ANOMALY)):
            stored = replace(outcome, folder=os.path.relpath(outcome.folder, self.folder))
            self.progress.runs[name] = _Finished(self._digests[name], stored, is_suspicious)
        judged = self._take(name, outcome, is_suspicious=is_suspicious)
        self.has_stopped |= done.state == "failed" and done.step.topic != "present"
        if outcome.folder:
            say(f"{printable(name)} has ended: {judged.verdict}")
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
            extra_s = max(0.0, outcome.took_s - done.step.own_s(self._trial(name)))
            self._paces[done.step.is_drill].append(extra_s / done.step.overhead_s)
        done.runs[own] = part.judge(own, outcome)
        done.is_suspicious |= is_suspicious
        if done.runs.keys() == part.all_trials().keys() and any(run.folder for run in done.runs.values()):
            self._open(done)
            done.conclusions = part.conclude(done.runs)
            if done.is_whole and done.state == NOT_TESTED:  # it has shown too little, so --resume must try it again
                for each in done.runs:
                    self.progress.runs.pop(_name(done.step, each), None)
        return done.runs[own]

    def _open(self, done: Done) -> None:
        if not done.is_open:  # a step that never begins leaves no folder
            done.step.part.open()
            done.is_open = True

    def _trial(self, name: str) -> Trial:
        done, own = self._places[name]
        return done.step.part.all_trials()[own]

    def _timed(self, name: str) -> TimedTrial:
        return TimedTrial(self._trial(name), self._began + self.budget_s - self.ending_s)

    def _save(self) -> None:
        self.progress.spent_s = self.spent_s
        try_writing(lambda: RunFolder.write_json(self.folder / PROGRESS, self.progress), ExitCode.VALID)

    def _read_progress(self) -> _Progress:
        progress = read_json(self.folder / PROGRESS, _Progress, "the progress of a qualification")
        if progress is None:
            raise UsageError(f"--resume: {self.folder} has no qualification; give a folder with {PROGRESS}")
        for name, finished in list(progress.runs.items()):
            if self._digests.get(name) != finished.digest:
                raise UsageError(
                    f"--resume: the run {printable(name)!r} in {self.folder} had other options; repeat the first "
                    "command, and change only its budget, its limits or --only-new"
                )
            if not (self.folder / finished.outcome.folder).is_dir():
                raise UsageError(f"--resume: the folder of the run {name!r} is missing in {self.folder}")
            if self.main.specs[0].only_new and (bugs := known_bugs_in(finished.outcome)):
                progress.accepted += bugs  # the next attempt may not meet them
                del progress.runs[name]
        say(f"{self.folder} has {len(progress.runs)} of {len(self._places)} runs; going on with the others")
        return progress


def _name(step: Step, own: str) -> str:
    return step.name if len(step.part.all_trials()) == 1 else f"{step.name}: {own}"


def known_bugs_in(outcome: RunOutcome | Conclusion) -> list[Recognition]:
    """Return the known bugs that have failed a run, if they explain all its anomalies."""
    bugs = [finding.recognised for finding in outcome.findings if finding.recognised and finding.match]
    return bugs if len(bugs) == len(outcome.findings) and outcome.code == ExitCode.ANOMALY else []


def _digest(trial: Trial) -> str:
    """Return a hash of all that decides what a trial tests."""
    if isinstance(trial, RunTrial):
        content: object = dataclasses.replace(trial.spec, out="", name="", note="", no_keep_data=False, only_new=False)
    else:
        options = getattr(trial, "options", {})
        content = {name: options[name] for name in options if name not in ("out", "only-new")}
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
        return outcome.code == ExitCode.UNKNOWN and not outcome.only_fell_short
    try:
        results = read_results(RunFolder(Path(outcome.folder)))
    except UsageError:
        return False
    results.verdicts = [each for each in results.verdicts if each.checker != _MISSED_FAULTS]
    if is_cut_off:
        return outcome.headline == CUT_OFF and as_cut_off(results).exit_code == ExitCode.UNKNOWN
    return not only_falls_short(results.verdicts, results.asked)
