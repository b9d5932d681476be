"""Adds up the rounds of a search: its exit code, its totals, and what the rounds of each finding have in common.

For the changed lines, the base of ``--against`` and rounds without a verdict do not count. A function whose counters
were lost is "not seen" instead of "never ran". If all are lost, the search is unknown.
"""

import math
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.broken_rule import BROKEN_RULE
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.forgiveness import may_forgive
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import SINGLE_REQUESTS
from quorumquake.harness.explore.rounds.draw import untried_sorts
from quorumquake.harness.explore.rounds.groups import rounds_by_finding
from quorumquake.harness.explore.rounds.guide import new_states
from quorumquake.harness.explore.rounds.harm import harm_words
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.history.run_folder import REPORT, read_if_sound
from quorumquake.harness.records.fuzz.steps import Program
from quorumquake.nemesis.registry import NemesisOption
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.explore.changed_lines import ChangedLines, changed_lines
from quorumquake.reports.explore.rounds import (
    NO_RULE_CHECKED,
    NOT_COMPARED,
    NOT_RUN,
    NOT_SEEN,
    RoundProgress,
    RoundsFinding,
    RoundsSummary,
    SharedTrait,
    round_numbers,
)
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.run_facts import planted_bug

_TRAITS: Final = 6  # the most traits that a finding names
_BY_CHANCE: Final = 0.05  # the accepted risk that a finding names a trait which has nothing to do with it


def code_of_rounds(rounds: Sequence[Round]) -> ExitCode:
    """Return the worst exit code of the rounds, but let a few unknown rounds pass if none saw anything wrong."""
    codes = [round_.code for round_ in rounds]
    suspicious = sum(round_.is_suspicious for round_ in rounds)
    if may_forgive(codes.count(ExitCode.UNKNOWN), suspicious=suspicious, trials=len(codes)):
        codes = [code for code in codes if code != ExitCode.UNKNOWN]
    return worst_code(codes)


def code_of_search(tally: RoundsTally) -> ExitCode:
    """Return ``code_of_rounds``, but at best unknown if the rounds have missed what the user asked for."""
    code = code_of_rounds(tally.rounds)
    return worst_code([code, ExitCode.UNKNOWN]) if why_blind(tally) else code


def why_blind(tally: RoundsTally) -> list[str]:
    """Return the reasons why the search is at best unknown, even if its rounds are valid."""
    reasons = [f"no round with a verdict had {missed}" for missed in _missed(tally)]
    if tally.given.get("broken-rules") == "fail" and not any(round_.rule_checks for round_ in tally.rounds):
        reasons.append(NO_RULE_CHECKED)
    if tally.lockstep and not _lockstep_rounds(tally):
        reasons.append(NOT_COMPARED)
    doubted = dict.fromkeys(name for round_ in tally.rounds for name in round_.doubted)
    reasons += [f"a round had {name} on a crowded machine: repeat it on a calm one" for name in doubted]
    if suspicious := [round_.number for round_ in tally.rounds if round_.is_suspicious and not round_.doubted]:
        reasons.append(f"the unknown {round_numbers(suspicious)} may have seen something wrong")
    if (changed := _changed_lines(tally)) and changed.is_untested:
        reasons.append(NOT_SEEN if changed.lost or changed.why_unmeasured else NOT_RUN)
    return reasons


def _missed(tally: RoundsTally) -> list[str]:
    """Return the workload, the nemeses and the checks that the user has named, and that no judged round had."""
    given = tally.given
    judged = [round_ for round_ in tally.rounds if round_.has_verdict]
    if not judged:  # the search is not valid anyway
        return []
    tested = _tested_nemeses(judged)
    missed = [f"--nemesis {name}" for name in NemesisOption.of(given.get("nemesis", ())).named if name not in tested]
    if tally.workload and all(round_.recipe.workload != tally.workload for round_ in judged):
        missed.append(f"the workload {tally.workload}")
    if given.get("record-messages") and not any(round_.rule_checks for round_ in judged):
        missed.append("--record-messages")
    # A run with this option has a verdict only if it has judged its leaks, but programs judge none.
    if given.get("leaks") == "fail" and all(sort_of(round_.recipe).trials != "runs" for round_ in judged):
        missed.append("--leaks fail")
    return missed


