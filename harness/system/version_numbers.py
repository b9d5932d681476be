"""Reads versions: those of servers, libraries and compilers, and the tags of images.

This is our own code, because semver refuses the tag ``v8.5.4-my_fix``, and packaging refuses ``9.0.0-alpha-17-gab12``.
"""

import functools
import re
from typing import Final, NamedTuple

_NUMBERS: Final = re.compile(r"\d+(?:\.\d+){0,2}")
_VERSION: Final = re.compile(rf"v?({_NUMBERS.pattern})(?:-([^+]+))?(?:\+.*)?")


class Version(NamedTuple):
    """A version such as ``v9.0.0-beta.2``, without the build metadata after a plus.

    Attributes:
        numbers: major, minor and patch; the patch is 0 if it is missing.
        suffix: the text after the hyphen, which marks a preview or a hotfix; empty if there is none.
        has_patch: false for ``v8.5``, which as a tag may name any release of that line.
    """

    numbers: tuple[int, int, int]
    suffix: str
    has_patch: bool


@functools.lru_cache(maxsize=1024)  # the list of bugs compares the same few versions thousands of times
def parse_version(text: str) -> Version | None:
    """Read a text that is only a version. None for a word such as ``nightly``, or one number such as a date."""
    found = _VERSION.fullmatch(text)
    if found is None or "." not in found[1]:
        return None
    major, minor, *patch = version_numbers(found[1])
    return Version((major, minor, patch[0] if patch else 0), found[2] or "", has_patch=bool(patch))


def version_numbers(text: str) -> tuple[int, ...]:
    """Return the numbers of the first version within a text such as ``go1.26rc1``; none if it has no version."""
    found = _NUMBERS.search(text)
    return tuple(map(int, found[0].split("."))) if found else ()
