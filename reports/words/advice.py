"""What a user can do about an unknown verdict."""

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.run.coverage import TOO_FEW_IN_MAIN

_LONGER: Final = "Raise --time-limit, so that more can happen."
_CALMER: Final = "Raise --time-limit or --nemesis-interval."
_OF_SERVER: Final = "Read that server's log in the run's folder logs/."
_OF_CODE: Final = "Mend the code that raised the error; if it is ours, please report it."
_OF_CLIENT: Final = "Report the library's mistake; --client-anomalies chooses the verdict for it."
_OF_INTERRUPTION: Final = "Repeat the run, and let it end."
_OTHERWISE: Final = "Repeat the run. If it stays unknown, read 'Checkers' in the report."

# A part of a reason, and the advice for it.
_ADVICE: Final = {
    TOO_FEW_IN_MAIN: _CALMER,
    "have an unknown outcome": _CALMER,
    "no verified fault of": "Raise --time-limit, or omit that fault from --nemesis.",
    "most faults are unverified": _CALMER,
    "no fault was verified": _LONGER,
    "never happened": _LONGER,
    "no round has ": _LONGER,
    "no changed line of": "Raise --time-limit, or test these functions in another way.",
    "in the final phase": "See in the report if the run ended early or the cluster stayed down.",
    "no two transactions overlapped": "Raise --rate or --concurrency.",
    "ran out of time": "Run `quorumquake check` on the folder with a higher --check-timeout.",
    "servers: ": _OF_SERVER,
    "the checker crashed": _OF_CODE,
    "could not carry out an operation": _OF_CODE,
}


def advice_on(reasons: Sequence[str], *, blames_client: bool = False, is_interrupted: bool = False) -> list[str]:
    """Return at least one sentence on what to do, given the reasons for an unknown verdict."""
    if is_interrupted:
        return [_OF_INTERRUPTION]
    found = [advice for reason in reasons for part, advice in _ADVICE.items() if part in reason]
    return list(dict.fromkeys([_OF_CLIENT, *found] if blames_client else found)) or [_OTHERWISE]
