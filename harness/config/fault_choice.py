"""The nemeses that the harness has chosen for a run."""

from typing import Final, NamedTuple

from quorumquake.harness.config.options import RunSpec

MINUS: Final = "-"  # before a name in ``--nemesis``, it takes that nemesis away


class FaultChoice(NamedTuple):
    """The nemeses of a run, and why the run has or lacks each one. A ``RunSpec`` has fields of the same names.

    Attributes:
        nemesis: the nemeses that the run injects.
        named: the names in ``--nemesis``, which may include ``all`` and ``-NAME``. They decide which faults must be
            verified. ``deep`` is stored as ``all`` with ``added``. None in simulated runs, and in runs of version 0.2.0
            and older.
        unnamed: the nemeses that a short run on real servers may leave out, because the user did not name them.
        left_out: those of ``unnamed`` for which the run has no time. They are not in ``nemesis``.
        added: the nemeses that ``deep`` adds to ``all``. ``nemesis`` lacks those that the cluster does not support,
            and those that the user has taken away.
        has_opening: whether the faults of ``nemesis.schedule.OPENING`` come first.
    """

    nemesis: tuple[str, ...]
    named: tuple[str, ...] | None
    unnamed: tuple[str, ...] = ()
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
        return tuple(name.removeprefix(MINUS) for name in self.named or () if name.startswith(MINUS))

    @property
    def wanted_additions(self) -> tuple[str, ...]:
        """The added nemeses that the user has not taken away."""
        return tuple(name for name in self.added if name not in self.removed)
