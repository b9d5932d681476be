"""The totals and findings of a search on real servers, as in its JSON."""

from typing import Final

import msgspec

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import Recognition, link_label
from quorumquake.harness.core.text import count, listed
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.explore.changed_lines import ChangedLines
from quorumquake.reports.words.known_matches import KnownEntry

NO_RULE_CHECKED: Final = "no round has checked a rule, although --broken-rules fail depends on that"
NOT_COMPARED: Final = "no round has compared the build with that of --against"
NOT_RUN: Final = "no changed line of --diff ran"
NOT_MEASURED: Final = "no changed line of --diff was measured"
NOT_SEEN: Final = "no changed line of --diff is known to have run"


def round_numbers(numbers: list[int]) -> str:
    """Return ``round 3`` or ``rounds 3 and 5``."""
    return f"{'round' if len(numbers) == 1 else 'rounds'} {listed([str(number) for number in numbers])}"


class RoundProgress(msgspec.Struct, frozen=True):
    """One round, and the number of its states that no earlier round of the search had reached."""

    number: int
    workload: str
    faults: str
    verdict: str
    testing_s: float
    overhead_s: float
    new_states: int
    permitted_loss: str = ""


class SharedTrait(msgspec.Struct, frozen=True):
    """Something that all rounds of a finding have, such as ``--commit async``, and how many valid rounds have it."""

    trait: str
    valid_rounds: int


class LeftOut(msgspec.Struct, frozen=True):
    """The trigger of a known bug, which a search with ``--only-new`` does not test.

    Attributes:
        trigger: what the search leaves out, as a phrase.
        finding: the id of the bug. The other fields are as in its ``Recognition``.
    """

    trigger: str
    finding: str
    title: str
    link: str
    fixed_in: tuple[str, ...] = ()

    @property
    def phrase(self) -> str:
        """The trigger, and the bug in short: ``the change feed (tikv#18498, fixed in v8.5.4)``."""
        name = self.finding if (label := link_label(self.link)) == self.link else label
        return f"{self.trigger} ({name}{f', fixed in {listed(self.fixed_in)}' if self.fixed_in else ''})"


class RoundsFinding(msgspec.Struct, frozen=True):
    """An anomaly, a broken rule, an error or a reason for an unknown verdict, with the rounds that had it.

    Attributes:
        name: the name of the anomaly, or ``failed`` or ``unknown``.
        summary: the explanation from one round; if possible, one whose folder was kept.
        rounds: the numbers of the rounds.
        scenario: the path of the scenario or the program that repeats that round; empty if there is none.
        repeat: the command that runs ``scenario``.
        report: the path of that round's report; empty if there is none.
        folders: the run folders that were kept.
        signature: distinguishes the finding from other findings with the same name.
        folder: the folder with the evidence of the explained round or program; empty if there is none.
        recognised: the bug of docs/findings.md that it matches or resembles.
        compared: the number of valid rounds that could have had the finding, and did not.
        harm: for a new broken rule, a sentence on whether the search has shown its harm.
        steps: the length of the program that repeats it; 0 if there is none.
        doubts: as in ``Finding``.
        found_s: for how long the rounds had tested when it first showed, without their overhead; None if unknown.
    """

    name: str
    code: ExitCode
    summary: str
    rounds: list[int]
    shared: list[SharedTrait]
    scenario: str
    repeat: str
    report: str
    folders: list[str]
    signature: str
    folder: str
    recognised: Recognition | None
    compared: int = 0
    harm: str = ""
    steps: int = 0
    doubts: tuple[str, ...] = ()
    found_s: float | None = None

    def listed(self, *, is_planted: bool = False) -> ListedFinding:
        """Return the finding as an entry of the list of findings."""
        program = self.scenario if self.scenario.endswith(".json") else ""
        text = f"{self.summary} {self.harm}".rstrip()
        only_reported = self.code == ExitCode.VALID
        finding = Finding(
            self.name, self.signature, text, program, (), self.recognised, only_reported, self.steps, self.doubts
        )
        where = f"in {count(len(self.rounds), 'round')}"
        compared = count(self.compared, "valid round")
        traits = listed([f"{shared.trait} (in {shared.valid_rounds} of {compared})" for shared in self.shared])
        facts = {
            "found in": round_numbers(self.rounds),
            "first seen": "" if self.found_s is None else f"after {self.found_s:,.0f} s of load",
            "shared": traits and f"All these rounds had this, which is unlikely by chance: {traits}",
        }
        return ListedFinding(finding, self.code, where, self.repeat, self.folder, is_planted=is_planted, facts=facts)


class RoundsSummary(msgspec.Struct, frozen=True):
    """The totals and findings of all rounds of a search.

    Attributes:
        verdicts: the number of rounds with each verdict.
        testing_s: the time during which the rounds had operations.
        overhead_s: their time for starting and stopping clusters, and for checks and reports.
        states: the number of different states that the rounds reached.
        reached: how often the servers did each thing that was measured.
        faults: the number of verified faults, by kind and trigger.
        untested: the nemeses to draw from that had no verified fault in any round with a verdict.
        interrupted: whether a signal ended the search.
        recorded_rounds: how many rounds have recorded the messages between their stores.
        messages: the number of these messages.
        rule_checks: how many cases of the rules these messages have decided.
        progress: the rounds in the order in which they ended, each with the number of states that it added.
        report: the path of the search's page; empty if there is none.
        left_out: the triggers of known bugs that no round had, because of ``--only-new``.
        untried: the possible sorts of which no round has ended, as phrases.
        blind: why the search is at best unknown, whatever its rounds say.
        against: the other build, as the user named it. ``lockstep_rounds`` counts the rounds that have compared it.
        aimed: the number of rounds for each component that ``--diff`` changes.
        changed_lines: what the rounds ran of that diff. ``lcov`` is the path of the file with these lines, or empty.
        tested: the cluster and its release, in words.
        planted: the mistake that the user has planted in the workload, as ``--bug`` names it; empty if none.
        cut_off: the numbers of the rounds that the time limit has cut off. They count nowhere else.
        overrun: a sentence on why the search ended more than a tenth after its time limit; empty if it did not.
    """

    folder: str
    seed: int
    exit_code: ExitCode
    rounds: int
    verdicts: dict[str, int]
    testing_s: float
    overhead_s: float
    states: int
    reached: dict[str, int]
    faults: dict[str, int]
    untested: list[str]
    findings: list[RoundsFinding]
    known: list[KnownEntry]
    interrupted: bool
    recorded_rounds: int = 0
    messages: int = 0
    rule_checks: int = 0
    progress: list[RoundProgress] = []
    report: str = ""
    left_out: list[LeftOut] = []
    untried: list[str] = []
    blind: list[str] = []
    against: str = ""
    lockstep_rounds: int = 0
    aimed: dict[str, int] = {}
    changed_lines: ChangedLines | None = None
    lcov: str = ""
    tested: str = ""
    planted: str = ""
    cut_off: list[int] = []
    overrun: str = ""
