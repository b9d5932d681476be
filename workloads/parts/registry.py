"""Finds workloads by name.

A name is one of these:

- that of a module in ``workloads/``: ``rw-register`` is in ``rw_register.py``;
- that of an entry point of an installed package, in the group ``quorumquake.workloads``;
- ``my_package.my_module:MyWorkload``, found in the current folder or in an installed package.
"""

import functools
import importlib
import pkgutil
import re
import sys
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from importlib.machinery import PathFinder
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorumquake import workloads
from quorumquake.checkers.kinds import Kind
from quorumquake.harness.config.given_options import resolve_workload_options
from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.interfaces import Workload, WorkloadOption
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.user_errors import explain, method_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.table.keys import TABLE_PREFIX
from quorumquake.harness.stored.own_code import UnnamedWorkload
from quorumquake.harness.stored.workload_options import ADDED_LATER
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.class_checks import check_checkers, check_class

GROUP: Final = "quorumquake.workloads"
APPLICATION: Final = "application:"  # begins the value of --bug if it is a mistake of the application
_PREFIX: Final = re.compile(rb"qq/[^/]+/[^/]+/|" + re.escape(TABLE_PREFIX))  # all epochs share it


class Traits(NamedTuple):
    """The optional attributes of a workload, with the values that count without them. ``TxnWorkload`` explains them."""

    kind: Kind | None = None
    has_transactions: bool = False
    needs: tuple[str, ...] = ()
    own_modes: tuple[str, ...] = ()
    driver_needs: tuple[str, ...] = ()
    driver_wishes: tuple[str, ...] = ()
    usual_locks: str = ""
    reach_ms: int = 0
    MISTAKES: Mapping[str, str] = frozendict()
    options: Mapping[str, Any] = frozendict()
    may_be_collected: Callable[[History, Op], bool] = lambda _history, _op: False
    independent: Callable[[str, Any], Any] = lambda _f, value: value
    stored_key: Callable[[Any, int], bytes | None] = lambda _key, _epoch: None
    keys_used_by: Callable[[Op], tuple[list[Any], list[Any]]] = lambda _op: ([], [])
    keys_to_write: Callable[[Op], list[Any]] = lambda _op: []
    has_plain_values: bool = True


def traits_of(workload: Workload | type[Workload]) -> Traits:
    """Return the optional attributes of a workload or its class, which need not derive from ``TxnWorkload``."""
    return Traits(**{name: getattr(workload, name) for name in Traits._fields if hasattr(workload, name)})


def prefix_of(workload: Workload) -> bytes:
    """Return the prefix of a workload's keys, which ends with a slash; empty if they have none."""
    keys = (*workload.keys(), *workload.split_keys())
    return next((found[0] for key in keys if (found := _PREFIX.match(key))), b"")


def workload_class(name: str) -> type[Workload]:
    """Find a workload.

    Raises:
        UsageError: there is none of that name, its module cannot be imported, or only a stored file names it.
    """
    if isinstance(name, UnnamedWorkload):
        raise UsageError(name.refusal())
    if ":" in name:
        return _by_path(name)
    if name.endswith(".py"):
        raise _choose(name.removesuffix(".py").strip("./").replace("/", "."), name)
    try:
        return WORKLOADS[name]
    except KeyError:
        raise unknown_name("workload", name, WORKLOADS) from None


def make_workload(name: str, options: Mapping[str, Any], run_id: str) -> Workload:
    """Make the workload of a run with the options that ``spec.json`` has.

    Raises:
        UsageError: an option is missing or wrong.
    """
    found = workload_class(name)
    required = [option.name for option in found.OPTIONS if option.name not in ADDED_LATER]
    if missing := [name for name in required if name not in options]:
        raise UsageError(f"the spec of the run has no value for the workload option {missing[0]}")
    return _create(found, resolve_workload_options(found.OPTIONS, options), run_id)


