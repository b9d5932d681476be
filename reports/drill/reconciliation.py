"""The file that lists each lost, torn and doubtful transfer of a disaster, so that a bank can reconcile its books."""

import csv
import io
from typing import Final

import numpy as np

from quorumquake.checkers.payments.audit import audit_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import INFO_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, write_whole

RECONCILIATION: Final = "reconciliation.csv"
_HEADS: Final = (
    "transfer",
    "finding",
    "acknowledged",
    "from",
    "to",
    "amount",
    "debit",
    "credit",
    "began_s",
    "commit_ts",
)


def write_reconciliation(folder: RunFolder, history: History) -> list[str]:
    """Write the file if the audit is complete. Return a warning if that fails."""
    audit = audit_of(history)
    if not audit.is_complete:
        return []
    is_torn = audit.is_torn
    is_lost = audit.is_owed & ~audit.has_debit & ~audit.has_credit
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(_HEADS)
    for place in np.flatnonzero(is_torn | is_lost | (audit.transfers.outcome == INFO_CODE)).tolist():
        call = history.op(int(audit.transfers.invoked[place]))
        done = history.op(int(audit.transfers.completed[place])) if audit.is_owed[place] else None
        finding = "torn" if is_torn[place] else "lost" if is_lost[place] else "in doubt"
        request = [call.value[name] for name in ("from", "to", "amount")]
        halves = ["found" if has_half[place] else "missing" for has_half in (audit.has_debit, audit.has_credit)]
        times = [f"{call.time / SECOND:.3f}", done.value.get("commit_ts") if done else ""]
        writer.writerow([call.value["id"], finding, "yes" if done else "no", *request, *halves, *times])
    try:
        write_whole(folder.path / RECONCILIATION, text.getvalue().encode())
    except EnvironmentFailure as error:
        return [f"{RECONCILIATION} was not written: {error}"]
    return []
