"""Reads a stored file, and brings its raw content up to date in numbered steps before it becomes a struct.

To change what a file has, add a step with the next number to its ``Format``, and test it on a file in ``tests/compat``.
If an older release would misread the new file, also raise ``version`` above that number, and the struct's
``schema_version`` with it.
"""

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import DAMAGED, read_regular

Content = dict[str, Any]  # a JSON object or a TOML table


class Step(NamedTuple):
    """A change of a file's content, in place.

    Attributes:
        number: a file with a higher ``schema_version`` skips the step.
        unless: a file with this field skips it too. Releases have added fields without raising the number.
    """

    number: int
    apply: Callable[[Content], None]
    unless: str | None = None


class Format:
    """A kind of stored file.

    Args:
        what: names the file in errors, such as ``the tally of a search``.
        steps: in the order of their numbers.
        version: the ``schema_version`` of the content after all steps; None if the steps leave that field alone.
    """

    def __init__(self, what: str, *steps: Step, version: int | None = None) -> None:
        self.what, self.steps, self.version = what, steps, version

    def upgrade(self, content: Content) -> Content:
        """Apply the steps that the content needs, in place, and return it."""
        number = content.get("schema_version", 1)
        if not isinstance(number, int):
            return content  # of no format that we know; the validation that follows names the field
        for step in self.steps:
            if number <= step.number and step.unless not in content:
                step.apply(content)
        if self.version:
            content["schema_version"] = max(number, self.version)
        return content

    def load[T](self, path: Path, type_: type[T]) -> T:
        """Read a JSON file as ``type_``. Raises one of ``DAMAGED``, or a UsageError beyond the limits on input."""
        content = msgspec.json.decode(read_regular(path), type=Content)
        try:
            self.upgrade(content)
        except (TypeError, LookupError, AttributeError) as error:  # the steps come before any validation
            raise msgspec.ValidationError(f"a field is missing or has the wrong type ({error})") from None
        return msgspec.convert(content, type_, str_keys=True)

    def read[T](self, path: Path, type_: type[T]) -> T | None:
        """Like ``load``, but return None if there is no such file, and raise a UsageError if it is damaged."""
        try:
            return self.load(path, type_)
        except FileNotFoundError:
            return None
        except DAMAGED as error:
            raise UsageError(f"{path} is not {self.what}: {error}") from None

    def read_if_sound[T](self, path: Path, type_: type[T]) -> T | None:
        """Like ``load``, but return None if the file is missing or damaged."""
        with contextlib.suppress(*DAMAGED):
            return self.load(path, type_)
        return None


def rename(content: Content, old: str, today: str) -> None:
    """Give the field ``old`` its name of today, if the content has it."""
    if old in content:
        content[today] = content.pop(old)
