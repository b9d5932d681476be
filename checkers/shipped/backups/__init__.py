"""The proofs of the known bugs of TiKV's log backup."""

from typing import Final

from quorumquake.checkers.shipped.backups.dropped_task import announced_for_dropped_task
from quorumquake.checkers.shipped.backups.log import (
    announced_retried_flush,
    committed_behind_queued_flush,
    flushed_without_timestamp,
    overwrote_flush_without_timestamp,
)
from quorumquake.checkers.shipped.record import Proof

PROOFS: Final = frozendict({
    "early-log-checkpoint": Proof(announced_retried_flush),
    "queued-flush": Proof(committed_behind_queued_flush),
    "checkpoint-of-dropped-task": Proof(announced_for_dropped_task),
    "overwritten-log-metadata": Proof(overwrote_flush_without_timestamp, sign=flushed_without_timestamp),
})
