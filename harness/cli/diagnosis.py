"""One line of ``doctor``."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

State = Literal["ok", "missing", "wrong"]
KNOWN_BUGS: Final = "known bugs"  # the subject of a line that only informs; its state is ``ok``


class Diagnosis(msgspec.Struct, frozen=True):
    """The result of one examination.

    Attributes:
        subject: what was examined.
        state: ``ok``, ``missing`` (a part of quorumquake does not work) or ``wrong`` (nothing works).
        text: what was found, and what to do.
    """

    subject: str
    state: State
    text: str
