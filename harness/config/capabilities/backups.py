"""``--backups``: TiKV backs up, restores and ingests keys during a run."""

from dataclasses import dataclass
from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration, OptionGroup
from quorumquake.harness.config.option_table import DOCKER, check_option
from quorumquake.harness.config.option_types import FLAG

BACKUP_LAG: Final = "backup-lag"  # the worst lag of the log backup


@dataclass(frozen=True, kw_only=True)
class BackupOptions(OptionGroup):
    """Whether a run has backups, and which."""

    backups: bool = check_option(
        False,
        FLAG,
        "Let TiKV back up, restore and ingest keys during the run, and check the results. Needs root.",
        needs=DOCKER,
        off=False,
    )
    no_log_backup: bool = check_option(
        False, FLAG, "With --backups: restore only full and incremental backups.", needs=DOCKER, off=False
    )


DECLARATION: Final = Declaration(
    options=BackupOptions,
    searched=("backups",),
    features=("harness.backups.feature:Backups",),
    measures=frozendict({BACKUP_LAG: "the run had no --backups"}),
    proofs=("checkers.shipped.backups:PROOFS",),
    sections=("reports.backups.section:backup_sections",),
    stories=("reports.backups.story:tell_log_backup",),
    rounds=("harness.backups.rounds:WithBackups",),
)
