"""Decides whether the client library or TiKV is to blame for commits that are missing in part.

``checkers.dropped_writes`` finds them in any history, and ``checkers.bank.half_commits`` in those of the bank.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.verdict import Validity, Verdict

CLIENT_ANOMALY: Final = "client-anomaly"  # the name of these checkers
CLIENT_ERRORS: Final = "client-errors"  # the name of ``checkers.false_failures``
CLIENT_CHECKERS: Final = (CLIENT_ANOMALY, CLIENT_ERRORS)  # ``--client-anomalies`` may decide their verdicts
HALF_COMMIT: Final = "half-commit"  # the anomaly that the first ones report
FALSE_FAILURE: Final = "false-failure"  # that of the other one
NOT_READ_BACK: Final = "no commit was read back"  # a note that is no finding

VERDICTS: Final[dict[str, Validity]] = {"unknown": "unknown", "fail": False, "ignore": True}


def blame_client(context: CheckContext) -> tuple[Validity, str]:
    """Return the verdict on commits that are missing in part, and whom the note about them blames."""
    if context.client == "tikv-client":
        return VERDICTS[context.client_anomalies], ", because of tikv-client and not of TiKV"
    return False, ""


def judge_half_commits(
    evidence: FoundAnomalies, context: CheckContext, *, acknowledged: int, read: int, whole: int
) -> Verdict:
    """Return the verdict on the half commits in ``evidence``, given how many commits were read back and found whole."""
    half = evidence.counts[HALF_COMMIT]
    details = {"acknowledged": acknowledged, "read_back": read, "whole": whole, "half": half}
    if not half:
        return Verdict(CLIENT_ANOMALY, valid=True, details=details)
    valid, reason = blame_client(context)
    note = f"{half} acknowledged commits are missing in part or as a whole{reason}"
    return evidence.verdict(CLIENT_ANOMALY, valid=valid, details=details, note=note)


def note_origin(verdicts: Sequence[Verdict]) -> None:
    """Add to the verdict on half commits that the origin of other anomalies is undecided: TiKV or tikv-client.

    Other checkers ignore what half commits explain. So half commits do not explain the anomalies that they report.
    """
    own = next((verdict for verdict in verdicts if verdict.checker == CLIENT_ANOMALY), None)
    others = any(verdict.valid is False for verdict in verdicts if verdict is not own)
    if own is None or not others or "acknowledged" not in own.details:
        return
    acknowledged, read, whole, half = (own.details[name] for name in ("acknowledged", "read_back", "whole", "half"))
    own.note = (
        f"origin undecided: of {acknowledged:,} acknowledged commits {read:,} were read back, {whole:,} of them whole"
    )
    if half:
        own.note += f", and the {half:,} half commits do not explain the anomalies"
