"""Says in one sentence where a user's workload raised an exception.

Such an exception is no outcome of the database, and no internal error.
"""

import inspect
import sys
import traceback
from collections.abc import Awaitable
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.core.errors import QuorumquakeError, UsageError
from quorumquake.harness.core.op import WORKLOAD_ERROR

_PACKAGE: Final = __name__.partition(".")[0]
# What Python raises for a mistake in the code of a workload, or for data that it does not expect.
MISTAKES: Final = (ArithmeticError, AssertionError, AttributeError, LookupError, NameError, TypeError, ValueError)


class OperationError(Exception):
    """A mistake in the code of an operation; the text says where."""

    word = WORKLOAD_ERROR


async def carry_out(workload: Any, f: str, txn: Any, value: Any) -> Any:
    """Await the workload's method ``f`` with ``txn`` and ``value``, and return its result.

    Raises:
        OperationError: it is no coroutine, or it has called a method of ``txn`` without ``await``.
    """
    work = getattr(workload, f)(txn, value)
    if not isinstance(work, Awaitable):
        _take_forgotten_calls(txn)
        raise OperationError(f"{method_of(workload, f)} must begin with `async def {f}(self, txn, value)`")
    result = await work
    if forgotten := _take_forgotten_calls(txn):
        raise OperationError(f"{method_of(workload, f)} calls txn.{forgotten[0]} without `await`, which does nothing")
    return result


def _take_forgotten_calls(txn: Any) -> list[str]:
    """Return the names of the methods that were called without ``await``, and discard these calls."""
    unfinished = [call for call in txn.calls if call.cr_frame]  # nearly always none, and quicker than its state
    forgotten = [call for call in unfinished if inspect.getcoroutinestate(call) == inspect.CORO_CREATED]
    for call in forgotten:
        call.close()  # else Python warns of each
    return [call.__name__ for call in forgotten]


def in_operation(error: Exception, workload: Any) -> Exception:
    """Turn a programming mistake in a user's workload into an ``OperationError``; return other errors unchanged."""
    if type(error).__module__ != "builtins" or not isinstance(error, MISTAKES):  # the code may raise it on purpose
        return error
    modules = [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_tb(error.__traceback__)]
    if any(name.startswith(f"{_PACKAGE}.cluster.") for name in modules):
        return error
    sentence = _describe(error, type(workload))
    return OperationError(sentence) if sentence else error


def explain(error: Exception, workload: Any) -> Exception:
    """Return a UsageError that says where the code of a user raised ``error``; the same error if ours did.

    Args:
        error: an exception.
        workload: the workload of the run, or its class.
    """
    if isinstance(error, QuorumquakeError):
        return error
    sentence = _describe(error, workload if isinstance(workload, type) else type(workload))
    return UsageError(sentence) if sentence else error


def _describe(error: Exception, workload: type) -> str:
    """Describe an exception with its innermost file and line in the user's code; empty if it passed no such code."""
    own = [sys.modules.get(each.__module__) for each in workload.__mro__ if not is_ours(each.__module__)]
    folders = {Path(file).parent for module in own if (file := getattr(module, "__file__", None))}
    for frame, line in reversed(list(traceback.walk_tb(error.__traceback__))):
        code = frame.f_code
        if not is_ours(frame.f_globals.get("__name__", "")) and Path(code.co_filename).parent in folders:
            text = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
            return f"{_shown(code.co_filename)}, line {line}, in {code.co_name}: {text}{_known_methods(error)}"
    return ""


def is_ours(module: str) -> bool:
    """Return whether a module belongs to quorumquake or to Python itself."""
    return module.startswith(f"{_PACKAGE}.") or module in ("builtins", "typing")


def _known_methods(error: Exception) -> str:
    """Return the hint ``; it has get, put, ...`` for an AttributeError on one of our objects; else an empty text."""
    if not isinstance(error, AttributeError) or not type(error.obj).__module__.startswith(f"{_PACKAGE}."):
        return ""
    members = [name for name, _ in inspect.getmembers(type(error.obj), callable) if not name.startswith("_")]
    return f"; it has {', '.join(members)}"


def method_of(workload: Any, name: str) -> str:
    """Name a method of a workload with its place, such as ``Shop.sell (shop.py, line 12)``."""
    class_ = workload if isinstance(workload, type) else type(workload)
    code = getattr(inspect.unwrap(getattr(class_, name)), "__code__", None)
    place = f" ({_shown(code.co_filename)}, line {code.co_firstlineno})" if code else ""
    return f"{class_.__name__}.{name}{place}"


def _shown(file: str) -> str:
    """Return the path of a file, from the current folder if it is in there."""
    path = Path(file)
    here = Path.cwd()
    return str(path.relative_to(here)) if path.is_relative_to(here) else file
