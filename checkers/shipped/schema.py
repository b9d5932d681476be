"""The proofs of our findings in TiDB. The checker ``schema`` has argued them, and names the cause in its facts."""

import contextlib
from functools import partial
from typing import Final

from quorumquake.checkers.schema.causes import LIST_PANIC, PROVABLE, cause_of
from quorumquake.checkers.schema.checker import error_flaws
from quorumquake.checkers.schema.episodes import read_episodes
from quorumquake.checkers.shipped.record import Proof, RunRecord
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.schema.entries import SCHEMA_RECORD

_PLACE: Final = "table/tables/partition.go:"


def _has_cause(cause: str, anomaly: Anomaly, _: RunRecord) -> bool:
    return anomaly.about.kind == cause


def _is_list_panic(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether a statement has this cause, or a server has logged the panic of such a statement."""
    facts = anomaly.about
    return facts.kind == LIST_PANIC or (_PLACE in facts.message and facts.node in record.part(_nodes_of_list_panics))


def _nodes_of_list_panics(folder: RunFolder | None) -> set[str]:
    with contextlib.suppress(UnusableRecord):
        flaws = ((each, flaw) for each in read_episodes(SCHEMA_RECORD.read(folder)) for flaw in error_flaws(each))
        return {flaw.statement.node for episode, flaw in flaws if cause_of(episode, flaw) == LIST_PANIC}
    return set()


PROOFS: Final = frozendict({cause: Proof(partial(_has_cause, cause)) for cause in PROVABLE}) | {
    LIST_PANIC: Proof(_is_list_panic)
}
