"""The tally: the state that every search saves in its folder, so that ``--resume`` can continue the search."""

import fcntl
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.given_options import cluster_in, read_options
from quorumquake.harness.config.option_table import Option
from quorumquake.harness.config.options import RUNNING_CODE, SERVERS
from quorumquake.harness.config.public_options import public_options
from quorumquake.harness.core.credentials import REMOVED
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.stored.own_code import WORKLOAD, code_in, has_receipt, naming, require_named, write_receipt
from quorumquake.harness.stored.searches import TALLY
from quorumquake.harness.stored.tallies import TALLY_FILE

_MAY_CHANGE: Final = ("known", "only-new", "subnet", "debug-info")  # --resume may change these options

Count = Annotated[int, msgspec.Meta(ge=0)]


class Tally(msgspec.Struct):
    """The part of ``tally.json`` that every search has.

    Attributes:
        workload: the workload of all trials; None if the search draws it, or has none.
        given: the options that the user has fixed for all trials.
        drawn: how many trials the search has drawn; a resumed search continues from there.
    """

    seed: Count
    workload: str | None
    given: dict[str, Any]
    drawn: Count = 0

    def code_named(self) -> dict[str, str]:
        """Return the workload and the options that name code."""
        return code_in({**self.given, WORKLOAD: self.workload})


def read_tally[T: Tally](folder: Path, type_: type[T]) -> T:
    """Read the tally in the folder of a search. Raise a UsageError if it is missing or damaged."""
    tally = TALLY_FILE.read(folder / TALLY, type_)
    if tally is None:
        raise UsageError(f"--resume needs the folder of a search, and {folder} has no {TALLY}")
    return tally


def write_tally(folder: Path, tally: Tally) -> None:
    """Write the tally atomically into the folder of its search. Raises EnvironmentFailure."""
    RunFolder.write_json(folder / TALLY, msgspec.structs.replace(tally, given=public_options(tally.given)))
    if tally.code_named():
        write_receipt(_as_stored(folder, tally))


def _as_stored(folder: Path, tally: Tally) -> bytes:
    """Return what the receipt of a search binds: its place, its options, and the folder with the workload's module."""
    places = [folder.resolve(), *([Path.cwd()] if WORKLOAD in tally.code_named() else [])]
    return msgspec.json.encode([*map(ascii, places), tally.workload, public_options(tally.given)], order="sorted")


def with_release(given: Mapping[str, Any]) -> dict[str, Any]:
    """Add the default ``version`` to the options of a search with new servers, so that a resumed search keeps it."""
    has_servers = cluster_in({"cluster": NEW_IN_DOCKER, **given}).new_servers
    return {"version": SERVERS["version"].default, **given} if has_servers else dict(given)


def continued[T: Tally](
    folder: Path, type_: type[T], fixed: Mapping[str, Option], typed: Mapping[str, Any], workload: str | None = None
) -> T:
    """Read a tally for ``--resume``, with the options in ``fixed`` as the search had them.

    The folder is not trusted, so its tally can neither start a program nor aim the search at a running cluster.

    Raises:
        UsageError: the tally is missing or damaged, or the command line contradicts it.
    """
    tally = read_tally(folder, type_)
    if not has_receipt(_as_stored(folder, tally)):
        with naming([workload or ""]):
            require_named(tally.code_named(), typed, f"the search in {folder}", "name {} before --resume")
    changed = {name: typed[name] for name in _MAY_CHANGE if name in typed}
    tally.given = read_options(tally.given | changed, fixed, f"{folder / TALLY}: ")
    for name, placeholder in RUNNING_CODE.items():
        if name in tally.given and name not in typed:
            raise UsageError(f"the search in {folder} had --{name}, which runs code: give --{name} {placeholder} again")
    if "cluster" in tally.given and not cluster_in(tally.given).new_servers and "cluster" not in typed:
        raise UsageError(
            f"the search in {folder} had a running cluster, which a folder cannot name: give --cluster again"
        )
    if REMOVED in str(tally.given.get("workload-opt")) and "workload-opt" not in typed:
        raise UsageError(f"the search in {folder} was saved without a credential: give each --workload-opt again")
    before, now = public_options({**tally.given, "seed": tally.seed}), public_options(typed)
    differing = [f"--{name}" for name in (*fixed, "seed") if name in now and now[name] != before.get(name)]
    if workload not in (None, tally.workload):
        differing.append(f"the workload {workload}")
    if differing:
        raise UsageError(f"{differing[0]} differs from the search in {folder}: omit it, or begin a new search")
    tally.given |= {name: typed[name] for name in tally.given if name in typed}  # with their credentials
    return tally


@contextmanager
def reserved(folder: Path) -> Iterator[None]:
    """Reserve the folder of a search, so that no second command overwrites its tally.

    Raises:
        UsageError: there is no such folder.
        EnvironmentFailure: another command has reserved the folder.
    """
    with UsageError.wrapping(OSError, f"{folder} is not the folder of a search"):
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        raise EnvironmentFailure(f"the search in {folder} is still running: wait for its end") from None
    except OSError:
        pass  # some network file systems cannot lock a folder
    try:
        yield
    finally:
        os.close(descriptor)
