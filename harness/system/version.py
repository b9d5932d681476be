"""The version of quorumquake, with the commit if it is known."""

import functools
import importlib.metadata
import json
import re
from pathlib import Path
from typing import Final

_COMMIT: Final = re.compile(r"[0-9a-f]{40,64}")
_SHOWN: Final = 12  # digits of the commit


@functools.cache
def own_version() -> str:
    """Return the version, such as ``0.5.0``.

    If this is a checkout of the repository, or pip installed it from one, the commit follows: ``0.5.0+g1f0c5ae2b7d9``.
    """
    try:
        installed = importlib.metadata.distribution("quorumquake")
    except importlib.metadata.PackageNotFoundError:
        return "unknown"
    commit = _installed_commit(installed) or _checked_out_commit(Path(__file__).resolve().parents[2])
    return f"{installed.version}+g{commit[:_SHOWN]}" if commit else installed.version


def _installed_commit(installed: importlib.metadata.Distribution) -> str:
    """Return the commit that pip installed (PEP 610); empty if the package does not come from a repository."""
    try:
        commit = json.loads(installed.read_text("direct_url.json") or "{}")["vcs_info"]["commit_id"]
    except ValueError, LookupError, TypeError:
        return ""
    return commit if _COMMIT.fullmatch(str(commit)) else ""


def _checked_out_commit(folder: Path) -> str:
    """Return the commit of a checkout; empty if the folder is none. Reads the files of Git, which needs no process."""
    try:
        git = folder / ".git"
        if git.is_file():  # the folder is a worktree or a submodule
            git = folder / git.read_text().removeprefix("gitdir:").strip()
        shared = git / "commondir"
        common = git / shared.read_text().strip() if shared.is_file() else git
        head = (git / "HEAD").read_text().strip()
        name = head.removeprefix("ref:").strip()
        if name != head:
            head = _read_reference(common, name)
    except OSError, ValueError:
        return ""
    return head if _COMMIT.fullmatch(head) else ""


def _read_reference(git: Path, name: str) -> str:
    """Return the commit of a branch, which has a file of its own or a line in ``packed-refs``."""
    loose = git / name
    if loose.is_file():
        return loose.read_text().strip()
    lines = (git / "packed-refs").read_text().splitlines()
    return next((line.partition(" ")[0] for line in lines if line.endswith(f" {name}")), "")
