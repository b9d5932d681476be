"""Checks the class of a workload that a user wrote: its attributes, its methods, and what they return."""

import inspect
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from types import FunctionType
from typing import Any, Final

from quorumquake.checkers.kinds import KINDS, Kind
from quorumquake.checkers.models import ALL_MODELS, is_model
from quorumquake.harness.core.errors import UsageError, similar_name
from quorumquake.harness.core.interfaces import WorkloadOption
from quorumquake.harness.core.user_errors import explain, method_of

# The class.


def check_class(found: Any, base: type) -> None:
    """Check the attributes and the methods of a workload that derives from ``base``.

    Raises:
        UsageError: one of them is wrong.
    """
    for name, (expected, is_right) in _ATTRIBUTES.items():
        if not hasattr(found, name):
            raise UsageError(f"{found.__name__}.{name} is missing: it must be {expected}")
        value = getattr(found, name)
        if not is_right(value):
            raise UsageError(f"{found.__name__}.{name} must be {expected}, not {value!r:.80}{_similar(value, name)}")
    kind = found.kind
    if kind and kind.default and found.claim not in kind.models and found.checkers is base.checkers:
        known = ", ".join(kind.models)
        raise UsageError(
            f"{found.__name__}.claim must be a model that the kind {kind.name} decides, not {found.claim!r}: {known}"
        )
    for option in found.OPTIONS:
        _check_option(found, option)
    for name, method in vars(base).items():
        if isinstance(method, FunctionType) and (name == "__init__" or not name.startswith("_")):
            _check_method(found, name, method)


def _is_name(value: Any) -> bool:
    """Return whether a value can be the name of a folder below that of the runs."""
    return isinstance(value, str) and value.isprintable() and value.strip(" .") != "" and value[0] != "/"


def _is_claim(value: Any) -> bool:
    """Return whether a value is a consistency model's name, or a custom name that does not look like a typo of one."""
    if not isinstance(value, str) or not value:
        return False
    return is_model(value) or not similar_name(value, ALL_MODELS, 0.8)


def _is_list_of(kind: type, value: Any) -> bool:
    return isinstance(value, list | tuple) and all(isinstance(item, kind) for item in value)


def _is_table_of(kind: type, value: Any) -> bool:
    return isinstance(value, Mapping) and all(
        isinstance(name, str) and isinstance(item, kind) for name, item in value.items()
    )


_ATTRIBUTES: Final[Mapping[str, tuple[str, Callable[[Any], bool]]]] = frozendict({
    "name": ("a name such as 'ticket-sales'", _is_name),
    "claim": ("a consistency model such as 'strict-serializable' or 'linearizable'", _is_claim),
    "kind": (
        f"the name of a kind of history ({', '.join(KINDS)}) or None",
        lambda value: value is None or isinstance(value, Kind),
    ),
    "OPTIONS": ("a tuple of quorumquake.WorkloadOption, such as (option,)", partial(_is_list_of, WorkloadOption)),
    "MINIMUMS": (
        "a dict such as {'main': 50, 'final': 1}",
        lambda value: _is_table_of(int, value) and {"main"} <= set(value) <= {"main", "final"},
    ),
    "MISTAKES": ("a dict with a sentence for the name of each mistake", partial(_is_table_of, str)),
    "has_transactions": ("True or False", lambda value: isinstance(value, bool)),
    "needs": ("a tuple of capabilities, such as ('kill',)", partial(_is_list_of, str)),
})


def _similar(value: Any, name: str) -> str:
    known: Iterable[str] = {"claim": ALL_MODELS, "kind": KINDS}.get(name, ())
    return _did_you_mean(value, known) if isinstance(value, str) else ""


def _did_you_mean(name: str, known: Iterable[str]) -> str:
    near = similar_name(name, known)
    return f"; did you mean {near!r}?" if near else ""


def _check_option(found: type, option: WorkloadOption) -> None:
    where = f"an option in {found.__name__}.OPTIONS"
    if not isinstance(option.name, str) or not option.name.isidentifier():
        raise UsageError(f"the name of {where} must consist of letters, digits and _, not {option.name!r}")
    if isinstance(option.default, bool) or not isinstance(option.default, int | str):
        raise UsageError(f"the default of {option.name}, {where}, must be a whole number or a text")
    if option.choices and option.default not in option.choices:
        raise UsageError(f"the default of {option.name}, {where}, must be one of its choices")


