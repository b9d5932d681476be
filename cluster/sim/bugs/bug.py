"""What a planted bug is, and how it gets into the simulated cluster.

The simulator itself is correct. A bug replaces some of its functions by wrong versions, for as long as a cluster with
this bug runs:

    SKIP_WRITE_CONFLICT = Bug("skip-write-conflict", "Prewrite does not …", "tidb#10075", expects=("lost-update",))

    @SKIP_WRITE_CONFLICT.replaces(percolator, "_newer_write")
    def _find_no_newer_write(right, mvcc, command, key):
        return None
"""

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any

from msgspec import Struct


class Replacement(Struct, frozen=True):
    """A wrong version of ``owner.name``, or of ``owner[name]`` if the owner is a dict."""

    owner: Any
    name: Any
    wrong: Callable[..., Any]


class Bug(Struct, frozen=True):
    """A planted bug.

    Attributes:
        name: the value of ``--bug``.
        summary: what is wrong, in one sentence.
        seen_in: a real bug of this kind, if one is known.
        expects: the workload must report at least one of these anomalies. Written before the bug was first run.
        needs: nemeses without which the bug has no effect.
        workload: the workload that detects the bug.
        options: options of the run without which the bug has no effect, as for ``harness.run.plan.make_spec``.
        replacements: the functions that the bug gets wrong.
    """

    name: str
    summary: str
    seen_in: str
    expects: tuple[str, ...]
    needs: tuple[str, ...] = ()
    workload: str = "bank"
    options: Mapping[str, Any] = frozendict()
    replacements: list[Replacement] = []

    def replaces[Function: Callable[..., Any]](self, owner: Any, name: Any) -> Callable[[Function], Function]:
        """Decorate the wrong version of a function, method or property. Its first argument is the right version.

        Args:
            owner: the module that calls the function, the class of the method, or a dict of functions.
            name: its name there, or its key in the dict.
        """
        vars_of(owner)[name]  # raises KeyError if it has been renamed

        def register(wrong: Function) -> Function:
            self.replacements.append(Replacement(owner, name, wrong))
            return wrong

        return register


def vars_of(owner: Any) -> Mapping[Any, Any]:
    """The functions of a module or a class by name, or the dict itself."""
    return owner if isinstance(owner, dict) else vars(owner)


@contextmanager
def planted(bugs: Iterable[Bug]) -> Iterator[None]:
    """Replace functions of the simulator by the faulty versions in ``bugs`` until the block ends.

    This affects all simulated clusters of this process.
    """
    with ExitStack() as undo:
        for bug in bugs:
            for replacement in bug.replacements:
                right = vars_of(replacement.owner)[replacement.name]
                undo.callback(_put, replacement.owner, replacement.name, right)
                _put(replacement.owner, replacement.name, _wrong_version(right, replacement.wrong))
        yield


def _wrong_version(right: Any, wrong: Callable[..., Any]) -> Any:
    if isinstance(right, property):
        return property(functools.partial(wrong, right.fget))

    @functools.wraps(wrong)
    def version(*args: Any, **kwargs: Any) -> Any:
        return wrong(right, *args, **kwargs)

    return version


def _put(owner: Any, name: Any, function: Any) -> None:
    if isinstance(owner, dict):
        owner[name] = function
    else:
        setattr(owner, name, function)
