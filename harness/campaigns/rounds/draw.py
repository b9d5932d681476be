"""Draws the rounds of a search on real servers, and chooses their length.

A round has few faults, and mostly one way to lock, to commit and to read, because one can repair what another broke
("swarm testing"). ``guide.py`` steers these rounds towards rare states. Between them come the rounds of ``focus.py``,
of ``outages.py``, of ``follow_ups.py``, and of programs.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api.raft import QUICK_TICK_MS
from quorumquake.harness.campaigns.fuzz.faults import FOR_PROGRAMS
from quorumquake.harness.campaigns.rounds import focus, outages
from quorumquake.harness.campaigns.rounds.choices import (
    API_VERSION,
    BANK,
    LEADING,
    WORKLOADS,
    beyond_driver,
    draw_limits,
    draw_nemeses,
    draw_options,
    draw_values,
    lightened,
    nemeses_for,
    open_options,
    possible_workloads,
    too_new_modes,
)
from quorumquake.harness.campaigns.rounds.focus import FOCUSES
from quorumquake.harness.campaigns.rounds.follow_ups import Exposure, next_follow_up
from quorumquake.harness.campaigns.rounds.guide import Guide
from quorumquake.harness.campaigns.rounds.ruled_out import WITH_SHAPE
from quorumquake.harness.campaigns.rounds.tally import PROGRAMS, Recipe, Round, RoundsTally
from quorumquake.harness.config.command_options import OF_RULES
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.history.fault_table import OUTAGE, nemesis_row
from quorumquake.nemesis.registry import NEMESES

_PROGRAMS_EVERY: Final = 6  # rounds; about that share of TiKV's past bugs needed only the transactional API
# Any other option asks for a workload.
_FIT_PROGRAMS: Final = {*SERVERS, *OF_RULES, "client-anomalies", "known", "only-new", "no-keep-data"}

_OUTAGE_EVERY: Final = 3  # rounds
_FOCUS_EVERY: Final = 3  # rounds

_BANK_SHARE: Final = 0.25  # of the testing time, at least
_CANDIDATES: Final = 12  # for each guided round
_FRESH_ONE_IN: Final = 2  # guided rounds are drawn anew, so that the search does not stay near its first rounds
_NEW_NEMESES_ONE_IN: Final = 3  # variants keep the seed, and so the settings of the stores, and get other nemeses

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


def next_length_s(rounds: Sequence[Round]) -> int:
    """Return how long the next round must test, so that the overhead of all rounds is at most a fifth of their time."""
    measured = [each.overhead_s for each in rounds if each.testing_s]
    expected_s = _OVERHEAD_MARGIN * median(measured) if measured else _FIRST_OVERHEAD_S
    overhead_s = sum(each.overhead_s for each in rounds) + expected_s
    missing_s = _TESTING_PER_OVERHEAD * overhead_s - sum(each.testing_s for each in rounds)
    return min(max(math.ceil(missing_s), _SHORTEST_S), _LONGEST_S)


def draw_next(
    tally: RoundsTally, running: Sequence[Round] = (), corpus: Sequence[Round] = (), version: str = ""
) -> Recipe:
    """Draw the next round of a search, and count it in the tally.

    Outages, follow-ups and added rounds of the bank are counted apart, so that they take no turn from the others.

    Args:
        tally: the search so far.
        running: the rounds that other machines are carrying out, with their planned lengths.
        corpus: the rounds of earlier searches.
        version: the version that TiKV reports; by default its tag counts.
    """

    def on_release() -> RoundsTally:
        return replace(tally, given={**tally.given, "version": version}) if version else tally

    guide = Guide([*corpus, *tally.rounds, *running])
    others = [name for name in tally.nemeses if name != OUTAGE]
    has_only_outages = bool(tally.outages) and set(others) <= set(outages.COMPANIONS)
    needs_bank = (
        not tally.workload and _is_bank_due([*tally.rounds, *running]) and BANK not in beyond_driver(tally.given)
    )
    follow_up = next_follow_up(tally)
    tally.drawn += 1
    if needs_bank and not has_only_outages:
        tally.banks_added += 1
        return _draw_guided(Streams(tally.seed)(BANK, tally.banks_added), on_release(), others, guide, BANK)
    if follow_up:
        label, parent, exposure = follow_up
        tally.follow_ups.setdefault(label, []).append(tally.drawn)
        return _draw_follow_up(on_release(), parent.recipe, exposure)
    number = tally.drawn - tally.banks_added - sum(map(len, tally.follow_ups.values()))
    if has_only_outages or (tally.outages and number % _OUTAGE_EVERY == 2):
        tally.outages_drawn += 1
        return _draw_outage(on_release(), guide, BANK if needs_bank else tally.workload)
    return draw_recipe(on_release(), number - tally.outages_drawn, others, guide)


def _is_bank_due(rounds: Sequence[Round]) -> bool:
    """Return whether the bank would fall below its share if a round as long as the longest had another workload."""
    longest_s = max((each.testing_s for each in rounds), default=0) or _SHORTEST_S
    lengths = [each.testing_s or longest_s for each in rounds]  # or a bank that cannot start would take all rounds
    bank_s = sum(length for each, length in zip(rounds, lengths, strict=True) if each.recipe.workload == BANK)
    return bank_s < _BANK_SHARE * (sum(lengths) + longest_s)


def _draw_follow_up(tally: RoundsTally, parent: Recipe, exposure: Exposure) -> Recipe:
    """Change a round as far as the user's options allow. It keeps its seed, and so the settings of its stores."""
    if parent.focus:  # it needs its load, and another fault would break its sequence off
        exposure = Exposure(exposure.read_from)
    lacking = beyond_driver(tally.given)
    workload, workload_options = parent.workload, parent.workload_options
    if not tally.workload and exposure.workload not in ("", workload, *lacking):
        workload = exposure.workload
        stream = Streams(tally.seed)("follow-up", tally.drawn)
        _, workload_options = draw_options(stream, workload, tally.given, lacking, None)
    options = dict(parent.options)
    choices = open_options(workload, tally.given, lacking)
    if workload != parent.workload and "tick-ms" in options.keys() & choices.keys():
        options["tick-ms"] = min(options["tick-ms"], max(choices["tick-ms"]))
    if exposure.read_from in choices.get("read-from", ()):
        options["read-from"] = exposure.read_from
        options.pop("staleness", None)
    nemeses = tuple(name for name in tally.nemeses if name in (*parent.nemeses, exposure.nemesis))
    return Recipe(workload, parent.seed, nemeses, options, workload_options, parent.focus)


