"""Draws the rounds of a search on real servers, and chooses their length.

A round has few faults, and mostly one way to lock, to commit and to read, because one can repair what another broke
("swarm testing"). Half of these rounds are variants of earlier rounds that reached rare states. Between them come
the rounds of ``focus.py``, of ``outages.py``, of ``follow_ups.py``, and of programs.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any, Final

from quorumquake.cluster.tikv.releases import MODES_SINCE, is_older
from quorumquake.harness.campaigns.rounds import focus, outages
from quorumquake.harness.campaigns.rounds.focus import FOCUSES, Choices
from quorumquake.harness.campaigns.rounds.follow_ups import Exposure, next_follow_up
from quorumquake.harness.campaigns.rounds.tally import PROGRAMS, Recipe, Round, RoundsTally
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.command_options import OF_RULES
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import CLIENT, SERVERS
from quorumquake.harness.core.rng import Stream, Streams, by_weight
from quorumquake.harness.history.fault_table import OUTAGE, nemesis_row
from quorumquake.harness.run.asked import read_asked_run
from quorumquake.nemesis.registry import CHURN, NEMESES, RAFT
from quorumquake.workloads.parts.hot_account import HOT_NEEDS, LONG_RUN
from quorumquake.workloads.parts.registry import traits_of, workload_class

# The workloads whose checkers judge every read. The bank sees the most kinds of harm.
WORKLOADS: Final = by_weight({"bank": 4, "register": 2, "scans": 2, "append": 1})
# To draw a further option, add a line to one of these three tables.
OF_CLUSTERS: Final[Choices] = {
    "replicas": (3, 3, 3, 5),  # --deep adds a spare store
    "tick-ms": (200, 200, 200, 200, 400, 1000),  # a short tick gives more elections; a restart fits into a long lease
}
OF_TRANSACTIONS: Final[Choices] = {
    "locks": ("optimistic", "pessimistic", "fair", MIXED),
    "commit": ("two-phase", "async", "async", "one-phase", "one-phase", MIXED),
    "read-from": ("leader", "follower", "stale", "safe-ts", "safe-ts", MIXED),
    "staleness": ("1s", "2s", "5s"),
    "value-size": (MIXED, MIXED, "none"),  # long values fill files and regions; short ones allow more operations
    "change-feed": (False, False, True),  # the subscriber takes CPU time, and resolves locks that readers would meet
}
OF_WORKLOADS: Final[Mapping[str, Choices]] = {
    "bank": {
        "accounts": (20, 40),  # with fewer, one delayed request stops all clients
        "scans": ("forward", "both", "reverse"),
        "lock_runs": (0, LONG_RUN),
    },
}

# Most of TiKV's bugs were in splits, merges and snapshots, and needed a late message as well.
LEADING: Final = by_weight({(RAFT, CHURN): 4, (RAFT,): 1, (CHURN,): 1, (): 2})
_FURTHER_NEMESES: Final = (1, 2, 2, 3)  # how many a round has besides the leading ones

_PROGRAMS_EVERY: Final = 6  # rounds; about that share of TiKV's past bugs needed only the transactional API
# Any other option asks for a workload.
_FIT_PROGRAMS: Final = {*SERVERS, *OF_RULES, "client-anomalies", "known", "only-new", "no-keep-data"}

_OUTAGE_EVERY: Final = 3  # rounds
_FOCUS_EVERY: Final = 3  # rounds
_SHAPE_CLUSTERS: Final = {*OF_CLUSTERS, "pd", "kv", "kv-config", "pd-config"}  # a focus needs its own tick and replicas

_FRESH_ROUNDS: Final = 4  # at first every state is new, which says nothing about a round
_FRESH_ONE_IN: Final = 2  # later rounds are drawn anew, so that the search does not stay near its first rounds
_CHANGED_ONE_IN: Final = 4  # options of a variant are drawn anew; few, so that it reaches the states of its parent
_NEW_NEMESES_ONE_IN: Final = 3  # variants keep the seed, and so the settings of the stores, and get other nemeses
_RARE: Final = 3  # a state is rare while at most this many rounds have reached it

_TESTING_PER_OVERHEAD: Final = 4  # so the overhead is a fifth of the time
_FIRST_OVERHEAD_S: Final = 30.0  # the estimate until a round has been measured
_OVERHEAD_MARGIN: Final = 1.2  # the next cluster may start more slowly than the earlier ones
_SHORTEST_S: Final = 90  # a round needs time for several faults of each kind
_LONGEST_S: Final = 600  # several rounds make up for one very slow start, such as one that pulled the images


def usual_nemeses() -> tuple[str, ...]:
    """Return the nemeses from which a search draws without ``--nemesis``."""
    return tuple(
        name for name, each in NEMESES.items() if not each.beyond_assumptions and nemesis_row(name).is_explored
    )


def states_of(ended: Round) -> set[str]:
    """Return the states that a round reached: its verified faults, and the magnitude of each count of server events."""
    counts = {f"{1 << (times.bit_length() - 1)}+ {row}" for row, times in ended.reached.items() if times > 0}
    return counts | set(ended.faults)


def next_length_s(rounds: Sequence[Round]) -> int:
    """Return how long the next round must test, so that the overhead of all rounds is at most a fifth of their time."""
    measured = [each.overhead_s for each in rounds if each.testing_s]
    expected_s = _OVERHEAD_MARGIN * median(measured) if measured else _FIRST_OVERHEAD_S
    overhead_s = sum(each.overhead_s for each in rounds) + expected_s
    missing_s = _TESTING_PER_OVERHEAD * overhead_s - sum(each.testing_s for each in rounds)
    return min(max(math.ceil(missing_s), _SHORTEST_S), _LONGEST_S)


def draw_next(tally: RoundsTally) -> Recipe:
    """Draw the next round of a search, and count it in the tally.

    Outages and follow-ups are counted apart, so that a seed draws the same other rounds with and without them.
    """
    follow_up = next_follow_up(tally)
    tally.drawn += 1
    if follow_up:
        label, parent, exposure = follow_up
        tally.follow_ups.setdefault(label, []).append(tally.drawn)
        return _draw_follow_up(tally, parent.recipe, exposure)
    number = tally.drawn - sum(map(len, tally.follow_ups.values()))
    others = [name for name in tally.nemeses if name != OUTAGE]
    if tally.outages and (number % _OUTAGE_EVERY == 2 or set(others) <= set(outages.COMPANIONS)):
        tally.outages_drawn += 1
        return _draw_outage(tally, tally.outages_drawn)
    return draw_recipe(tally, number - tally.outages_drawn, others)


def _draw_follow_up(tally: RoundsTally, parent: Recipe, exposure: Exposure) -> Recipe:
    """Change a round as far as the user's options allow. It keeps its seed, and so the settings of its stores."""
    if parent.focus:  # it needs its load, and another fault would break its sequence off
        exposure = Exposure(exposure.read_from)
    lacking = _beyond_driver(tally.given)
    workload, workload_options = parent.workload, parent.workload_options
    if not tally.workload and exposure.workload not in ("", workload, *lacking):
        workload = exposure.workload
        stream = Streams(tally.seed)("follow-up", tally.drawn)
        _, workload_options = _draw_options(stream, workload, tally.given, lacking, None)
    options = dict(parent.options)
    if exposure.read_from in _open_options(workload, tally.given, lacking).get("read-from", ()):
        options["read-from"] = exposure.read_from
        options.pop("staleness", None)
    nemeses = tuple(name for name in tally.nemeses if name in (*parent.nemeses, exposure.nemesis))
    return Recipe(workload, parent.seed, nemeses, options, workload_options, parent.focus)


