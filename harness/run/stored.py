"""Checks a recorded run with the features of the catalogue. Nothing here needs a cluster."""

import dataclasses
import math
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.check.verdicts import Report, ignore
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.config.options import ADVISORY, RunSpec
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.feature import Features
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.stored.own_code import UnnamedWorkload, naming

_AS_IN_SPEC: Final = Terms()


def features_of(spec: RunSpec) -> Features:
    """Make the features of a run."""
    return Features(spec, FEATURES)


def check_of(spec: RunSpec, terms: Terms = _AS_IN_SPEC, deadline: float = math.inf) -> Check:
    """Make the ``Check`` for the histories of a run. ``terms`` replace its options; see ``Check`` for the rest."""
    changes: dict[str, Any] = {
        each.field: terms.advisory[name] for name, each in ADVISORY.items() if name in terms.advisory
    }
    if terms.shipped is not None:
        changes.update(only_new=True, shipped=terms.shipped)
    if terms.known is not None:
        changes.update(accepted=terms.known)
    return Check(features_of(dataclasses.replace(spec, **changes)), terms.models, deadline)


def shown_history(spec: RunSpec, folder: RunFolder) -> History:
    """Return the history of a stored run for reports and figures, which need no code of a user."""
    return history_of(None if isinstance(spec.workload, UnnamedWorkload) else check_of(spec), folder)


def saved_terms(folder: RunFolder) -> Terms:
    """Return the terms that ``check --save`` has stored for a run."""
    return read_results(folder).terms or Terms()


def judge_run(
    folder: RunFolder,
    *,
    interrupted: bool = False,
    models: Sequence[str] = (),
    deadline: float = math.inf,
    report: Report = ignore,
    known: Sequence[KnownAnomaly] | None = None,
    workload: str = "",
) -> tuple[Results, History]:
    """Judge the history in a run folder, without writing anything.

    The arguments are those of ``judge``. If ``known`` is None, the run says which anomalies are accepted.
    Each epoch of a long run gets the time until ``deadline``.

    Raises:
        UsageError: the run's workload is ``MODULE:CLASS``, you have not run it here, and ``workload`` does not name it.
    """
    with naming([workload] if workload else []):
        spec = read_spec(folder)
    terms = saved_terms(folder) | Terms(tuple(models), None if known is None else tuple(known))
    return check_run(check_of(spec, terms, deadline), folder, interrupted=interrupted, report=report)


def judge(
    history: History,
    spec: RunSpec,
    *,
    interrupted: bool = False,
    models: Sequence[str] = (),
    deadline: float = math.inf,
    report: Report = ignore,
    exits: Sequence[ServerExit] | None = None,
    known: Sequence[KnownAnomaly] = (),
    is_part: bool = False,
) -> Results:
    """Judge the history of a run.

    Args:
        history: loaded with the encoder of the workload.
        spec: the spec of the run.
        interrupted: whether the user stopped the run.
        models: the consistency models that decide whether the run is valid. Empty: those of the spec, or its claim.
        deadline: when searches give up, in seconds of ``time.process_time()``.
        report: receives intermediate results, which count if the check does not finish.
        exits: the servers that ended by themselves; None if nothing is known about them.
        known: the anomalies that are accepted.
        is_part: it is an epoch or the beginning of a run, so it need not show enough by itself.

    Raises:
        UsageError: the history is malformed, or the spec has unknown names.
    """
    check = check_of(spec, Terms(tuple(models), tuple(known)), deadline)
    return check.history(history, is_whole=not is_part, interrupted=interrupted, exits=exits, report=report)
