"""Lets names of released versions go on working after others have replaced them; each use warns.

``docs/compatibility.md`` has the promise. The warnings are ``FutureWarning``, which Python shows by default.
"""

from __future__ import annotations

import functools
import operator
import warnings
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


def warn_replaced(old: str, today: str, depth: int = 1) -> None:
    """Issue a ``FutureWarning`` that ``today`` has replaced the name ``old``.

    ``depth`` counts our functions between this one and the user's code, to which the warning points.
    """
    warnings.warn(f"{old} has been replaced: use {today}", FutureWarning, stacklevel=depth + 2)


class Replaced:
    """A descriptor that keeps an old name of an attribute or a method working, and warns at each use.

        world = Replaced("topology")

    Args:
        today: what replaces it: the name of another attribute, or a few words.
        get: returns the value for an object; by default that of the other attribute.
    """

    def __init__(self, today: str, get: Callable[[Any], Any] | None = None) -> None:
        self._today = today
        self._get = get or operator.attrgetter(today)
        self._name = ""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = f"{owner.__name__}.{name}"

    def __get__(self, instance: Any, owner: type | None = None) -> Any:
        if instance is None:
            return self
        warn_replaced(self._name, self._today)
        return self._get(instance)


def replaces(**names: str) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Let a function also take arguments by their old names: ``@replaces(tell="report")``."""

    def decorate(function: Callable[P, T]) -> Callable[P, T]:
        @functools.wraps(function)
        def call(*args: P.args, **kwargs: P.kwargs) -> T:
            for old, today in names.items():
                if old in kwargs:
                    warn_replaced(f"the argument {old} of {function.__name__}", today)
                    kwargs[today] = kwargs.pop(old)
            return function(*args, **kwargs)

        return call

    return decorate
