"""The nemeses that the harness has chosen for a run, and how a ``RunSpec`` stores that choice."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from quorumquake.harness.config.options import RunSpec

MINUS: Final = "-"  # before a name in ``--nemesis``, it takes that nemesis away


class FaultChoice(NamedTuple):
    """The nemeses of a run, and why the run has or lacks each one.

    Attributes:
        injected: the nemeses that the run injects.
        asked: the names in ``--nemesis``, which may include ``all`` and ``-NAME``. They decide which faults must be
            verified. ``deep`` is stored as ``all`` with ``added``. None in simulated runs, and in runs of version 0.2.0
            and older.
        expendable: the nemeses that a short run on real servers may leave out, because the user did not name them.
        left_out: the expendable nemeses for which the run has no time. They are not in ``injected``.
        added: the nemeses that ``deep`` adds to ``all``. ``injected`` lacks those that the cluster does not support,
            and those that the user has taken away.
        has_opening: whether the faults of ``nemesis.schedule.OPENING`` come first.
    """

    injected: tuple[str, ...]
    asked: tuple[str, ...] | None
    expendable: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()
    added: tuple[str, ...] = ()
    has_opening: bool = False

    @staticmethod
    def of(spec: RunSpec) -> FaultChoice:
        """Read the choice from the fields of a spec."""
        return FaultChoice(spec.nemesis, spec.named, spec.unnamed, spec.left_out, spec.added, spec.has_opening)

    @property
    def removed(self) -> tuple[str, ...]:
        """The nemeses that the user has taken away."""
        return tuple(name.removeprefix(MINUS) for name in self.asked or () if name.startswith(MINUS))

    @property
    def wanted_additions(self) -> tuple[str, ...]:
        """The added nemeses that the user has not taken away."""
        return tuple(name for name in self.added if name not in self.removed)

    def spec_fields(self) -> dict[str, Any]:
        """Return the fields of a ``RunSpec`` that store this choice."""
        return {
            "nemesis": self.injected,
            "named": self.asked,
            "unnamed": self.expendable,
            "left_out": self.left_out,
            "added": self.added,
            "has_opening": self.has_opening,
        }
