"""What a capability says of itself, and the base of its options."""

from dataclasses import dataclass
from typing import Literal, NamedTuple, Self, cast

type Part = Literal[
    "features", "proofs", "sections", "stories", "story_additions", "bands", "commands", "rounds", "shrinkers"
]


@dataclass(frozen=True, kw_only=True)
class OptionGroup:
    """The options of one capability, as fields. ``RunOptions`` derives from all groups, so a spec stays flat.

    The properties are the core's questions to all groups. A group that has an answer adds it to that of ``super()``.
    """

    @classmethod
    def read(cls, options: OptionGroup) -> Self:
        """Return the options or the spec of a run as this group, which is the only typed way to its fields."""
        return cast("Self", options)

    @property
    def implied_options(self) -> frozenset[str]:
        """The options whose values the harness has chosen. The command that repeats the run omits them."""
        return frozenset()

    @property
    def later_releases(self) -> tuple[str, ...]:
        """The image tags that the servers get during the run."""
        return ()

    @property
    def has_own_steps(self) -> bool:
        """Whether a capability injects faults that neither ``nemesis`` nor ``faults`` shows."""
        return False

    @property
    def has_ordered_faults(self) -> bool:
        """Whether the user orders the faults during the run. The run's ``scenario.toml`` then has them."""
        return False

    def without_orders(self) -> Self:
        """Return the options of the same run, but one that takes no orders."""
        return self


class Declaration(NamedTuple):
    """The parts of a capability. From ``features`` on, each is a path below ``quorumquake``, as ``MODULE:NAME``.

    Attributes:
        options: the options that it adds to a run.
        searched: those of them that ``explore`` takes too, and keeps in all its runs.
        reserved: those of them that only its own command takes.
        measures: the seconds in its verdicts that a gate can limit: each name, and why a run may lack that figure.
        features: subclasses of ``Feature``, which act in a run. A ``RecordedCheck`` has the record and the checkers.
        proofs: mappings from the id of a shipped finding to its ``Proof``; see ``checkers.shipped``.
        sections: functions from the results, the run folder and the ``Overview`` of any run to sections of its
            document. Their level says whether the screen shows them, or only the page.
        stories: functions that tell the whole story of its own anomalies; see ``reports.run.story``.
        story_additions: functions that add to the story of any anomaly.
        bands: functions from a run folder to rows of its timeline by name, as lists of begin, end and text.
        commands: commands of click.
        rounds: subclasses of ``Sort``, the sorts of rounds of ``explore``.
        shrinkers: functions that shrink its own anomalies of a real run; see ``harness.shrink.real.command.Order``.
    """

    options: type[OptionGroup] | None = None
    searched: tuple[str, ...] = ()
    reserved: tuple[str, ...] = ()
    measures: frozendict[str, str] = frozendict()
    features: tuple[str, ...] = ()
    proofs: tuple[str, ...] = ()
    sections: tuple[str, ...] = ()
    stories: tuple[str, ...] = ()
    story_additions: tuple[str, ...] = ()
    bands: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()
    rounds: tuple[str, ...] = ()
    shrinkers: tuple[str, ...] = ()
