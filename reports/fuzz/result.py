"""What ``quorumquake fuzz`` has found, as in ``fuzz.json``, and its verdict."""

import itertools
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.checkers.anomalies import failing_option
from quorumquake.checkers.fuzz.programs import CRASH
from quorumquake.checkers.fuzz.requests.judge import CHANGE, OTHER_BUILD
from quorumquake.checkers.shipped.programs import resembled_crash
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.facts import NO_FACTS, Facts
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.fuzz.steps import SUBSCRIBE
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.fuzz.crash import Crash, as_in_a_run
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.words.known_matches import entries_of

MOST_UNSTABLE: Final = 0.05  # of the programs in lockstep
_OF_LIBRARY: Final = frozendict({"fail": ExitCode.ANOMALY, "unknown": ExitCode.UNKNOWN, "ignore": ExitCode.VALID})


class FuzzResult(msgspec.Struct):
    """The result of the command, as in ``fuzz.json``.

    Attributes:
        cluster_options: the options that choose the same cluster again.
        versions: the versions of the stores.
        left_out: the kinds of steps that no program had, each with the reason.
        drawn: how many programs the search has run, apart from those for shrinking.
        judged: how many of these programs had a successful closing read.
        median_s: the median duration of the programs that changed no region or leader.
        steps: how many steps of each kind succeeded.
        errors: why programs did not run to their end, and how often.
        crashes: a sentence for each server that crashed. A crash ends the search. Change it through ``add_crashes``.
        crash_facts: the facts of each crash.
        crowding: as in ``Results``; empty if none was measured.
        failure: any other reason why the search ended early.
        added_settings: this and the next two fields say how the servers' settings differ from the user's files.
        client: the version of client-go.
        servers: the commits, the machine and the settings, for a bug report.
        accepted_crashes: the ``crashes`` that have no program, and that ``--known`` accepts.
        broken_rules: the value of ``--broken-rules``; empty if the user gave none.
        faults: the number of verified faults of each kind of ``--nemesis``.
        subscriptions: how many steps subscribed to the change feed. ``steps`` counts those that followed to the end.
        of_requests: whether the programs are made of single requests. ``requests`` counts those to one build.
        against: the other build, as the user named it. ``against_versions`` has what its stores report.
        changes: ``fail`` if a change between the builds causes exit code 1.
        unstable: how many programs were dropped, because a build answered them differently when they ran again.
        diverged: how many programs were compared only in part, because a difference led to different requests.
        not_compared: the call and the field of each difference that was ignored, because one build may lack the field.
        excuses_base: whether an anomaly that only the other build has is merely reported.
        only_fell_short: whether only too few programs, steps or faults, or an accepted crash, make the verdict unknown.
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
    client: str = ""
    servers: dict[str, Any] = {}
    accepted_crashes: list[str] = []
    broken_rules: str = "report"
    faults: dict[str, int] = {}
    subscriptions: int = 0
    of_requests: bool = False
    requests: int = 0
    against: str = ""
    against_versions: list[str] = []
    changes: str = "report"
    unstable: int = 0
    diverged: int = 0
    not_compared: list[str] = []
    crash_facts: list[Facts] = []
    crowding: str = ""
    schema_version: int = 3
    excuses_base: bool = False
    only_fell_short: bool = False

    def __post_init__(self) -> None:
        if self.client_anomalies not in _OF_LIBRARY:
            raise ValueError("client_anomalies has an unknown value")
        for code in (self.exit_code, *(finding.exit_code for finding in self.findings)):
            ExitCode(code)  # it raises a ValueError for any other number

    def locate(self, folder: Path) -> None:
        """Set the paths of the result and of its findings, because the folder may have moved to ``folder``."""
        self.folder = str(folder)
        for number, finding in enumerate(self.findings, start=1):
            name = Path(finding.folder).name
            finding.folder = str(folder / (name if re.fullmatch(r"finding-\d+", name) else f"finding-{number}"))

    def add_faults(self, verified: Mapping[str, int]) -> None:
        """Add these numbers of verified faults, by kind, to ``faults``."""
        for kind, times in verified.items():
            self.faults[kind] = self.faults.get(kind, 0) + times

    def repeat_command(self, finding: FuzzFinding) -> str:
        """Return the command that repeats a finding."""
        return command_text("fuzz", str(Path(finding.folder) / "program.json"), *self.cluster_options)

    def all_crashes(self) -> list[Crash]:
        """Return ``crashes`` with their facts."""
        return list(map(Crash, self.crashes, itertools.chain(self.crash_facts, itertools.repeat(NO_FACTS))))

    def add_crashes(self, crashes: Iterable[Crash]) -> None:
        """Add the crashes that the result does not have yet."""
        merged = dict.fromkeys([*self.all_crashes(), *crashes])
        self.crashes, self.crash_facts = [crash.sentence for crash in merged], [crash.facts for crash in merged]

    def loose_crashes(self) -> list[Crash]:
        """Return one crash for each panic that no program explains. Prefer a crash of the tested build."""
        programs = [finding for finding in self.findings if finding.anomaly == CRASH]
        first: dict[str, Crash] = {}
        for crash in sorted(self.all_crashes(), key=lambda crash: crash.is_of_base):
            first.setdefault(crash.signature, crash)

        def is_explained(crash: Crash) -> bool:
            alike = [finding for finding in programs if finding.listed_as().signature == crash.signature]
            return any(crash.is_of_base or not finding.is_of_base for finding in alike)

        return [crash for crash in first.values() if not is_explained(crash)]

    def listed(self) -> list[ListedFinding]:
        """Return each finding once, also the crashes without a program."""
        found = [
            ListedFinding(
                _mark_other_build(finding.listed_as(self.cluster_options)),
                ExitCode(finding.exit_code),
                f"in {count(finding.programs, 'program')}"
                + ("; no proof on a crowded machine" if finding.is_doubted else ""),
                self.repeat_command(finding),
                finding.folder,
                is_accepted=bool(finding.known),
            )
            for finding in self.findings
        ]
        for crash in self.loose_crashes():
            is_accepted = crash.sentence in self.accepted_crashes
            is_reported = self.excuses_base and crash.is_of_base and not is_accepted
            code = ExitCode.VALID if is_accepted or is_reported else ExitCode.ANOMALY
            recognised = resembled_crash(crash.facts.message, self.versions)
            finding = Finding(CRASH, crash.signature, crash.sentence, recognised=recognised, only_reported=is_reported)
            found.append(ListedFinding(_mark_other_build(finding), code, "no program", "", self.folder, is_accepted))
        return found

    def _accept(self, entries: Sequence[KnownAnomaly], *, only_new: bool) -> None:
        """Mark the accepted findings and crashes, and fill ``known``. An entry for a run's panic also counts here."""
        for entry in entries:
            described = [
                finding
                for finding in self.findings
                if finding.is_described_by(entry)
                or (finding.anomaly == CRASH and entry.describes(CRASH, as_in_a_run(finding.violation.explanation)))
            ]
            sentences = (crash.sentence for crash in self.loose_crashes())
            crashes = [sentence for sentence in sentences if entry.describes(CRASH, as_in_a_run(sentence))]
            examples = [
                Anomaly(entry.anomaly, [], text) for text in (*(finding.signature for finding in described), *crashes)
            ]
            self.known.append(AcceptedAnomaly.of(entry, len(examples), [] if entry.expired else examples))
            if not entry.expired:
                self.accepted_crashes += crashes
                for finding in described:
                    finding.known = entry.label
        for finding in self.findings:
            if only_new and finding.recognised and finding.match and not finding.known:
                self.known.append(
                    AcceptedAnomaly.of_shipped(finding.recognised, 1, [Anomaly(finding.anomaly, [], finding.signature)])
                )
                finding.known = self.known[-1].label
        self.warnings += filter(None, (entry.warning() for entry in entries_of([self.known])))

    def _set_exit_codes(self) -> list[str]:
        """Give each finding its exit code. Return the broken rules that only resemble a known bug."""
        advisory = {"broken-rules": self.broken_rules, "changes": self.changes}
        unproved: list[str] = []
        for finding in self.findings:
            code = _OF_LIBRARY[self.client_anomalies] if finding.violation.by_library else ExitCode.ANOMALY
            if finding.crowding and code == ExitCode.ANOMALY:
                code = ExitCode.UNKNOWN
            how = advisory.get(failing_option(finding.anomaly), "fail")
            if not how and finding.recognised:  # a broken rule that is a known bug, or may be one
                code = ExitCode.VALID if finding.match else ExitCode.UNKNOWN
                unproved += [finding.anomaly] if code and not finding.known else []
            is_reported = how == "report" or (self.excuses_base and finding.is_of_base)
            finding.exit_code = ExitCode.VALID if finding.known or is_reported else code
        return unproved

    def conclude(
        self,
        entries: Sequence[KnownAnomaly],
        *,
        client_ended: bool,
        only_new: bool = False,
        is_continued_after_crash: bool = False,
        missed: Sequence[str] = (),
    ) -> None:
        """Apply ``--known``, ``--only-new`` and ``--client-anomalies``, and set ``exit_code`` and ``headline``.

        ``client_ended`` says that the client crashed, so the result cannot be valid. ``missed`` has the options
        that the user named, and that no program had.
        """
        self._accept(entries, only_new=only_new)
        unproved = self._set_exit_codes()
        new = [finding for finding in self.findings if not finding.known]
        anomalies = sum(finding.exit_code == ExitCode.ANOMALY and finding.anomaly != CHANGE for finding in new)
        changes = count(changed, "change") if (changed := sum(finding.anomaly == CHANGE for finding in new)) else ""
        has_new_crash = any(entry.finding.name == CRASH and entry.code for entry in self.listed())
        of_base = any(entry.finding.only_reported and not failing_option(entry.finding.name) for entry in self.listed())
        doubts = [
            f"{finding.anomaly} on a crowded machine ({finding.crowding})"
            for finding in new
            if finding.exit_code and finding.crowding
        ]
        is_cut_short = self.crashes and not is_continued_after_crash
        is_feed_stuck = 2 * self.steps.get(SUBSCRIBE, 0) < self.subscriptions
        is_unstable = self.unstable > MOST_UNSTABLE * self.drawn
        ends = (  # the worst first
            (has_new_crash, ExitCode.ANOMALY, "Anomaly found: a server crashed"),
            (anomalies, ExitCode.ANOMALY, f"Anomaly found: {count(anomalies, 'program')} broke a guarantee"),
            (changes and self.changes == "fail", ExitCode.ANOMALY, f"Changed: {changes} since {self.against}"),
            (self.failure, ExitCode.ENVIRONMENT, f"Failed: {self.failure}"),
            (self.interrupted, ExitCode.INTERRUPTED, "Interrupted"),
            (is_cut_short, ExitCode.UNKNOWN, "Unknown: a known crash ended the search; avoid it with --without"),
            (client_ended, ExitCode.UNKNOWN, "Unknown: client-go crashed; see client.log"),
            (doubts, ExitCode.UNKNOWN, f"Unknown: {next(iter(doubts), '')}"),
            (unproved, ExitCode.UNKNOWN, "Unknown: TiKV broke a rule, and nothing shows whether a known bug did that"),
            (any(finding.exit_code for finding in new), ExitCode.UNKNOWN, "Unknown: client-go gave a wrong answer"),
            (2 * self.judged <= self.drawn, ExitCode.UNKNOWN, "Unknown: too few programs ran to their end"),
            (is_unstable, ExitCode.UNKNOWN, "Unknown: too many programs were unstable"),
            (not self.steps, ExitCode.UNKNOWN, "Unknown: no step succeeded"),
            (is_feed_stuck, ExitCode.UNKNOWN, "Unknown: the feed stood still"),
            (self.faults and not any(self.faults.values()), ExitCode.UNKNOWN, "Unknown: no fault was verified"),
            (missed, ExitCode.UNKNOWN, f"Unknown: no program had {listed(missed)}"),
            (changes, ExitCode.VALID, f"Valid, with {changes} since {self.against}"),
            (of_base, ExitCode.VALID, f"Valid, but {OTHER_BUILD} has an anomaly"),
            (any(finding.is_only_reported for finding in new), ExitCode.VALID, "Valid, but TiKV broke a rule"),
            (True, ExitCode.VALID, "Valid: no anomaly found" + (" but the accepted ones" if self.findings else "")),
        )
        self.exit_code, self.headline = next((int(code), words) for holds, code, words in ends if holds)
        is_suspicious = client_ended or is_feed_stuck or is_unstable or any(finding.exit_code for finding in new)
        self.only_fell_short = self.exit_code == ExitCode.UNKNOWN and not is_suspicious


def _mark_other_build(finding: Finding) -> Finding:
    """Mark the signature of a crash that is only reported, so that no search groups it with the tested build's."""
    if finding.name != CRASH or not finding.only_reported:
        return finding
    return msgspec.structs.replace(finding, signature=f"in {OTHER_BUILD}: {finding.signature}")
