"""Short names for the symbols of Rust functions: ``Delegate::sink_data``, without modules, generics and closures.

``-C instrument-coverage`` chooses this mangling: https://doc.rust-lang.org/rustc/symbol-mangling/v0.html.
This is our own code, because the two demanglers that we found for Python date from 2020 and 2021.
"""

import re
import string
from collections.abc import Callable
from typing import Final, NamedTuple

_DIGITS: Final = string.digits + string.ascii_lowercase + string.ascii_uppercase
_LENGTH: Final = re.compile(r"u?(0|[1-9]\d*)_?")
_BASIC_NAMES: Final = "i8 i16 i32 i64 i128 isize f32 f64 u8 u16 u32 u64 u128 usize bool char str () ... ! _"
_BASIC: Final = frozendict(zip("aslxnifdhtmyojbceuvzp", _BASIC_NAMES.split(), strict=True))


class RustName(NamedTuple):
    """The name of a function, and its type or trait if it is a method. A closure has the name of its function."""

    function: str
    owner: str = ""
    is_closure: bool = False
    is_impl: bool = False  # while a path is read: it ends with a type or a trait, so a method follows

    def __str__(self) -> str:
        """Return the name as a programmer writes it."""
        return f"{self.owner}::{self.function}" if self.owner else self.function


def rust_name(symbol: str) -> RustName | None:
    """Return the name in a symbol; None if it has another mangling."""
    start = re.search(r"(?:^|[:;])_R", symbol)  # a local symbol may follow the name of its unit
    try:
        return _Symbol(symbol[start.end() :]).path() if start else None
    except ValueError, IndexError, RecursionError:
        return None


class _Symbol:
    """Each method reads one element of the grammar."""

    def __init__(self, text: str, at: int = 0) -> None:
        self._text = text
        self._at = at

    def _next(self) -> str:
        self._at += 1
        return self._text[self._at - 1]

    def _accept(self, letter: str) -> bool:
        found = self._text[self._at] == letter
        self._at += found
        return found

    def _number(self) -> int:
        value = -1
        while not self._accept("_"):
            value = max(value, 0) * 62 + _DIGITS.index(self._next())
        return value + 1

    def _skip_number(self, letter: str) -> None:
        if self._accept(letter):
            self._number()

    def _identifier(self) -> str:
        self._skip_number("s")
        if not (length := _LENGTH.match(self._text, self._at)):
            raise ValueError
        self._at = length.end() + int(length[1])
        return self._text[length.end() : self._at]

    def _earlier(self) -> _Symbol:
        return _Symbol(self._text, self._number())

    def _list(self, element: Callable[[], object]) -> None:
        while not self._accept("E"):
            element()

    def path(self) -> RustName:
        match letter := self._next():
            case "C":
                return RustName(self._identifier())
            case "N":
                is_special, parent, name = self._next().isupper(), self.path(), self._identifier()
                own = RustName(name, parent.function if parent.is_impl else "")
                return parent._replace(is_closure=True) if is_special or not name else own
            case "M" | "X":
                self._skip_number("s")
                self.path()
                owner = self.type_name()
                trait = self.path().function if letter == "X" else ""
                return RustName(owner if owner != "_" else trait, is_impl=True)
            case "Y":  # the default method of a trait
                self.type_name()
                return RustName(self.path().function, is_impl=True)
            case "I":
                generic = self.path()
                self._list(self._argument)
                return generic
            case "B":
                return self._earlier().path()
        raise ValueError

    def _argument(self) -> None:
        if self._accept("L"):
            self._number()
        elif self._accept("K"):
            self._constant()
        else:
            self.type_name()

    def _constant(self) -> None:
        if self._accept("B"):
            self._number()
        elif not self._accept("p"):
            self._at = self._text.index("_", self._at) + 1

    def type_name(self) -> str:
        """Return the last name of a type; ``_`` if it has none."""
        match letter := self._next():
            case "R" | "Q" | "P" | "O":
                self._skip_number("L")
                return self.type_name()
            case "A" | "S":
                element = self.type_name()
                if letter == "A":
                    self._constant()
                return f"[{element}]"
            case "T":
                self._list(self.type_name)
            case "F":
                self._skip_number("G")
                self._accept("U")
                if self._accept("K") and not self._accept("C"):
                    self._identifier()
                self._list(self.type_name)
                self.type_name()
            case "D":
                self._skip_number("G")
                self._list(self._trait_with_types)
                self._skip_number("L")
            case "B":
                return self._earlier().type_name()
            case _ if letter in _BASIC:
                return _BASIC[letter]
            case _:
                self._at -= 1
                name = self.path()
                return "_" if name.is_closure else name.function
        return "_"

    def _trait_with_types(self) -> None:
        self.path()
        while self._accept("p"):
            self._identifier()
            self.type_name()
