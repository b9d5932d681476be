"""Words every hint to install a package. Imports only the standard library: it reports missing packages.

quorumquake is not on PyPI, and the file or URL that it came from may be gone or contain a password. So a hint never
names quorumquake itself, only the packages that it needs.
"""

import importlib.metadata
import importlib.util
import re
import shlex
import shutil
import sys
import tomllib
from pathlib import Path
from typing import Final

_PROJECT: Final = "quorumquake"
_PYPROJECT: Final = Path(__file__).resolve().parents[2] / "pyproject.toml"  # only a checkout has it


def install_hint(*packages: str, extra: str = "") -> str:
    """Return the end of a sentence with a command that installs packages for this Python, from any shell.

    Args:
        packages: requirements, such as ``pytest``.
        extra: an extra of quorumquake, whose packages are meant. Without both arguments, the hint is for the
            packages that quorumquake always needs.
    """
    requirements = list(packages) or _requirements(extra)
    if not requirements:
        which = f"the extra {extra}" if extra else "the dependencies"
        return f"install the packages that quorumquake's pyproject.toml lists as {which}"
    if not packages and not extra:  # all of them, if one is too old or lacks a package of its own
        requirements = [each for each in requirements if not _is_installed(each)] or requirements
    return f"run `{_installer()} {shlex.join(requirements)}`"


def _installer() -> str:
    """Return the command that installs into the environment of this Python, which need not be active or have pip."""
    python = shlex.quote(sys.executable or "python3")
    if importlib.util.find_spec("pip"):
        return f"{python} -m pip install"
    if shutil.which("uv"):
        return f"uv pip install --python {python}"
    if importlib.util.find_spec("ensurepip"):
        return f"{python} -m ensurepip && {python} -m pip install"
    return f"pip --python {python} install"


def _requirements(extra: str) -> list[str]:
    """Return what an extra needs on every platform; empty if that is unknown.

    A checkout comes first: after an update, the metadata of its editable installation is out of date.
    """
    return _in_checkout(extra) or _in_metadata(extra)


def _in_checkout(extra: str) -> list[str]:
    try:
        project = tomllib.loads(_PYPROJECT.read_text(encoding="utf-8"))["project"]
        listed = project["optional-dependencies"][extra] if extra else project["dependencies"]
        return [each for each in listed if ";" not in each] if project["name"] == _PROJECT else []
    except OSError, ValueError, LookupError:
        return []


def _in_metadata(extra: str) -> list[str]:
    try:
        lines = importlib.metadata.requires(_PROJECT) or []
    except importlib.metadata.PackageNotFoundError:
        return []
    wanted = f"extra=={extra}" if extra else ""
    parts = (line.partition(";") for line in lines)
    return [requirement.strip() for requirement, _, marker in parts if re.sub(r"""[\s'"]""", "", marker) == wanted]


def _is_installed(requirement: str) -> bool:
    try:
        importlib.metadata.distribution(re.split(r"[^\w.-]", requirement)[0])
    except importlib.metadata.PackageNotFoundError:
        return False
    return True
