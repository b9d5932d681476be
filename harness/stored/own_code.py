"""Decides whether a command may run the code that a stored file names: a workload, a service or an image.

Anybody may have written such a file. So the command line must name that code, unless a receipt proves that this user
has run it. A receipt is an empty file in the user's state folder. Its name is the digest of all that was stored, so it
fits no edited file. It is not in the cache, which CI systems share between jobs.
"""

import contextlib
import hashlib
import os
from collections.abc import Collection, Iterator, Mapping
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.config.image_names import split_image
from quorumquake.harness.config.option_types import ASGI
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable

WORKLOAD: Final = "workload"
IMAGES: Final = tuple(f"{role.prefix}-image" for role in ROLES.values())

_named: Final[ContextVar[tuple[str, ...]]] = ContextVar("named_workloads", default=())
_of_this_process: Final[set[str]] = set()  # receipts; the state folder may be read-only


class UnnamedWorkload(str):
    """The name of a workload in a stored file, which may be shown, but which the registry refuses to import."""

    __slots__ = ()

    def refusal(self) -> str:
        """Return a sentence on why it is not imported, and what the user can do."""
        return _refusal("the run", WORKLOAD, self, f"give --{WORKLOAD} {printable(self)}")


def is_import_path(workload: str) -> bool:
    """Return whether the name of a workload is that of a module, and not of a built-in or an installed workload."""
    return ":" in workload or workload.endswith(".py")


def code_in(stored: Mapping[str, Any]) -> dict[str, str]:
    """Return the options that name code, among the options of a file or the fields of a spec."""
    servers = stored.get("docker")
    fields = {**stored, **(servers if isinstance(servers, Mapping) else {})}
    names_code = {
        WORKLOAD: is_import_path,
        "target": lambda target: target.startswith(ASGI),
        "against": lambda build: "/" in build or bool(split_image(build)[1]),
        **{name: lambda image, name=name: image != SERVERS[name].default for name in IMAGES},
    }
    return {
        name: value
        for field, value in fields.items()
        if isinstance(value, str) and (name := field.replace("_", "-")) in names_code and names_code[name](value)
    }


@contextlib.contextmanager
def naming(workloads: Collection[str]) -> Iterator[None]:
    """Let stored files use these workloads during the block, because the user has named them."""
    with _named.set((*_named.get(), *workloads)):
        yield


def named_workloads() -> tuple[str, ...]:
    """Return the workloads that the user has named for stored files."""
    return _named.get()


def require_named(code: Mapping[str, str], typed: Collection[str], file: str, for_workload: str) -> None:
    """Raise a UsageError unless the user has named all the code of a file without a receipt.

    Args:
        code: see ``code_in``.
        typed: the options of the command line, which replace those of the file.
        file: what the error calls the file.
        for_workload: how this command lets the user name the workload, which stands for ``{}``.
    """
    for name, value in code.items():
        if name == WORKLOAD and value not in named_workloads():
            raise UsageError(_refusal(file, name, value, for_workload.format(printable(value))))
        if name != WORKLOAD and name not in typed:
            raise UsageError(_refusal(file, name, value, f"give --{name} {printable(value)}"))


def _refusal(file: str, option: str, value: str, advice: str) -> str:
    code = f"{'the workload' if option == WORKLOAD else f'--{option}'} {printable(value)}"
    return f"{file} names {code}, and nothing shows that you ran it here: if you trust that code, {advice}"


def write_receipt(stored: bytes) -> None:
    """Record that this user runs what is stored. If that fails, the user must name the code to later commands."""
    name = hashlib.sha256(stored).hexdigest()
    _of_this_process.add(name)
    with contextlib.suppress(OSError, RuntimeError):  # RuntimeError: the user has no home
        _receipts().mkdir(0o700, parents=True, exist_ok=True)
        (_receipts() / name).touch()


def is_of_this_process(stored: bytes) -> bool:
    """Return whether this process has written the receipt for what is stored."""
    return hashlib.sha256(stored).hexdigest() in _of_this_process


def has_receipt(stored: bytes) -> bool:
    """Return whether this user has run exactly what is stored."""
    with contextlib.suppress(OSError, RuntimeError):
        if (_receipts() / hashlib.sha256(stored).hexdigest()).lstat().st_uid == os.geteuid():
            return True
    return is_of_this_process(stored)


def _receipts() -> Path:
    state = Path(os.environ.get("XDG_STATE_HOME", ""))
    return (state if state.is_absolute() else Path.home() / ".local" / "state") / "quorumquake" / "receipts"
