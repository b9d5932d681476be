"""Marks the planning of a dry run. It may ask an engine questions, but assumes what only a container could measure."""

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Final

_SAY: Final[ContextVar[Callable[[str], None] | None]] = ContextVar("dry run", default=None)


@contextlib.contextmanager
def dry_run(say: Callable[[str], None]) -> Iterator[None]:
    """Plan a dry run within this block. ``say`` receives each assumption."""
    with _SAY.set(say):
        yield


def is_dry_run() -> bool:
    """Return whether the caller must not start a container, nor make or pull an image."""
    return _SAY.get() is not None


def say_assumed(sentence: str) -> None:
    """Report an assumption of the plan, if this is a dry run."""
    if say := _SAY.get():
        say(sentence)