def _draw_outage(tally: RoundsTally, number: int) -> Recipe:
    """Draw the round with the outage whose turn it is. ``number`` counts these rounds, from 1."""
    stream = Streams(tally.seed)("outage", number)
    name = tally.outages[(tally.seed + number - 1) % len(tally.outages)]
    lacking = _beyond_driver(tally.given)
    workload = tally.workload or stream.choice([each for each in WORKLOADS if each not in lacking])
    options, workload_options = _draw_options(stream, workload, tally.given, lacking, None)
    options |= {option: value for option, value in outages.CLUSTER.items() if option in options}
    seed = focus.draw_seed(stream, outages.TURNS[name].settings)
    nemeses = (*outages.draw_companions(stream, tally.nemeses), OUTAGE)
    return Recipe(workload, seed, nemeses, options, workload_options, name)


def draw_recipe(tally: RoundsTally, number: int, nemeses: Sequence[str]) -> Recipe:
    """Draw a round: a new one, a variant of a round that reached rare states, a focused one, or one of programs.

    Args:
        tally: the search so far. The options that its user gave are not drawn.
        number: the number of the new round.
        nemeses: the nemeses to draw from.
    """
    stream = Streams(tally.seed)("round", number)
    if not tally.workload and set(tally.given) <= _FIT_PROGRAMS:
        if number % _PROGRAMS_EVERY == _PROGRAMS_EVERY // 2:
            return Recipe(PROGRAMS, stream.below(2**32))
        if number % _FOCUS_EVERY == 1 and (kinds := _possible_focuses(tally.given, nemeses)):
            return _draw_focused(stream, kinds[(tally.seed + number // _FOCUS_EVERY) % len(kinds)], tally.given)
    parent = _draw_parent(stream, tally.rounds)
    lacking = _beyond_driver(tally.given)
    workloads = [name for name in WORKLOADS if name not in lacking]
    workload = tally.workload or (parent.workload if parent else stream.choice(workloads))
    seed = stream.below(2**32)
    drawn_nemeses = _draw_nemeses(stream, nemeses)
    if parent and set(parent.nemeses) <= set(nemeses):
        if drawn_nemeses != parent.nemeses and stream.chance(1, _NEW_NEMESES_ONE_IN):
            seed = parent.seed
        else:
            drawn_nemeses = parent.nemeses
    return Recipe(workload, seed, drawn_nemeses, *_draw_options(stream, workload, tally.given, lacking, parent))


def _draw_options(
    stream: Stream, workload: str, given: Mapping[str, Any], lacking: Sequence[Any], parent: Recipe | None
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Draw the options of a round's run, and those of its workload."""
    options = _draw_values(stream, _open_options(workload, given, lacking), parent.options if parent else {})
    if {**options, **given}.get("read-from") not in ("stale", MIXED):
        options.pop("staleness", None)
    # The options of a workload may depend on each other, such as a total and its accounts.
    of_workload = {} if given.get("workload-opt") else OF_WORKLOADS.get(workload, {})
    of_workload = {name: [each for each in values if each not in lacking] for name, values in of_workload.items()}
    workload_options = _draw_values(stream, of_workload, parent.workload_options if parent else {})
    return options, workload_options


def _possible_focuses(given: Mapping[str, Any], nemeses: Sequence[str]) -> list[str]:
    """Return the kinds of faults on which a round can focus, with the user's options and the available nemeses."""
    if not _SHAPE_CLUSTERS.isdisjoint(given) or "safe-ts" in _too_new_modes(given):
        return []
    return [kind for kind, each in FOCUSES.items() if {*each.nemeses, *each.needs} <= set(nemeses)]


def _too_new_modes(given: Mapping[str, Any]) -> list[str]:
    """Return the ways to commit and to read that the searched release of TiKV lacks."""
    version = given.get("version", SERVERS["version"].default)
    return [mode for mode, since in MODES_SINCE.items() if is_older(version, since)]


def _draw_focused(stream: Stream, kind: str, given: Mapping[str, Any]) -> Recipe:
    """Draw a round that repeats one kind of fault."""
    chosen = FOCUSES[kind]
    choices = {**_open_options(focus.WORKLOAD, given, ()), **focus.LOAD, **chosen.options}
    del choices["staleness"]
    options = _draw_values(stream, choices, {})
    seed = focus.draw_seed(stream, chosen.settings)
    return Recipe(focus.WORKLOAD, seed, chosen.nemeses, options, focus.WORKLOAD_OPTIONS, kind)


def _draw_parent(stream: Stream, rounds: Sequence[Round]) -> Recipe | None:
    """Draw the recipe to vary, or None for a fresh round. A round weighs more with each rare state that it reached."""
    # The variants of a round without a verdict would often prove nothing. Each focus comes again in its turn.
    judged = [each for each in rounds if each.has_verdict and not each.recipe.focus]
    if len(judged) < _FRESH_ROUNDS or stream.chance(1, _FRESH_ONE_IN):
        return None
    seen = Counter(state for each in judged for state in states_of(each))
    weights = {place: sum(_RARE // seen[state] for state in states_of(each)) for place, each in enumerate(judged)}
    places = by_weight(weights)
    return judged[stream.choice(places)].recipe if places else None


def _draw_nemeses(stream: Stream, nemeses: Sequence[str]) -> tuple[str, ...]:
    """Draw a few of the nemeses, in their given order. The result is empty only if there are none."""
    chosen = set(stream.choice(LEADING))
    leading = {name for names in LEADING for name in names}
    further = {name: nemesis_row(name).weight for name in nemeses if name not in leading}
    for _ in range(min(stream.choice(_FURTHER_NEMESES), len(further))):
        name = stream.choice(by_weight(further))
        chosen.add(name)
        del further[name]
    return tuple(name for name in nemeses if name in chosen) or tuple(nemeses)


def _beyond_driver(given: Mapping[str, Any]) -> list[Any]:
    """Return the workloads, and the values of options, that a run would refuse with the driver of the search."""
    choice = {name: given[name] for name in CLIENT if name in given}
    library = read_asked_run("bank", {**choice, "cluster": NEW_IN_DOCKER}, {}).options.library if choice else None
    if library is None:
        return []
    modes = [mode for name in ("locks", "commit", "read-from") for mode in OF_TRANSACTIONS[name] if mode != MIXED]
    needs: dict[Any, Sequence[str]] = {"reverse": ["scan-reverse"], LONG_RUN: HOT_NEEDS}  # of the bank's options
    needs |= {mode: [str(mode)] for mode in modes}
    needs |= {name: traits_of(workload_class(name)).driver_needs for name in WORKLOADS}
    return [value for value, abilities in needs.items() if any(map(library.lacks, abilities))]


def _open_options(workload: str, given: Mapping[str, Any], lacking: Sequence[Any]) -> Choices:
    """Return the options that the user has not given, with the values that workload, release and driver can have."""
    choices = dict(OF_CLUSTERS)
    if "kv" in given or "pd-config" in given:  # they decide how many replicas there are
        del choices["replicas"]
    traits = traits_of(workload_class(workload))
    if traits.has_transactions:
        choices |= OF_TRANSACTIONS
    if given.get("commit") == "pipelined":  # it decides how transactions lock, and TiCDC does not support it
        choices.pop("locks", None)
        choices.pop("change-feed", None)
    impossible = [*lacking, *_too_new_modes(given)]
    if traits.reach_ms or "stale" in traits.own_modes:  # the workload chooses its own timestamps
        impossible.append("safe-ts")
    return {
        name: [value for value in values if value not in impossible]
        for name, values in choices.items()
        if name not in given
    }


def _draw_values(stream: Stream, choices: Choices, inherited: Mapping[str, Any]) -> dict[str, Any]:
    """Draw a value for each option. Most of the options in ``inherited`` keep their value."""
    drawn = {}
    for name, values in choices.items():
        is_kept = inherited.get(name) in values and not stream.chance(1, _CHANGED_ONE_IN)
        drawn[name] = inherited[name] if is_kept else stream.choice(values)
    return drawn
