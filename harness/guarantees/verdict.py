"""Judges a promise by the outcomes of its runs."""

import os
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count, either
from quorumquake.harness.guarantees.promises import WORKLOAD_FAULTS, Guarantee
from quorumquake.nemesis.fault import Wording
from quorumquake.nemesis.registry import wording_of
from quorumquake.reports.campaigns.many_runs import effort_facts
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.guarantees.result import NOT_TESTED, GuaranteeRow
from quorumquake.reports.words.known import known_labels


def judge_promise(row: GuaranteeRow, guarantee: Guarantee, outcomes: Sequence[RunOutcome], folder: Path) -> None:
    """Fill the row of a promise with its verdict and its faults. It names the runs relative to ``folder``."""
    row.runs = [os.path.relpath(outcome.folder, folder) for outcome in outcomes if outcome.folder]
    row.faults = dict(sum((Counter(outcome.faults) for outcome in outcomes), Counter()))
    own = Counter({kind: sum(outcome.info_errors.get(kind, 0) for outcome in outcomes) for kind in WORKLOAD_FAULTS})
    verified = Counter(row.faults) + own
    row.fault_words = faults_in_words(verified)
    row.assumed = list(dict.fromkeys(phrase for outcome in outcomes for phrase in outcome.assumed))
    row.versions = effort_facts(outcomes).get("versions", "")
    row.known = known_labels([known for outcome in outcomes for known in outcome.known])
    worst = worst_code([outcome.code for outcome in outcomes])
    row.reason = next(outcome for outcome in outcomes if outcome.code == worst).summary
    row.verdict = {ExitCode.VALID: "holds", ExitCode.ANOMALY: "broken"}.get(worst, "unknown")
    if row.verdict == "holds" and guarantee.faults and not any(verified[kind] for kind in guarantee.faults):
        missing = either([_wording(kind)[0] for kind in guarantee.faults])
        row.verdict = NOT_TESTED
        row.reason = (
            f"No {missing} was verified, and the guarantee needs one: "
            "use --cluster docker or --hosts, or choose the other guarantees with --only."
        )


def _wording(kind: str) -> Wording:
    return WORKLOAD_FAULTS.get(kind) or wording_of(kind)


def faults_in_words(faults: Mapping[str, int]) -> str:
    """Say how many faults there were, the most frequent first: ``3 crashes, 1 network failure``."""
    numbers: Counter[Wording] = Counter()
    for kind, number in faults.items():
        numbers[_wording(kind)] += number
    return ", ".join(count(number, *wording) for wording, number in numbers.most_common())
