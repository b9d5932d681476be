"""Reads the TOML files of users, with one set of messages for all that can be wrong with them.

We do not use tomlkit here: it reads 7 times as slowly, and writes uneven tables such as ``{at = "1s",for = "2s"}``.
"""

import itertools
import math
import re
import tomllib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec

from quorumquake.harness.core.encoding import UTF_16, decode
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import NAME, TOML_KEY, TOML_NESTING, TOML_SIZE, TOML_TABLES, read_bytes

_BEYOND_INTEGERS: Final = 2**63  # TOML's integers have 64 bits

# Possessive groups need no memory for each repetition.
_STRING: Final = (
    r'"""(?:[^"\\]++|\\.?|"(?!""))*+"{0,5}'
    r"|'''(?:[^']++|'(?!''))*+'{0,5}"
    r'|"(?:[^"\\\n]++|\\.?)*+"?'
    r"|'[^'\n]*+'?"
)
_BARE: Final = r"[A-Za-z0-9_-]"
_PART: Final = rf"(?>{_BARE}{{1,{NAME.most}}}+(?!{_BARE})|{_STRING})"
_DOT: Final = r"[ \t]*+\.[ \t]*+"
_KEY: Final = rf"{_PART}(?:{_DOT}{_PART}){{0,{TOML_KEY.most}}}"  # also a fraction; one part more than the limit
# Skips all that is within the limits and opens no table, then matches what the limits count.
_TOKEN: Final = re.compile(
    rf"(?:[^\[\]{{}}#\"'A-Za-z0-9_-]++|#[^\n]*+|{_PART}(?!{_DOT}))*+"
    rf"(?:(?P<opening>[\[{{])|(?P<closing>[\]}}])|(?P<key>{_KEY})|(?P<long>.)|\Z)",
    re.DOTALL,
)
_PARTS: Final = re.compile(_PART, re.DOTALL)


def read_toml(path: Path, open_file: Callable[[Path], BinaryIO] | None = None) -> dict[str, Any]:
    """Return the content of a TOML file.

    Args:
        path: the file.
        open_file: opens it.

    Raises:
        UsageError: it cannot be read, is not TOML in UTF-8, or is beyond a limit on input.
    """
    return parse_toml(read_bytes(path, TOML_SIZE, open_file), str(path))


def read_text(path: Path) -> str:
    """Return the text of a TOML file. Raise a UsageError if it cannot be read, is too large, or is not in UTF-8."""
    return _text_of(read_bytes(path, TOML_SIZE), str(path))


def _text_of(data: bytes, name: str) -> str:
    """Decode UTF-8, the only encoding that TOML allows."""
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        problem = "is in UTF-16" if decode(data).encoding == UTF_16 else f"is not UTF-8 (line {line})"
        raise UsageError(f"{name} {problem}; save it as UTF-8") from None


def parse_toml(content: str | bytes, name: str) -> dict[str, Any]:
    """Return the tables of a TOML text. ``name`` says in messages which one it is.

    Raises:
        UsageError: it is not valid, or is beyond a limit on input.
    """
    text = content if isinstance(content, str) else _text_of(content, name)
    _check_limits(text, name)
    try:
        return tomllib.loads(text.removeprefix("\ufeff"))
    except (ValueError, RecursionError) as error:
        is_cut = "end of document" in str(error)
        raise UsageError(f"{name} is not valid TOML{', or not complete' if is_cut else ''}: {error}") from None


def _check_limits(text: str, name: str) -> None:
    """Raise a UsageError if tomllib would need too much memory or recurse too deeply."""
    depth = tables = 0
    most_tables = TOML_TABLES.most
    for match in _TOKEN.finditer(text):
        opening, closing, key, long = match.groups()
        parts = len(_PARTS.findall(key)) if key else 0
        depth += bool(opening) - bool(closing)
        tables += max(parts - 1, 1) if opening or key else 0
        if depth > TOML_NESTING.default:
            problem = f"arrays and tables are nested more deeply than {TOML_NESTING}"
        elif parts > TOML_KEY.default:
            problem = f"a key has more than {TOML_KEY}"
        elif long:
            problem = f"a key or a number is longer than {NAME}"
        elif tables > most_tables:
            problem = f"the file has more than {TOML_TABLES}"
        elif depth < 0:
            return  # tomllib stops here, too
        else:
            continue
        line = text.count("\n", 0, match.end()) + 1
        raise UsageError(f"{name}: line {line}: {problem}")


def lines_of_tables(text: str, name: str) -> list[int]:
    """Return the line in which each table of a list begins: ``[[name]]``, or ``name = [{...}]`` at the top."""

    def blank(match: re.Match[str]) -> str:
        return name if match[0][1:-1] == name and match[0][0] != "#" else "\n" * match[0].count("\n")

    bare = re.sub(rf"#[^\n]*|{_STRING}", blank, text, flags=re.DOTALL)
    starts = [match.start() for match in re.finditer(rf"^[ \t]*\[\[[ \t]*{name}[ \t]*\]\]", bare, re.MULTILINE)]
    if inline := re.search(rf"^[ \t]*{name}[ \t]*=", bare, re.MULTILINE):
        depth = 0
        for bracket in re.compile(r"[\[\]{}]").finditer(bare, inline.end()):
            starts += [bracket.start()] if depth == 1 and bracket[0] == "{" else []
            depth += 1 if bracket[0] in "[{" else -1
            if not depth:
                break
    gaps = (bare.count("\n", begin, end) for begin, end in itertools.pairwise([0, *starts]))
    return [breaks + 1 for breaks in itertools.accumulate(gaps)]


def toml_string(value: str) -> str:
    """Return a string as TOML: a literal one if it has quotation marks, so that people can read it."""
    if '"' in value and value.isprintable() and "'" not in value:
        return f"'{value}'"
    return msgspec.json.encode(value).decode().replace("\x7f", "\\u007f")


def toml_value(value: Any) -> str:
    """Return a value as TOML, in one line."""
    if isinstance(value, Mapping):
        pairs = (f"{_key(name)} = {toml_value(item)}" for name, item in value.items())
        return f"{{ {', '.join(pairs)} }}" if value else "{}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(toml_value, value))}]"
    if isinstance(value, str):
        return toml_string(value)
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)  # inf, -inf or nan, which JSON lacks
    if isinstance(value, float) and value.is_integer() and abs(value) < _BEYOND_INTEGERS:
        value = int(value)
    return msgspec.json.encode(value).decode()


def _key(name: str) -> str:
    return name if name.replace("-", "").replace("_", "").isalnum() and name.isascii() else toml_string(name)
