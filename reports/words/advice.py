"""What a user can do about an unknown verdict."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.verdict import Doubt

_CALMER: Final = "Raise --time-limit or --nemesis-interval."
_OF_CLIENT: Final = "Report the library's mistake; --client-anomalies chooses the verdict for it."
_OF_INTERRUPTION: Final = "Repeat the run, and let it end."
_OTHERWISE: Final = "Repeat the run. If it stays unknown, read 'Checkers' in the report."

_ADVICE: Final = frozendict[str, str]({
    Doubt.FEW_OPERATIONS: _CALMER,
    Doubt.UNKNOWN_OUTCOMES: _CALMER,
    Doubt.FAULT_MISSED: "Raise --time-limit, or omit that fault from --nemesis.",
    Doubt.FAULTS_UNVERIFIED: _CALMER,
    Doubt.NEVER_HAPPENED: "Raise --time-limit, so that more can happen.",
    Doubt.LINES_NOT_RUN: "Raise --time-limit, or test these functions in another way.",
    Doubt.FEW_FINAL_READS: "See in the report if the run ended early or the cluster stayed down.",
    Doubt.NO_OVERLAP: "Raise --rate or --concurrency.",
    Doubt.OUT_OF_TIME: "Run `quorumquake check` on the folder with a higher --check-timeout.",
    Doubt.SERVER_ENDED: "Read that server's log in the run's folder logs/.",
    Doubt.ERROR_IN_CODE: "Mend the code that raised the error; if it is ours, please report it.",
})


def advice_on(doubts: Sequence[str], *, blames_client: bool = False, is_interrupted: bool = False) -> list[str]:
    """Return at least one sentence on what to do, given the values of ``Doubt`` of an unknown verdict."""
    if is_interrupted:
        return [_OF_INTERRUPTION]
    found = [_ADVICE[doubt] for doubt in doubts if doubt in _ADVICE]
    return list(dict.fromkeys([_OF_CLIENT, *found] if blames_client else found)) or [_OTHERWISE]