def workload_options(name: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """All options of a workload, checked, defaults filled in."""
    found = workload_class(name)
    options = resolve_workload_options(found.OPTIONS, given)
    check_checkers(_create(found, options, "check"))  # it may refuse a combination of options
    return options


def harmless_options(name: str, values: Mapping[str, Any]) -> list[str]:
    """Return the options of a workload that hold no credential, because their values come from its source."""
    return [
        option.name for option in declared_options(name) if option.choices or values.get(option.name) == option.default
    ]


def declared_options(name: str) -> Sequence[WorkloadOption]:
    """Return the options that a workload declares; none if only a stored file names it."""
    return () if isinstance(name, UnnamedWorkload) else workload_class(name).OPTIONS


def options_in_file(name: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options in a file without those that only other workloads have: one file may serve several."""
    own = {option.name for option in workload_class(name).OPTIONS}
    foreign = [option for option in given if option.replace("-", "_") not in own]
    others = {option.name for workload in WORKLOADS.values() for option in workload.OPTIONS} if foreign else set()
    return {
        option: value
        for option, value in given.items()
        if option not in foreign or option.replace("-", "_") not in others
    }


def _create(found: type[Workload], options: Mapping[str, Any], run_id: str) -> Workload:
    try:
        workload = found(options, run_id)
    except Exception as error:  # noqa: BLE001 (the code of a user may raise anything)
        raise explain(error, found) from None
    if isinstance(workload, TxnWorkload) and not hasattr(workload, "unique"):
        raise UsageError(f"{method_of(found, '__init__')} must call super().__init__(options, run_id)")
    return workload


def mistakes(only: str = "") -> dict[str, str]:
    """Return the description of each application mistake that can be planted, by its name for ``--bug``.

    Args:
        only: the name of a workload; empty: all.
    """
    return {
        f"{APPLICATION}{mistake}": f"{text} ({name})"
        for name, workload in ({only: WORKLOADS[only]} if only else WORKLOADS).items()
        for mistake, text in traits_of(workload).MISTAKES.items()
    }


def mistake_option(workload: str, bug: str) -> dict[str, str]:
    """Return the workload option that plants ``application:NAME``.

    Raises:
        UsageError: the workload has no such mistake.
    """
    name = bug.removeprefix(APPLICATION)
    known = traits_of(workload_class(workload)).MISTAKES
    if not known:
        raise UsageError(f"the workload {workload} has no application mistakes; see `quorumquake list bugs`")
    if name not in known:
        raise unknown_name(f"application mistake of the workload {workload}", name, known)
    return {"mistake": name}


def summary(workload: type[Workload]) -> str:
    """Return the first line of a workload's docstring, without the full stop."""
    return (workload.__doc__ or "").strip().partition("\n")[0].rstrip(".")


class _Workloads(Mapping[str, type[Workload]]):
    """The workloads that have a name of their own. A look-up imports only the module that it needs."""

    def __getitem__(self, name: str) -> type[Workload]:
        found = _built_in(name) or _installed(name)
        if found is None:
            raise KeyError(name)
        return found

    def __iter__(self) -> Iterator[str]:
        return iter(dict.fromkeys([*_module_names(), *sorted(entry_points(group=GROUP).names)]))

    def __len__(self) -> int:
        return len(list(iter(self)))


WORKLOADS: Final[Mapping[str, type[Workload]]] = _Workloads()


@functools.cache
def _module_names() -> tuple[str, ...]:
    modules = pkgutil.iter_modules(workloads.__path__)
    return tuple(module.name.replace("_", "-") for module in modules if not module.ispkg)


def _built_in(name: str) -> type[Workload] | None:
    """Import and return the built-in workload with this name; None if there is none."""
    if name not in _module_names():
        return None
    module = importlib.import_module(f"{workloads.__name__}.{name.replace('-', '_')}")
    classes = [value for value in vars(module).values() if hasattr(value, "OPTIONS") and hasattr(value, "claim")]
    return next((workload for workload in classes if getattr(workload, "name", None) == name), None)


def _installed(name: str) -> type[Workload] | None:
    entry = next(iter(entry_points(group=GROUP, name=name)), None)
    if entry is None:
        return None
    return _checked(entry.value, _import(entry.value, entry.load))


def _by_path(path: str) -> type[Workload]:
    module_name, _, class_name = path.partition(":")
    found = PathFinder.find_spec(module_name.partition(".")[0])
    if not (found and found.origin):  # the current folder may be that of another user's run
        _add_to_path(str(Path.cwd()))
    module = _import(path, lambda: importlib.import_module(module_name))
    if not hasattr(module, class_name):
        raise _choose(module_name, f"{module_name} ({getattr(module, '__file__', 'built in')})", class_name)
    return _checked(path, getattr(module, class_name))


def _choose(module_name: str, shown: str, class_name: str = "") -> UsageError:
    """Return the error for a missing or wrong class name, which lists the workloads in the user's module.

    ``shown`` is what the message calls the module.
    """
    _add_to_path(str(Path.cwd()))
    module = _import(shown, lambda: importlib.import_module(module_name))
    found = [
        f"{module_name}:{name}"
        for name, member in vars(module).items()
        if isinstance(member, type) and issubclass(member, TxnWorkload) and member.__module__ == module_name
    ]
    if not found:
        missing = f"class {class_name!r}" if class_name else "workload"
        return UsageError(f"{shown} has no {missing}: derive one from quorumquake.TxnWorkload")
    missing = f"{shown} has no class {class_name!r}" if class_name else f"name the class of the workload in {shown}"
    return UsageError(f"{missing}: use {' or '.join(found)}")


def is_built_in(workload: Workload) -> bool:
    """Return whether a workload is a part of quorumquake, and not a user's own."""
    return type(workload).__module__.startswith(f"{workloads.__name__}.")


def judges_only_timestamps(workload: Workload) -> bool:
    """Return whether a workload has only the default timestamp checks: no history format and no checkers of its own."""
    return (
        isinstance(workload, TxnWorkload) and workload.kind is None and type(workload).checkers is TxnWorkload.checkers
    )


def _import(path: str, load: Callable[[], Any]) -> Any:
    try:
        return load()
    except (Exception, SystemExit) as error:  # noqa: BLE001 (the user's module may raise anything)
        last = traceback.extract_tb(error.__traceback__)[-1]
        where = "" if "importlib" in last.filename else f" ({last.filename}, line {last.lineno})"
        raise UsageError(f"cannot import the workload {path}: {type(error).__name__}: {error}{where}") from None


def _checked(path: str, found: Any) -> type[Workload]:
    if isinstance(found, type) and issubclass(found, TxnWorkload):
        check_class(found, TxnWorkload)
        return found
    needed = ("name", "claim", "OPTIONS", "MINIMUMS", "client", "generator", "checkers")
    if not isinstance(found, type) or not all(hasattr(found, attribute) for attribute in needed):
        raise UsageError(f"{path} is not a workload: derive it from quorumquake.TxnWorkload")
    return found


# The user's own run names the folder of its module, so that commands find it from everywhere.


def source_folder(name: str) -> str:
    """Return the folder from which ``my_package.my_module:MyWorkload`` was imported; empty for other names."""
    if ":" not in name:
        return ""
    package = sys.modules[name.partition(":")[0].partition(".")[0]]
    return str(Path(next(iter(getattr(package, "__path__", [package.__file__])))).parent)


def use_source_folder(name: str, folder: str) -> bool:
    """Add the ``source_folder`` of the user's own run to Python's import path; return whether it has the module."""
    has_module = bool(folder and PathFinder.find_spec(name.partition(":")[0].partition(".")[0], [folder]))
    if has_module:
        _add_to_path(folder)
    return has_module


def _add_to_path(folder: str) -> None:
    if folder not in sys.path:
        sys.path.append(folder)  # at the end, so that it cannot hide a library
