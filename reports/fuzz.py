"""What ``quorumquake fuzz`` has found: its verdict, and the table of each finding on the terminal and as a page."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.checkers.store.programs import CHECKER, CRASH, STUCK, Violation
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.steps import FAULTS, HISTORIES, ORDERS, SCANS, Step, StepOutcome, Trace
from quorumquake.harness.core.text import count, length, listed, printable
from quorumquake.harness.core.verdict import AcceptedAnomaly, Anomaly
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.reports.html import render_page
from quorumquake.reports.known import entries_of
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.terminal import Page
from quorumquake.reports.wording import describe_anomaly

_OF_LIBRARY: Final = {"fail": ExitCode.ANOMALY, "unknown": ExitCode.UNKNOWN, "ignore": ExitCode.VALID}
_VERBS: Final = {"hold": "hold its", "lose": "lose the answer to", "abandon": "die before its", "repeat": "repeat its"}
_HOW: Final = {
    "async": "by async commit",
    "one-phase": "in one phase",
    "values": "with values",
    "undone": "and roll the statement back",
    "follower": "from a follower",
    "earlier": "at the last snapshot",
    "highest": "at the highest timestamp",
    "read-committed": "at read committed",
    "read-committed-follower": "at read committed, from a follower",
}


class FuzzFinding(msgspec.Struct):
    """A shrunk program that breaks a rule.

    Attributes:
        shown: how many of the ``repeated`` runs broke the rule again. There are none if the search had to stop.
        found_s: when the search first met it.
        partly_shrunk: whether shrinking ran out of time. The signature says so, since it may have needless kinds.
        programs: how many failures of the search belong to it.
        anomaly: the name of the rule; ``wrong-retry`` if the call that broke it had lost an answer.
        signature: that call, the anomaly, and the kinds of all steps. ``--known`` compares its texts with it.
        known: the bug report by which ``--known`` accepts it.
        exit_code: the exit code that it causes.
    """

    trace: Trace
    violation: Violation
    shown: int
    repeated: int
    found_s: float = 0.0
    partly_shrunk: bool = False
    programs: int = 1
    anomaly: str = ""
    signature: str = ""
    folder: str = ""
    known: str = ""
    exit_code: int = ExitCode.ANOMALY

    def __post_init__(self) -> None:
        steps = self.violation.steps
        call = self.trace.rows()[steps[0] - 1][1].call if steps else "program"
        self.anomaly = self.violation.anomaly_in(self.trace)
        blamed = "client-go" if self.violation.by_library else "TiKV"
        if self.anomaly == STUCK:
            blamed = "TiKV or client-go"
        if self.partly_shrunk:
            blamed += ", partly shrunk"
        kinds = " ".join(sorted(self.trace.program.kinds)) if self.repeated else "not shrunk"
        self.signature = f"{self.anomaly} in {call} by {blamed} [{kinds}]"

    @property
    def heading(self) -> str:
        """The anomaly in words, and who is to blame."""
        by = " of client-go" if self.violation.by_library else ""
        return describe_anomaly(self.anomaly)[0] + by + (f" (known: {self.known})" if self.known else "")

    @property
    def frequency(self) -> str:
        """A phrase that says in how many repetitions and programs the finding showed."""
        return f"again in {self.shown} of {count(self.repeated, 'repetition')}; in {count(self.programs, 'program')}"

    def table(self) -> list[tuple[str, str, str, str]]:
        """Return number, actor, call and result of each step. A mark tells which steps show the finding."""
        rows = self.trace.rows()
        table = []
        for number, step, outcome in rows:
            who = f"T{step.txn}" if step.txn else "servers" if step.call in (*ORDERS, *HISTORIES) else "reader"
            overtaken = [other for other, _, later in rows[number:] if later.began < outcome.ended]
            result = _result(step, outcome) + (f" (pending until step {overtaken[-1]})" if overtaken else "")
            label = "end" if number == len(rows) else ""
            mark = "!" if number in self.violation.steps else ""
            table.append((f"{mark}{number}", label or who, _call(number, step), result))
        return table

    @property
    def setting(self) -> str:
        """Sentences on the program's initial keys, its region border and its pessimistic transactions."""
        names = listed([f"T{who}" for who in self.trace.program.pessimistic])
        locks = f" Pessimistic: {names}." if self.trace.program.pessimistic else ""
        return f"At the start a = c = 0, and b and d are absent. A new region begins at c.{locks}"


