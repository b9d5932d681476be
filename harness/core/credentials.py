"""Removes passwords, tokens and private keys from text, JSON, URLs, commands and HTTP requests."""

import re
import shlex
from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorumquake.harness.core.op import Op

REMOVED: Final = "REMOVED"  # stands in the place of a credential

_SENSITIVE: Final = (
    r"(?:pass(?:word|wd|phrase)|pwd|secret|token|credentials?|authorization|cookie"
    r"|(?:access|api|private|secret|shared)[-_]?key)"
)
_SENSITIVE_FIELD: Final = re.compile(f"{_SENSITIVE}$|(?<![a-z])(?:pass|auth|jwt|bearer)$", re.IGNORECASE)
# A log quotes a server's configuration as JSON within a string, so the quotes of a value may have backslashes.
_VALUE: Final = r"""(?:(?P<quote>\\*["']).*?(?:(?<!\\)(?P=quote)|$)|(?:Bearer |Basic )?[^\s\]]+)"""
_NAMED_SECRET: Final = re.compile(
    rf"""(?P<name>{_SENSITIVE}\\*["']? *[=:] *(?:Some\()?|--[\w-]{{0,40}}{_SENSITIVE} +){_VALUE}""",
    re.IGNORECASE | re.MULTILINE,
)
# A token may stand in the place of the user of an HTTP URL.
_IN_URL: Final = re.compile(r"(://[^\s/:@]{0,200}:|https?://(?=[^\s/:]{1,500}@))[^\s/]{1,500}@")
_HINTS: Final = re.compile("pass|pwd|cookie|secret|token|credential|authorization|access|api|private|shared|@")
_KEY_BEGIN: Final = re.compile(r"-----BEGIN [A-Z0-9 ]{0,30}PRIVATE KEY")
_KEY_END: Final = re.compile(r"-----END [A-Z0-9 ]{0,30}PRIVATE KEY-*")
_KEY_LINES: Final = 120  # a key whose end is missing is no longer than this

_USER_INFO: Final = re.compile(r"(?<=://)[^/\s]*@")
_PARAMETER: Final = re.compile(r"(?<=[?&#])([\w.-]+)=[^&#]*")
_SIGNING_PARAMETERS: Final = ("key", "sig", "signature")
_QUERY: Final = re.compile(r"(\b[A-Z]{3,10} /[^\s?]{0,2000}\?)\S+")
_FLAG: Final = re.compile(r"--[a-z][a-z-]*|-[A-Za-z]|--")
_PATH: Final = re.compile(r"\.{1,2}|(?:\.{0,2}|~)/[^:=@]*|[\w/.-]+\.[a-z]{1,4}")
_SUBCOMMAND: Final = re.compile(r"[a-z]{1,10}")


def is_secret_name(name: str) -> bool:
    """Return whether an option, a setting or a field with this name holds a credential."""
    return bool(_SENSITIVE_FIELD.search(name))


def lines_without_secrets(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines without private keys in PEM, passwords in URLs, and the values of names such as ``password``."""
    key_lines_left = 0
    for line in lines:
        if key_lines_left:
            key_lines_left = 0 if _KEY_END.search(line) else key_lines_left - 1
            yield REMOVED
        elif begin := _KEY_BEGIN.search(line):
            key_lines_left = 0 if _KEY_END.search(line) else _KEY_LINES
            yield _without_passwords(line[: begin.start()]) + REMOVED
        else:
            yield _without_passwords(line)


def _without_passwords(line: str) -> str:
    if not _HINTS.search(line.lower()):  # much faster than the patterns
        return line
    return _NAMED_SECRET.sub(rf"\g<name>\g<quote>{REMOVED}\g<quote>", _IN_URL.sub(rf"\1{REMOVED}@", line))


def without_secrets(value: Any) -> Any:
    """Return a text, or a copy of any JSON value, without the secrets that ``lines_without_secrets`` removes."""
    if isinstance(value, str):
        return "\n".join(lines_without_secrets(value.split("\n")))
    if isinstance(value, list):
        are_lines = all(isinstance(each, str) for each in value)
        return list(lines_without_secrets(value) if are_lines else map(without_secrets, value))
    if isinstance(value, dict):
        return {
            name: REMOVED if isinstance(each, str) and is_secret_name(name) else without_secrets(each)
            for name, each in value.items()
        }
    return value


def without_values(text: str, secrets: Iterable[str]) -> str:
    """Return a text of another program without these credentials, which that program may have repeated."""
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, REMOVED)
    return text


def public_url(url: str, user: str = f"{REMOVED}@") -> str:
    """Return a URL with ``user`` in the place of its user and password, and without the credentials in its query."""

    def parameter(found: re.Match[str]) -> str:
        is_secret = is_secret_name(found[1]) or found[1].lower() in _SIGNING_PARAMETERS
        return f"{found[1]}={REMOVED}" if is_secret else found[0]

    return _PARAMETER.sub(parameter, _USER_INFO.sub(user, url))


def without_queries(value: Any) -> Any:
    """Return a text or a list without the queries of HTTP requests, as in ``GET /accounts?key=1``."""
    if isinstance(value, list):
        return [without_queries(each) for each in value]
    return _QUERY.sub(rf"\1{REMOVED}", value) if isinstance(value, str) and "?" in value else value


def public_op(op: Op) -> Op:
    """Return an operation without the queries of its HTTP requests, which releases before 0.7.0 have recorded."""
    if not op.ext or "requests" not in op.ext:
        return op
    return op.replace(error=without_queries(op.error), ext={**op.ext, "requests": without_queries(op.ext["requests"])})


def public_command(command: str) -> str:
    """Return a user's command with only its program, paths, subcommands and the names of its options.

    Any other argument may be a credential.
    """
    try:
        words = shlex.split(command)
    except ValueError:
        return REMOVED
    kept = [_public_word(word, before) for before, word in zip([None, *words], words, strict=False)]
    return command if kept == words else shlex.join(kept)


def _public_word(word: str, before: str | None) -> str:
    name, equals, _ = word.partition("=")
    if equals and re.fullmatch(r"[\w-]+", name) and not word.endswith("="):
        return f"{name}={REMOVED}"
    if before is None or _FLAG.fullmatch(word):
        return word
    is_value = before.startswith("-")
    if is_value and is_secret_name(before):
        return REMOVED
    return word if _PATH.fullmatch(word) or (_SUBCOMMAND.fullmatch(word) and not is_value) else REMOVED