def _draw_outage(tally: RoundsTally, guide: Guide, workload: str | None) -> Recipe:
    """Draw the round with the outage whose turn it is."""
    number = tally.outages_drawn
    stream = Streams(tally.seed)("outage", number)
    name = tally.outages[(tally.seed + number - 1) % len(tally.outages)]
    lacking = beyond_driver(tally.given)
    workloads = [each for each in WORKLOADS if each not in lacking]
    chosen = workload or stream.choice(guide.untried(workloads) or workloads)
    seed = focus.draw_seed(stream, outages.TURNS[name].settings)

    def draw_candidate() -> Recipe:
        options, workload_options = draw_options(stream, chosen, tally.given, lacking, None)
        options |= {option: value for option, value in outages.CLUSTER.items() if option in options}
        nemeses = (*outages.draw_companions(stream, tally.nemeses), OUTAGE)
        return Recipe(chosen, seed, nemeses, options, workload_options, name)

    return max((draw_candidate() for _ in range(_CANDIDATES)), key=guide.promise)


def draw_recipe(tally: RoundsTally, number: int, nemeses: Sequence[str], guide: Guide | None = None) -> Recipe:
    """Draw a round: a new one, a variant of a round that reached rare states, a focused one, or one of programs.

    Args:
        tally: the search so far. The options that its user gave are not drawn.
        number: the number of the new round.
        nemeses: the nemeses to draw from.
        guide: by default one that knows only the rounds of the tally.
    """
    stream = Streams(tally.seed)("round", number)
    if not tally.workload and set(tally.given) <= _FIT_PROGRAMS:
        if number % _PROGRAMS_EVERY == _PROGRAMS_EVERY // 2:
            return _draw_programs(stream, tally.given, nemeses)
        if number % _FOCUS_EVERY == 1 and (kinds := _possible_focuses(tally.given, nemeses)):
            return _draw_focused(stream, kinds[(tally.seed + number // _FOCUS_EVERY) % len(kinds)], tally.given)
    return _draw_guided(stream, tally, nemeses, guide or Guide(tally.rounds), tally.workload)


def _draw_programs(stream: Stream, given: Mapping[str, Any], nemeses: Sequence[str]) -> Recipe:
    """Draw a round of ``fuzz``. Half of them have the feed; half have faults, and then quick elections."""
    seed = stream.below(2**32)
    options = draw_limits(stream, given) | {"change-feed": stream.chance(1, 2)}
    fitting = [name for name in nemeses if name in FOR_PROGRAMS]
    if not fitting or stream.chance(1, 2):
        return Recipe(PROGRAMS, seed, options=options)
    if "tick-ms" not in given:
        options["tick-ms"] = QUICK_TICK_MS
    return Recipe(PROGRAMS, seed, draw_nemeses(stream, fitting, ()), options)


def _draw_guided(
    stream: Stream, tally: RoundsTally, nemeses: Sequence[str], guide: Guide, workload: str | None
) -> Recipe:
    """Draw several new recipes, or several variants of one round, and return the most promising one."""
    given = tally.given
    lacking = beyond_driver(given)
    workloads = [workload] if workload else possible_workloads(given, lacking, nemeses)
    workloads = guide.untried(workloads) or workloads
    parent = None if stream.chance(1, _FRESH_ONE_IN) else guide.draw_parent(stream, workloads)
    chosen = parent.workload if parent else stream.choice(workloads)
    fitting = nemeses_for(chosen, nemeses, given.get("nemesis", ()) if tally.workload else ())
    leading = stream.choice(LEADING)  # for all candidates: they deserve their share also when their states are common
    missing_version, is_starved = guide.missing_version(chosen), guide.starves(chosen)

    def draw_candidate() -> Recipe:
        seed = stream.below(2**32)
        drawn = draw_nemeses(stream, fitting, leading)
        if parent and parent.nemeses and set(parent.nemeses) <= set(fitting):
            if drawn != parent.nemeses and stream.chance(1, _NEW_NEMESES_ONE_IN):
                seed = parent.seed
            else:
                drawn = parent.nemeses
        options, workload_options = draw_options(stream, chosen, given, lacking, parent)
        if missing_version and API_VERSION in options:
            options[API_VERSION] = missing_version
        recipe = Recipe(chosen, seed, drawn, options | draw_limits(stream, given, parent), workload_options)
        return lightened(recipe) if is_starved else recipe

    return max((draw_candidate() for _ in range(_CANDIDATES)), key=guide.promise)


def _possible_focuses(given: Mapping[str, Any], nemeses: Sequence[str]) -> list[str]:
    """Return the kinds of faults on which a round can focus, with the user's options and the available nemeses."""
    if not given.keys().isdisjoint(WITH_SHAPE) or "safe-ts" in too_new_modes(given):
        return []
    return [kind for kind, each in FOCUSES.items() if {*each.nemeses, *each.needs} <= set(nemeses)]


def _draw_focused(stream: Stream, kind: str, given: Mapping[str, Any]) -> Recipe:
    """Draw a round that repeats one kind of fault."""
    chosen = FOCUSES[kind]
    choices = {**open_options(focus.WORKLOAD, given, ()), **focus.LOAD, **chosen.options}
    del choices["staleness"]
    options = draw_values(stream, choices, {})
    seed = focus.draw_seed(stream, chosen.settings)
    return Recipe(focus.WORKLOAD, seed, chosen.nemeses, options, focus.WORKLOAD_OPTIONS, kind)