def _call(number: int, step: Step) -> str:
    if step.call in _VERBS:
        request = "commit or rollback" if step.mode == "decision" else step.mode
        return f"{_VERBS[step.call]} {request}" + (f" of {step.keys}" if step.keys else "")
    value = f"= {number}" if step.call in ("put", "insert") else ""
    return " ".join(filter(None, (step.call, " ".join(step.keys), value, _HOW.get(step.mode, step.mode))))


def _result(step: Step, outcome: StepOutcome) -> str:
    if outcome.status == "info" and not outcome.error:
        return "unknown"
    if outcome.status != "ok":
        return f"{'failed' if outcome.status == 'fail' else 'unknown'}: {printable(outcome.error, 90)}"
    values = ", ".join(f"{key} = {value}" if value else f"no {key}" for key, value in outcome.values)
    return values or ("nothing" if step.call in SCANS else "" if step.call in FAULTS else "ok")


class FuzzResult(msgspec.Struct):
    """The result of the command, as in ``fuzz.json``.

    Attributes:
        cluster_options: the options that choose the same cluster again.
        versions: those of the stores.
        left_out: the kinds of steps that no program had, each with the reason.
        drawn: the programs of the search, without those for shrinking.
        judged: those of them whose closing read succeeded.
        median_s: how long one took that had no order to the servers.
        steps: how many steps of each kind succeeded.
        errors: why programs did not run to their end, and how often.
        crashes: a sentence for each server that crashed. That ends the search.
        failure: any other reason why it ended early.
        added_settings: this and the next two fields say how the servers' settings differ from the user's files.
    """

    cluster: str
    seed: int
    folder: str
    client_anomalies: str
    cluster_options: list[str]
    headline: str = ""
    exit_code: int = ExitCode.UNKNOWN
    findings: list[FuzzFinding] = []
    known: list[AcceptedAnomaly] = []
    versions: list[str] = []
    left_out: dict[str, str] = {}
    drawn: int = 0
    judged: int = 0
    median_s: float = 0.0
    took_s: float = 0.0
    steps: dict[str, int] = {}
    errors: dict[str, int] = {}
    crashes: list[str] = []
    failure: str = ""
    interrupted: bool = False
    warnings: list[str] = []
    added_settings: list[str] = []
    overridden_settings: list[str] = []
    overridden_pd_settings: list[str] = []

    def conclude(self, entries: Sequence[KnownAnomaly], *, client_ended: bool, crashes_differ: bool = False) -> None:
        """Apply the ``--known`` entries and ``--client-anomalies``, and set ``exit_code`` and ``headline``.

        ``client_ended`` says that the client crashed, so the result cannot be valid. ``crashes_differ`` says that
        servers crashed in several ways, so one accepted finding does not cover all crashes.
        """
        for entry in entries:
            described = [each for each in self.findings if entry.describes(each.anomaly, each.signature)]
            covered = [] if entry.expired else described
            examples = [Anomaly(each.anomaly, [], each.signature) for each in covered]
            self.known.append(AcceptedAnomaly.of(entry, len(described), examples))
            for each in covered:
                each.known = entry.label
                each.exit_code = ExitCode.VALID
        self.warnings += filter(None, (entry.warning() for entry in entries_of([self.known])))
        new = [each for each in self.findings if not each.known]
        for each in new:
            each.exit_code = _OF_LIBRARY[self.client_anomalies] if each.violation.by_library else ExitCode.ANOMALY
        anomalies = sum(each.exit_code == ExitCode.ANOMALY for each in new)
        is_crash_known = not crashes_differ and any(each.known for each in self.findings if each.anomaly == CRASH)
        ends = (  # the worst first
            (self.crashes and not is_crash_known, ExitCode.ANOMALY, "Anomaly found: a server crashed"),
            (anomalies, ExitCode.ANOMALY, f"Anomaly found: {count(anomalies, 'program')} broke a promise"),
            (self.failure, ExitCode.ENVIRONMENT, f"Failed: {self.failure}"),
            (self.interrupted, ExitCode.INTERRUPTED, "Interrupted"),
            (self.crashes, ExitCode.UNKNOWN, "Unknown: a known crash ended the search; avoid it with --without"),
            (client_ended, ExitCode.UNKNOWN, "Unknown: client-go crashed; see client.log"),
            (any(each.exit_code for each in new), ExitCode.UNKNOWN, "Unknown: client-go gave a wrong answer"),
            (2 * self.judged <= self.drawn, ExitCode.UNKNOWN, "Unknown: too few programs ran to their end"),
            (not self.steps, ExitCode.UNKNOWN, "Unknown: no step succeeded"),
            (True, ExitCode.VALID, "Valid: no anomaly found" + (" but the accepted ones" if self.findings else "")),
        )
        self.exit_code, self.headline = next((int(code), words) for holds, code, words in ends if holds)

    def facts(self) -> dict[str, str]:
        """Return summary texts by label: the cluster, the programs judged, what was skipped, crashes and warnings."""
        reasons: dict[str, list[str]] = {}
        for kind, reason in self.left_out.items():
            reasons.setdefault(reason, []).append(kind)
        facts = {
            "cluster": f"{self.cluster}, TiKV {listed(self.versions)}",
            "programs": f"{self.judged:,} of {self.drawn:,} judged in {length(round(self.took_s) * 10**9)}; the median"
            f" took {self.median_s:.2f} s; seed {self.seed}",
            "not run": "; ".join(f"{times} times: {error}" for error, times in self.errors.items()),
            "left out": "; ".join(f"{listed(kinds)} ({reason})" for reason, kinds in reasons.items()),
            "crash": " ".join(self.crashes),
            "warning": "; ".join(self.warnings),
        }
        return {name: text for name, text in facts.items() if text}


