"""One line of ``doctor``."""

from typing import Literal

import msgspec

State = Literal["ok", "missing", "wrong"]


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


class Note(Diagnosis, frozen=True):
    """A line that only informs. Its state is ``ok``."""
