"""Loads the importers by name. They read the histories of other tools, and a run reaches them only from here."""

import importlib
from collections.abc import Sequence
from typing import Any, Final, Protocol, cast

from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.source import Source

IMPORTERS: Final = "quorumquake.harness.history.importers.loading"


class Importers(Protocol):
    """The functions of the module ``IMPORTERS``. ``Any`` stands for the types of modules that import this one."""

    def load(self, source: Source, encoder: RowEncoder) -> Any:
        """Return the ``History`` in a file of any known format. Raise a UsageError if the file has none."""
        ...

    def faults_in(self, ops: Sequence[Op], end: int) -> list[Any]:
        """Return each ``InjectedFault`` of a nemesis that records no ids. The history ends at ``end``, in ns."""
        ...

    def unclear_from(self, ops: Sequence[Op]) -> int | None:
        """Return the time of a nemesis's first operation with an unclear meaning; None if there is none.

        From then on, faults may be in force that ``faults_in`` does not return.
        """
        ...

    def ends_fault(self, name: str, names: Sequence[str]) -> bool:
        """Return whether an operation of a nemesis ends a fault. ``names`` has all its names, as they first appear."""
        ...

    def says_absent(self, error: Any) -> bool:
        """Return whether the error of some client library may say that a key does not exist."""
        ...


def importers() -> Importers:
    """Import and return the importers."""
    return cast("Importers", importlib.import_module(IMPORTERS))