def repeat_command(result: FuzzResult, finding: FuzzFinding) -> str:
    """Return the command that repeats a finding."""
    words = ["quorumquake", "fuzz", str(Path(finding.folder) / "program.json")]
    return shlex.join([*words, *result.cluster_options])


def fuzz_text(result: FuzzResult) -> str:
    """Return the verdict, the facts and the findings for the terminal."""
    page = Page()
    page.verdict(f"{result.headline} (exit code {result.exit_code})", ExitCode(result.exit_code))
    for finding in result.findings:
        page.blank()
        page.add(finding.heading, style="dim" if finding.known else "bold")
        page.entry("signature", finding.signature)
        page.entry("showed", finding.frequency)
        if not finding.known:
            page.add(f"{finding.violation.explanation} {finding.setting}")
            page.table(finding.table())
            page.verbatim("repeat", repeat_command(result, finding))
            page.verbatim("Go", str(Path(finding.folder) / "main.go"))
    page.blank()
    for name, text in result.facts().items():
        page.entry(name, text)
    page.verbatim("report", str(Path(result.folder) / REPORT))
    return page.text()


def render_fuzz(result: FuzzResult) -> str:
    """Return the verdict, the facts and the findings of a fuzz run as an HTML page."""
    findings = [(each, Path(each.folder).name, repeat_command(result, each)) for each in result.findings]
    return render_page("fuzz", result.headline, ExitCode(result.exit_code), result=result, findings=findings)


def outcomes_of(result: FuzzResult) -> dict[str, RunOutcome]:
    """Return test outcomes for CI: one per finding that is not accepted, by signature, and one for the whole run."""
    outcomes = {
        each.signature: RunOutcome(ExitCode(each.exit_code), result.folder, each.heading, each.violation.explanation)
        for each in result.findings
        if each.exit_code
    }
    is_explained = not result.crashes and worst_code(each.code for each in outcomes.values()) == result.exit_code
    code = ExitCode.VALID if outcomes and is_explained else ExitCode(result.exit_code)
    summary = "; ".join(f"{name}: {text}" for name, text in result.facts().items())
    search = RunOutcome(code, result.folder, result.headline, summary, took_s=result.took_s, known=result.known)
    return {**outcomes, CHECKER: search}
