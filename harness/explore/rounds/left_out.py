"""Leaves the triggers of known bugs out of a search with ``--only-new``, if no record could prove their causes."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from quorumquake.checkers.shipped.backup_bugs import BACKUP_BUGS
from quorumquake.checkers.shipped.feed_panics import FEED_PANICS
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import (
    SINGLE_REQUESTS,
    SMALL_LIMITS,
    WEAK_READS,
    beyond_driver,
    version_in,
)
from quorumquake.harness.explore.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.records.shipped import Trials, shipped_findings
from quorumquake.harness.records.table.selects import TABLE
from quorumquake.reports.explore.rounds import LeftOut
from quorumquake.workloads.table import LOOKUPS

_FEED: Final = "change-feed"
_BACKUPS: Final = "backups"  # an option, and a theme
_RUNS: Final[tuple[Trials, ...]] = ("runs",)
_PROGRAMS: Final[tuple[Trials, ...]] = ("programs",)


class Trigger(NamedTuple):
    """What provokes a known bug, and how a round avoids that.

    Attributes:
        finding: the id of the bug.
        what: the trigger as a phrase.
        trials: the trials that leave the trigger out.
        when: a round has the trigger if each of these options has one of these values.
        instead: the options that remove the trigger.
        workload: the only workload that has the trigger; empty for all.
        workload_option: an option of that workload which is then ``off`` by default.
        limit: a name of ``--small-limits`` to leave out.
        steps: the kinds of steps to leave out of programs.
        requests: the kinds of steps to leave out of programs of single requests.
        theme: the theme of a sort to leave out.
        harmless_with: the bug cannot fail a search that has one of these options.
    """

    finding: str
    what: str
    trials: tuple[Trials, ...]
    when: Mapping[str, Sequence[Any]] = frozendict()
    instead: Mapping[str, Any] = frozendict()
    workload: str = ""
    workload_option: str = ""
    limit: str = ""
    steps: tuple[str, ...] = ()
    requests: tuple[str, ...] = ()
    theme: str = ""
    harmless_with: Mapping[str, Any] = frozendict()

    def concerns(self, trials: Trials, workload: str) -> bool:
        """Return whether a round with these trials and this workload can have the trigger."""
        return trials in self.trials and self.workload in ("", workload)

    def is_in(self, options: Mapping[str, Any]) -> bool:
        """Return whether these options have the trigger."""
        return bool(self.when) and all(options.get(name) in values for name, values in self.when.items())


# The changes that remove one trigger never introduce another trigger.
TRIGGERS: Final = (
    *(
        Trigger(
            name, "the change feed", (*_RUNS, *_PROGRAMS), {_FEED: (True,)}, {_FEED: False}, requests=("subscribe",)
        )
        for name in FEED_PANICS
    ),
    Trigger(
        "kept-subscription",
        "the change feed in workloads",
        _RUNS,
        {_FEED: (True,)},
        {_FEED: False},
        harmless_with={"leaks": "report"},
    ),
    *(Trigger(name, _BACKUPS, _RUNS, {_BACKUPS: (True,)}, {_BACKUPS: False}, theme=_BACKUPS) for name in BACKUP_BUGS),
    *(Trigger(name, "the loss of the whole cluster", _RUNS, theme="cluster-lost") for name in BACKUP_BUGS),
    Trigger(
        "unprotected-rollback",
        "optimistic transactions in workloads",
        _RUNS,
        {"locks": ("optimistic", MIXED)},
        {"locks": "pessimistic"},
    ),
    Trigger(
        "unprotected-rollback",
        "repeated requests in programs",
        _PROGRAMS,
        steps=("lose", "repeat"),
        requests=("held", "lost", "late"),
    ),
    Trigger(
        "skipped-one-phase-lock",
        "one-phase commits in weak-reads",
        _RUNS,
        {"commit": ("one-phase", MIXED)},
        {"commit": "async"},
        WEAK_READS,
    ),
    Trigger("index-lookup-panic", "index lookups in the store", _RUNS, workload=TABLE, workload_option=LOOKUPS),
    # A run proves the error of the REPLACE. If that succeeds, it may leave a copy of its row, which shows much later.
    Trigger(
        "replace-false-duplicate",
        "REPLACE and upserts while partitions change",
        _RUNS,
        workload="schema",
        workload_option="replaces",
    ),
    # A run proves this panic and goes on, but any crash ends a round of programs.
    Trigger(
        "read-index-panic",
        "follower reads at read committed in programs",
        _PROGRAMS,
        steps=("read-committed-follower",),
    ),
    Trigger("hidden-lock", "the small limit memory-locks in programs", _PROGRAMS, limit="memory-locks"),
    Trigger("pd-leader-hangs", "the outage in which PD's disk hangs", _RUNS, theme="PD's disk hangs"),
    # Every cluster in Docker disables this trigger by default, so the entry changes no option.
    Trigger(
        "unpersisted-apply-panic",
        "applying unpersisted entries, unless your settings ask for that",
        (*_RUNS, *_PROGRAMS),
    ),
)


def leave_out_triggers(tally: RoundsTally, version: str = "") -> list[str]:
    """Decide what a search leaves out, note that in its tally, and return sentences for the user.

    ``version`` is the version that TiKV reports; if it is empty, the tag of the image counts.
    """
    given = tally.given
    version = version or version_in(given)
    tally.left_out = []
    warnings = []
    for trigger in TRIGGERS if given.get("only-new") else ():
        bug = shipped_findings()[trigger.finding]
        if not bug.is_expected_in(version) or (tally.workload and not trigger.concerns("runs", tally.workload)):
            continue
        if bug.component == "TiDB" and not given.get("tidb"):
            continue
        if any(given.get(name) == value for name, value in trigger.harmless_with.items()):
            continue
        entry = LeftOut(trigger.what, bug.id, bug.title, bug.link, bug.fixed_in)
        if _is_asked_for(trigger, given):
            warnings.append(f"your options ask for {entry.phrase}, so that known bug can fail the search")
        elif not trigger.theme or any(trigger.theme in themes for themes in tally.themes.values()):
            tally.left_out.append(entry)
            tally.themes = {sort: _without(themes, trigger.theme) for sort, themes in tally.themes.items()}
    untested = "; ".join(omission.phrase for omission in tally.left_out)
    return [f"untested, because of known bugs: {untested}", *warnings] if untested else warnings


def without_triggers(recipe: Recipe, tally: RoundsTally) -> Recipe:
    """Return a drawn round without the triggers that its search leaves out. The user's own options stay."""
    left_out = {(omission.finding, omission.trigger) for omission in tally.left_out}
    possible = [trigger for trigger in TRIGGERS if trigger.concerns(sort_of(recipe).trials, recipe.workload)]
    triggers = [trigger for trigger in possible if (trigger.finding, trigger.what) in left_out]
    options = recipe.options
    for trigger in triggers:
        if trigger.is_in(options | tally.given):
            options = _avoiding(trigger, options, tally.given)
        if trigger.limit in (limits := _limits(options)):
            options = _changed(options, SMALL_LIMITS, ",".join(_without(limits, trigger.limit)) or None)
    kinds = [trigger.requests if recipe.workload == SINGLE_REQUESTS else trigger.steps for trigger in triggers]
    return replace(recipe, options=options, without=tuple(kind for group in kinds for kind in group))


def _is_asked_for(trigger: Trigger, given: Mapping[str, Any]) -> bool:
    """Return whether the user's options leave a round no way to avoid the trigger."""
    if given.get("workload-opt", {}).get(trigger.workload_option, "off") != "off":
        return True
    provoking = {name: values[0] for name, values in trigger.when.items()}
    return trigger.is_in({**_avoiding(trigger, provoking, given), **given}) or trigger.limit in _limits(given)


def _avoiding(trigger: Trigger, options: dict[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options with the changes that remove a trigger, as far as the user and the driver allow them."""
    lacking = beyond_driver(given)
    possible = ((name, value) for name, value in trigger.instead.items() if name not in given and value not in lacking)
    return options | dict(possible)


def _changed(options: Mapping[str, Any], name: str, value: Any) -> dict[str, Any]:
    return {key: option_value for key, option_value in {**options, name: value}.items() if option_value is not None}


def _without(names: Sequence[str], name: str) -> tuple[str, ...]:
    return tuple(other for other in names if other != name)


def _limits(options: Mapping[str, Any]) -> list[str]:
    return [name for name in (options.get(SMALL_LIMITS) or "").split(",") if name]