def _tested_nemeses(judged: Sequence[Round]) -> set[str]:
    return {name for round_ in judged for name in round_.recipe.nemeses if name not in round_.unverified}


def _changed_lines(tally: RoundsTally) -> ChangedLines | None:
    """Add up the counts of the rounds with a verdict, because no checker has judged the other rounds."""
    counts = [round_.line_counts for round_ in tally.rounds if round_.has_verdict]
    return tally.changed_code and changed_lines(tally.changed_code, counts)


def _lockstep_rounds(tally: RoundsTally) -> int:
    return sum(round_.has_verdict and round_.recipe.workload == SINGLE_REQUESTS for round_ in tally.rounds)


def summarise_search(
    folder: Path, tally: RoundsTally, code: ExitCode, *, interrupted: bool = False, version: str = ""
) -> RoundsSummary:
    """Add up the rounds of a search that ends with the exit code ``code``, on a TiKV that reports ``version``."""
    rounds = tally.rounds
    reached: Counter[str] = Counter()
    faults: Counter[str] = Counter()
    for round_ in rounds:
        reached.update(round_.reached)
        faults.update(round_.faults)
    tested = _tested_nemeses([round_ for round_ in rounds if round_.has_verdict])
    harm = harm_words(tally)
    progress = list(map(_progress_of, rounds, new_states(rounds)))
    return RoundsSummary(
        folder=str(folder),
        seed=tally.seed,
        exit_code=code,
        rounds=len(rounds),
        verdicts=dict(Counter(verdict_of(round_.code) for round_ in rounds)),
        testing_s=round(sum(round_.testing_s for round_ in rounds), 1),
        overhead_s=round(sum(round_.overhead_s for round_ in rounds), 1),
        states=sum(round_.new_states for round_ in progress),
        reached=dict(reached),
        faults=dict(faults.most_common()),
        untested=[name for name in tally.nemeses if name not in tested],
        findings=[
            replace(finding, harm=harm.get(finding.signature, "")) for finding in grouped_findings(rounds, folder)
        ],
        known=entries_of(round_.known for round_ in rounds),
        interrupted=interrupted,
        recorded_rounds=sum(round_.messages > 0 for round_ in rounds),
        messages=sum(round_.messages for round_ in rounds),
        rule_checks=sum(round_.rule_checks for round_ in rounds),
        progress=progress,
        left_out=tally.left_out,
        blind=why_blind(tally),
        against=tally.lockstep.get("against", ""),
        lockstep_rounds=_lockstep_rounds(tally) if tally.lockstep else 0,
        aimed=dict(Counter(round_.recipe.component for round_ in rounds if round_.recipe.component)),
        changed_lines=_changed_lines(tally),
        untried=[sort.title for sort in untried_sorts(tally, version)],
        planted=planted_bug(None, tally.given.get("workload-opt", {})),
    )


def _progress_of(ended: Round, states: set[str]) -> RoundProgress:
    recipe = ended.recipe
    return RoundProgress(
        number=ended.number,
        workload=recipe.workload,
        faults=recipe.theme or ", ".join(recipe.nemeses),
        verdict=verdict_of(ended.code),
        testing_s=round(ended.testing_s, 1),
        overhead_s=round(ended.overhead_s, 1),
        new_states=len(states),
        permitted_loss=ended.permitted_loss,
    )