def _check_method(found: type, name: str, replaced: FunctionType) -> None:
    """Check a method that replaces one of the base: the harness calls it with the same arguments."""
    method = inspect.getattr_static(found, name)
    if method is replaced:
        return
    if not callable(method) and not isinstance(method, staticmethod | classmethod):
        raise UsageError(f"{found.__name__}.{name} must be a method, not {method!r}")
    if not isinstance(method, FunctionType):
        return
    waits = inspect.iscoroutinefunction(method) and not inspect.iscoroutinefunction(replaced)
    parameters = inspect.signature(replaced).parameters
    if waits or not _takes(method, len(parameters)):
        keyword = "async def" if inspect.iscoroutinefunction(replaced) else "def"
        hint = "" if name == "__init__" else ": it replaces a method of quorumquake.TxnWorkload"
        raise UsageError(f"{method_of(found, name)} must begin with `{keyword} {name}({', '.join(parameters)})`{hint}")


def _takes(method: Callable[..., Any], arguments: int) -> bool:
    try:
        inspect.signature(method).bind(*[None] * arguments)
    except TypeError:
        return False
    except ValueError:  # a method without a signature, written in C
        return True
    return True


# What methods return.

_CARRY_OUT: Final = ("client", "client_of", "perform", "transact")  # an override may interpret operations itself


def check_operation(workload: Any, source: str, drawn: Any) -> tuple[str, Any]:
    """Validate what the workload's method ``source`` has drawn, and return its name and value.

    Raises:
        UsageError: it is no operation, or the workload has no method that carries it out.
    """
    kind = type(workload)
    if not isinstance(drawn, tuple | list) or len(drawn) != 2 or not isinstance(drawn[0], str):
        raise UsageError(
            f"{method_of(workload, source)} must return the name of an operation and its value, such as"
            f" ('add', 1), not {drawn!r:.80}"
        )
    f, value = drawn
    if all(getattr(kind, name).__qualname__ == f"TxnWorkload.{name}" for name in _CARRY_OUT):
        method = getattr(workload, f, None)
        if method is None:
            own = [name for name, method in inspect.getmembers(kind, inspect.iscoroutinefunction) if name[0] != "_"]
            if getattr(kind, source).__qualname__.startswith("TxnWorkload."):
                text = f"{kind.__name__} needs a method `async def {f}(self, txn, value)`"
            else:
                text = f"{method_of(workload, source)} returned {f!r}, but {kind.__name__} has no such method"
            raise UsageError(f"{text}{_did_you_mean(f, own)}")
        if not callable(method) or not _takes(method, 2):
            raise UsageError(f"{method_of(workload, f)} must begin with `async def {f}(self, txn, value)`")
    return f, value


def check_returned(workload: Any, method: str, expected: str, kind: type) -> Any:
    """Call a workload's method, and return its result if that has the type ``kind``.

    ``expected`` describes the right result in the error message.

    Raises:
        UsageError: it is not of this kind.
    """
    found = getattr(workload, method)()
    if not isinstance(found, kind):
        raise UsageError(f"{method_of(workload, method)} must return {expected}, not {found!r:.80}")
    return found


def check_checkers(workload: Any) -> None:
    """Check what the method ``checkers`` returns, before a run that it would have to judge.

    Raises:
        UsageError: it raises an exception, or returns something else.
    """
    try:
        found = workload.checkers()
        wrong = [checker for checker in found if not _is_checker(checker)] if isinstance(found, Iterable) else [found]
    except Exception as error:  # noqa: BLE001 (the code of a user may raise anything)
        raise explain(error, workload) from None
    if wrong:
        raise UsageError(
            f"{method_of(workload, 'checkers')} must return a list of checkers, such as"
            f" [quorumquake.Invariant('name', function)], not {wrong[0]!r:.80}"
        )


def _is_checker(value: Any) -> bool:
    return not isinstance(value, type) and isinstance(getattr(value, "name", None), str) and hasattr(value, "check")
