"""The orders that a user gives on the live page, their answers, and the entries of ``lab.jsonl``.

Times are ns on the history's clock.
"""

from typing import Any, Final, Literal

import msgspec

from quorumquake.harness.core.record import Record

LOOPBACK: Final = "127.0.0.1"


class _Order(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, tag_field="order"):
    """What a user asks of a lab. An order with the ``key`` of an earlier one only gets its answer again."""

    key: str = ""


class Inject(_Order, frozen=True, tag="inject"):
    """Start a fault.

    Attributes:
        fault: a step of a scenario, without ``at`` and the keys of order. Without ``for``, it lasts until it is healed.
        confirmed: the user has agreed that it takes a majority away.
    """

    fault: dict[str, Any]
    confirmed: bool = False


class Heal(_Order, frozen=True, tag="heal"):
    """End the fault with this ID, or else all faults."""

    id: int | None = None


class SetRate(_Order, frozen=True, tag="rate"):
    """Change the operations per second."""

    rate: float


class WriteNote(_Order, frozen=True, tag="note"):
    """Put a text on the timeline."""

    text: str


class WaitFor(_Order, frozen=True, tag="wait"):
    """Answer when the servers show a state. ``wait`` is the ``wait_for`` of a scenario's step, as a table."""

    wait: dict[str, Any]


class End(_Order, frozen=True, tag="end"):
    """Heal all faults, audit and check."""


LabOrder = Inject | Heal | SetRate | WriteNote | WaitFor | End


class Answer(msgspec.Struct, frozen=True):
    """The outcome of an order. A fault is ``done`` once it is in force, or undone.

    Attributes:
        outcome: ``refused``: the order is wrong or not allowed, and nothing has happened. ``confirm``: nothing has
            happened, and the text is a question. ``failed``: the lab has tried, and has left no fault behind.
        text: one sentence for the user.
        id: of the fault that ``Inject`` has started.
    """

    outcome: Literal["done", "refused", "confirm", "failed"]
    text: str
    id: int | None = None


class FormField(msgspec.Struct, frozen=True):
    """A further key of a fault. The lab reads a text as it reads the value of an option, so a form can send texts."""

    name: str
    default: str = ""
    choices: list[str] = []
    hint: str = ""
    label: str = ""


class Form(msgspec.Struct, frozen=True):
    """A kind of fault, as a user can order it.

    Attributes:
        about: what it does, in one sentence.
        roles: those of the servers that ``on`` may name, or ``clients``; empty if it takes no ``on``.
        on_link: whether it takes ``to`` and ``direction``.
        lasts: whether it takes ``for``, and can be healed.
        longest_s: the limit of ``for``, which also ends a fault without ``for``; None if there is no limit.
        why_not: why this lab cannot have it; empty if it can.
    """

    kind: str
    about: str
    roles: list[str] = []
    on_link: bool = False
    lasts: bool = False
    longest_s: float | None = None
    fields: list[FormField] = []
    why_not: str = ""


class Menu(msgspec.Struct, frozen=True):
    """What a user can order in this lab. ``states`` are those of ``WaitFor``."""

    forms: list[Form]
    max_rate: float
    states: list[str] = []


class Address(msgspec.Struct, frozen=True):
    """Where the live page listens, and the token that it asks for. Neither belongs in a run folder."""

    port: int
    token: str

    @property
    def url(self) -> str:
        """The address for a browser, which sends the part behind ``#`` to no server."""
        return f"http://{LOOPBACK}:{self.port}/#{self.token}"

    def __repr__(self) -> str:
        return f"Address(port={self.port})"  # tracebacks of pytest show arguments


class Note(msgspec.Struct, frozen=True, tag="note", omit_defaults=True):
    """A user's text on the timeline, or the lab's own on an order that has ``failed`` outside the history."""

    time: int
    text: str
    failed: bool = False


class Rate(msgspec.Struct, frozen=True, tag="rate"):
    """The operations per second from this time on. The first entry of a lab is one of these."""

    time: int
    rate: float


LabEntry = Note | Rate

LAB: Final = Record[LabEntry]("lab.jsonl", LabEntry)