def grouped_findings(rounds: Sequence[Round], folder: Path) -> list[RoundsFinding]:
    """Return each different finding with its rounds, anomalies first. ``folder`` is that of the search."""
    valid = [round_ for round_ in rounds if round_.code == ExitCode.VALID]
    findings = []
    for key, failing in rounds_by_finding(rounds).items():
        # A round's report and bug report are about its first finding.
        shown = min(failing, key=lambda round_, key=key: (not round_.folder, round_.findings[0].key != key))
        finding = next(finding for finding in shown.findings if finding.key == key)
        report = folder / shown.folder / REPORT
        scenario, repeat = _how_to_repeat(shown, finding, folder)
        compared = [
            round_ for round_ in valid if finding.name != BROKEN_RULE or (round_.messages and round_ not in failing)
        ]
        findings.append(
            RoundsFinding(
                name=finding.name,
                code=ExitCode.VALID if finding.only_reported else worst_code(round_.code for round_ in failing),
                summary=finding.summary,
                rounds=sorted(round_.number for round_ in failing),
                shared=shared_traits(failing, compared),
                scenario=scenario,
                repeat=repeat,
                report=str(report) if shown.folder and report.exists() else "",
                folders=[str(folder / round_.folder) for round_ in failing if round_.folder],
                signature=key[1],
                folder=str(folder / shown.folder / Path(finding.program).parent) if shown.folder else "",
                recognised=finding.recognised,
                compared=len(compared),
                steps=finding.steps or _steps_in(scenario if finding.program else ""),
                doubts=finding.doubts,
                found_s=_found_s(finding, rounds),
            )
        )
    return sorted(findings, key=lambda finding: finding.code != ExitCode.ANOMALY)


def _found_s(finding: Finding, rounds: Sequence[Round]) -> float | None:
    """Return for how long the rounds had tested when they first met a finding; None if none has recorded that."""
    before_s = 0.0
    for round_ in sorted(rounds, key=lambda round_: round_.number):
        is_there = any(
            each.key == finding.key or (finding.match and each.match == finding.match) for each in round_.findings
        )
        if is_there:
            at_s = round_.first_s.get(finding.match or finding.name)
            return None if at_s is None else round(before_s + at_s, 1)
        before_s += round_.testing_s
    return None


def _steps_in(file: str) -> int:
    """Return the length of a kept program, which older tallies lack; 0 if there is no such file."""
    program = read_if_sound(Path(file), Program) if file else None
    return len(program.steps) if program else 0


def _how_to_repeat(ended: Round, finding: Finding, folder: Path) -> tuple[str, str]:
    """Return the file that repeats a round's finding, and the command; both are empty if there is no such file."""
    repeat = sort_of(ended.recipe).repeat(finding, folder / ended.folder) if ended.folder else None
    return (str(repeat.file), command_text(*repeat.words)) if repeat else ("", "")


def shared_traits(failing: Sequence[Round], valid: Sequence[Round]) -> list[SharedTrait]:
    """Return what all failing rounds have and most valid rounds lack, unless chance explains that; the rarest first.

    This is Fisher's exact test, with Bonferroni's correction for the number of traits that the rounds have.
    """
    in_failing = Counter(trait for round_ in failing for trait in _traits(round_))
    in_valid = Counter(trait for round_ in valid for trait in _traits(round_))
    ways = math.comb(len(failing) + len(valid), len(failing))
    traits = len(in_failing | in_valid)

    def is_significant(trait: str) -> bool:
        chance = math.comb(len(failing) + in_valid[trait], len(failing)) / ways
        return 2 * in_valid[trait] <= len(valid) and chance * traits <= _BY_CHANCE

    shared = [trait for trait, rounds in in_failing.items() if rounds == len(failing) and is_significant(trait)]
    return [SharedTrait(trait, in_valid[trait]) for trait in sorted(shared, key=in_valid.__getitem__)[:_TRAITS]]


def _traits(ended: Round) -> list[str]:
    """Return a phrase for each thing that a round drew or reached. The likelier causes of a finding come first."""
    recipe = ended.recipe
    return [
        f"workload {recipe.workload}",
        *(f"--nemesis {name}" for name in recipe.nemeses),
        *sort_of(recipe).phrases(recipe),
        *(f"fault {state}" for state in ended.faults if state not in recipe.nemeses),
        *(f"reached {row}" for row, times in ended.reached.items() if times),
        *ended.settings,
    ]
