"""Follow-ups: variants of a round that broke a rule, in which a client is more likely to see the harm."""

from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.checkers.rules.catalogue import OF_TRANSACTIONS
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.explore.rounds.choices import OpenChoices, beyond_driver, open_options
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.harm import harm_in, new_rules
from quorumquake.harness.explore.rounds.sort import Turn
from quorumquake.harness.explore.rounds.tally import Recipe

_ATTEMPTS: Final = 3  # for each rule and cause


class Exposure(NamedTuple):
    """What a follow-up changes: the read mode, the workload, and one more nemesis. An empty field changes nothing."""

    read_from: str
    workload: str = ""
    nemesis: str = ""


# Clients see a difference between replicas when each replica serves reads, or when the leader changes.
_OF_REPLICAS: Final = (
    Exposure("follower"),
    Exposure("leader", "register", "partition"),
    Exposure("follower", "append", "kill"),
)
# A torn transaction shows in reads of several keys, above all if other clients must resolve its locks.
_OF_ATOMICITY: Final = (
    Exposure("leader", "bank"),
    Exposure("leader", "bank", "requests"),
    Exposure("leader", "append", "client-kill"),
)
_OF_READ_INDEX: Final = (
    Exposure("follower"),
    Exposure("follower", "register"),
    Exposure("follower", "register", "delay"),
)
_EXPOSURES: Final = frozendict.fromkeys(OF_TRANSACTIONS, _OF_ATOMICITY) | {
    "read-index": _OF_READ_INDEX,
    "read-index-term": _OF_READ_INDEX,
    "safe-ts": (Exposure("safe-ts"), Exposure("safe-ts", "register"), Exposure("safe-ts", "bank", "requests")),
}


class FollowUp(DeepRun):
    """A variant of the first round that broke a new rule. The recipe keeps its sort, which then runs the variant."""

    name = "follow-up"
    rank = 1
    title = "variants of a broken rule"
    is_urgent = True

    def can_draw(self, turn: Turn) -> bool:
        """Take the round if a broken rule has shown no harm yet."""
        # One bug can break many rules, and must not take more than half of the search.
        has_room = turn.drawn < _ATTEMPTS or 2 * turn.drawn < turn.tally.drawn
        return has_room and bool(_rules_to_follow(turn))

    def draw(self, turn: Turn) -> Recipe:
        """Draw the next variant for the first broken rule that has shown no harm, and note the attempt in the tally."""
        label, parent = _rules_to_follow(turn)[0]
        attempts = turn.tally.follow_ups.setdefault(label, [])
        exposure = _EXPOSURES.get(label.partition(" ")[0], _OF_REPLICAS)[len(attempts)]
        attempts.append(turn.tally.drawn + 1)
        purpose = f"this variant looks for the harm of the broken rule {label}"
        return replace(_exposed(parent, exposure, turn), purpose=purpose)


def _rules_to_follow(turn: Turn) -> list[tuple[str, Recipe]]:
    """Return the label and first recipe of each new broken rule that has shown no harm and has attempts left."""
    return [
        (label, rounds[0].recipe)
        for label, rounds in new_rules(turn.tally).items()
        if len(turn.tally.follow_ups.get(label, ())) < _ATTEMPTS and not any(map(harm_in, rounds))
    ]


def _exposed(parent: Recipe, exposure: Exposure, turn: Turn) -> Recipe:
    """Change a recipe as far as the user's options allow. The seed stays, and so do the settings of the stores."""
    tally = turn.tally
    if parent.theme:  # a theme needs its own workload, and another fault would disturb it
        exposure = Exposure(exposure.read_from)
    lacking = beyond_driver(turn.given)
    workload, workload_options = parent.workload, parent.workload_options
    if not tally.workload and exposure.workload not in ("", workload, *lacking):
        workload = exposure.workload
        stream = Streams(tally.seed)("follow-up", tally.drawn + 1)
        _, workload_options = OpenChoices(workload, turn.given, lacking).draw(stream, None)
    options = dict(parent.options)
    choices = open_options(workload, turn.given, lacking)
    if workload != parent.workload and "tick-ms" in options.keys() & choices.keys():
        options["tick-ms"] = min(options["tick-ms"], max(choices["tick-ms"]))
    if exposure.read_from in choices.get("read-from", ()):
        options["read-from"] = exposure.read_from
        options.pop("staleness", None)
    nemeses = tuple(name for name in tally.nemeses if name in (*parent.nemeses, exposure.nemesis))
    return replace(parent, workload=workload, nemeses=nemeses, options=options, workload_options=workload_options)
