"""Represents keys and values of histories as integers, which columns can hold.

Integers represent themselves, also if they are spelled as 5.0. All other values get numbers in the order of their first
appearance, from the lowest 64-bit integer on: strings, booleans, fractions and longer integers, and for keys also lists
and maps. ``nil`` has a fixed number.
"""

from typing import Any, Final

import msgspec

NIL: Final = 2**63 - 1
_LOWEST: Final = -(2**63)
_NAMED: Final = 1 << 40  # the maximum number of other values; integers must be higher
FIRST_INTEGER: Final = _LOWEST + _NAMED  # the codes below it are those of other values


def whole(value: Any) -> Any:
    """Convert a float such as 5.0 to an integer; return other values unchanged.

    Raises:
        ValueError: it may be an integer of 64 bits that has lost its last digits.
    """
    if type(value) is not float or not value.is_integer() or abs(value) > 2**64:
        return value
    if abs(value) > 2**53:
        raise ValueError(f"{value} may have lost its last digits: record it as an integer")
    return int(value)


class Interner:
    """The integers of one history and the values that they represent."""

    def __init__(self) -> None:
        self._codes: dict[Any, int] = {None: NIL}
        self._named: list[Any] = []

    def code(self, value: Any) -> int:
        """Return the integer for a value.

        Raises:
            ValueError: the value is a list, a map, or a number that has lost digits.
        """
        if type(value) is str:
            return self._codes.get(value) or self._new(value, value)
        value = value if type(value) is not float else whole(value)
        if type(value) is int and FIRST_INTEGER <= value < NIL:
            return value
        # The key includes the type, because 1 == True.
        try:
            code = self._codes.get(value if value is None else (type(value), value))
        except TypeError:
            raise ValueError(f"{value!r:.80} is neither a number nor a string") from None
        return self._new((type(value), value), value) if code is None else code

    def key(self, value: Any) -> int:
        """Return the integer for a key, which may also be a list or a map.

        Raises:
            ValueError: the key has lost digits, or has no JSON.
        """
        if type(value) is not list and type(value) is not dict:
            return self.code(value)
        try:
            name = msgspec.json.encode(value, order="sorted")  # here 1, 1.0 and true differ, too
        except (msgspec.MsgspecError, TypeError, UnicodeEncodeError, RecursionError) as error:
            raise ValueError(f"{value!r:.80} cannot be a key: {error}") from None
        code = self._codes.get((list, name))
        return self._new((list, name), value) if code is None else code

    def _new(self, name: Any, value: Any) -> int:
        code = self._codes[name] = _LOWEST + len(self._named)
        self._named.append(value)
        return code

    def value(self, code: int) -> Any:
        """Return the value for an integer."""
        if code == NIL:
            return None
        at = code - _LOWEST
        return self._named[at] if at < _NAMED else code
