"""Runs checkers on a history, and merges their verdicts into ``Results``. Runs and files share these steps."""

import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.checkers.client_library import DroppedWrites, excuse
from quorumquake.checkers.evidence import merge, run_checks
from quorumquake.checkers.kinds import Kind
from quorumquake.checkers.models import CAUSAL, TRANSACTIONAL_CAUSAL, together
from quorumquake.checkers.store.old_reads import UnconfirmedReads
from quorumquake.harness.config.command_options import HistoryOptions
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext, Checker
from quorumquake.harness.core.op import SET_UP
from quorumquake.harness.core.verdict import Validity, Verdict, exit_code
from quorumquake.harness.history.epoch_folder import COMMON, is_of_long_run
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results

_SEARCH_SHARE: Final = 0.9  # of the time limit; the rest is for explaining the anomalies
_UNSEEN_READS: Final = frozenset(
    ("wrong-rows", "wrong-index", "wrong-sum", "stale-cache", "damaged-answer", "wrong-scan", "returned-key",
     "skipped-key", "lost-key", "lost-value", "damaged-value", "old-data-changed", "cold-key-changed",
     "changed-snapshot", "inconsistent-data")
)  # fmt: skip

Report = Callable[[Results], None]


def ignore(results: Results) -> None:
    """Do not report intermediate results."""
    del results


def require_models(models: Sequence[str], kind: Kind) -> None:
    """Raise a UsageError if the checkers of the kind do not decide one of these models."""
    if models and not kind.models:
        raise UsageError(f"a {kind.name} history is not judged by consistency models; omit --model")
    for model in models:
        if model not in kind.models:
            if model == CAUSAL and TRANSACTIONAL_CAUSAL in kind.models:
                raise UsageError(f"{model} is a model of registers; of transactions ask for {TRANSACTIONAL_CAUSAL}")
            raise UsageError(f"{model} is no model of {kind.name} histories; theirs are {', '.join(kind.models)}")


def require_whole(history: History) -> None:
    """Raise a UsageError if the history is an extract of a long run that would show false anomalies.

    Such an extract has reads without their writes, or joins several banks that each have their own money.
    """
    file = Path(history.source.name)
    if file.name == COMMON and is_of_long_run(file):
        raise UsageError(f"{file} has reads without their writes: check the folder of the run")
    if SET_UP in history.f_names and "writer" in history.rows:
        raise UsageError(
            f"{history.source.name} has several epochs of a bank, each with its own money: check the folder of the "
            f"run, or convert one of its epochs, such as RUN/epochs/00001"
        )


def run_checkers(
    checkers: Sequence[Checker], history: History, context: CheckContext, about: Results, report: Report
) -> list[Verdict]:
    """Run the checkers on a history, and return their verdicts.

    ``report`` receives intermediate results: the run's description ``about`` with the verdicts so far.
    """
    unconfirmed = UnconfirmedReads(history)

    def report_certain(results: Results) -> None:
        if report is not ignore and not unconfirmed.matter(results.verdicts):
            report(results)

    verdicts = _run_once(checkers, history, context, about, report_certain)
    return unconfirmed.settle(verdicts, lambda other: _run_once(checkers, other, context, about, ignore))


def _run_once(
    checkers: Sequence[Checker], history: History, context: CheckContext, about: Results, report: Report
) -> list[Verdict]:
    excused = isinstance(checkers[0], DroppedWrites)  # it is the first, so that intermediate results are excused, too
    verdicts: dict[str, Verdict] = {}

    def add(verdict: Verdict) -> None:
        verdicts[verdict.checker] = _numbered(verdict, history)
        found = [msgspec.structs.replace(each) for each in verdicts.values()]
        if excused:
            excuse(found)
        models = together([about.models, *(each.models for each in found)])
        valid = False if any(each.valid is False for each in found) else "unknown"
        report(msgspec.structs.replace(about, valid=valid, models=models, verdicts=found))

    report(about)
    context.report = add
    final = [_numbered(verdict, history) for verdict in run_checks(checkers, history, context)]
    if excused:
        excuse(final)
        final.append(final.pop(0))  # its anomalies matter less than those of the other checkers
    return final


def merged(about: Results, verdicts: list[Verdict], history: History, *, sha256: bool = True) -> Results:
    """Return a copy of the results ``about`` with the checkers' verdicts, the overall verdict and the exit code.

    After a wrong read that no checker of a model sees, no model holds, also if the user has accepted that anomaly.
    """
    found = [*(name for each in verdicts for name in each.counts), *(each.name for each in about.accepted())]
    if _UNSEEN_READS.intersection(found):
        verdicts = [msgspec.structs.replace(each, models=only_refuted(each.models)) for each in verdicts]
    valid = merge(verdicts)
    reading = about.reading
    if reading is not None:
        assumed = dict.fromkeys([*reading.assumed, *(each for verdict in verdicts for each in verdict.assumed)])
        reading = msgspec.structs.replace(reading, assumed=list(assumed))
    return msgspec.structs.replace(
        about,
        reading=reading,
        stage="judged",
        valid=valid,
        exit_code=int(exit_code(valid, interrupted=about.interrupted)),
        models=together(verdict.models for verdict in verdicts),
        verdicts=verdicts,
        history_sha256=history.sha256() if sha256 else "",
        took_s=sum(verdict.took_s for verdict in verdicts),
    )


def only_refuted(models: Mapping[str, Validity]) -> dict[str, Validity]:
    """Return the answers for these models, with unknown for each that holds."""
    return {model: valid if valid is False else "unknown" for model, valid in models.items()}


def _numbered(verdict: Verdict, history: History) -> Verdict:
    """Replace the positions of operations by their indices in the file, which may not count densely from 0."""
    anomalies = [
        msgspec.structs.replace(
            anomaly,
            ops=[history.number(op) for op in anomaly.ops],
            cycle=[
                msgspec.structs.replace(edge, source=history.number(edge.source), target=history.number(edge.target))
                for edge in anomaly.cycle
            ],
        )
        for anomaly in verdict.anomalies
    ]
    return msgspec.structs.replace(verdict, anomalies=anomalies)


def search_deadline(options: HistoryOptions) -> float:
    """Return the ``time.process_time()`` at which checkers that start now give up: after 90 % of the time limit."""
    return time.process_time() + options.check_timeout_s * _SEARCH_SHARE
