"""``quorumquake shrink`` for the anomalies of episodes: replays ever shorter scripts on one new cluster.

The judge of the runs decides whether a replay has the anomaly. A replay has no faults, and its statements never race.
"""

import asyncio
import contextlib
import dataclasses
import itertools
from collections.abc import Callable, Coroutine, Iterator
from operator import attrgetter
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from quorumquake.checkers.schema.checker import flaws_of
from quorumquake.checkers.schema.episodes import Episode, Flaw, read_episodes
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.time import RealClock
from quorumquake.harness.records.schema.entries import SCHEMA_RECORD, End, Entry, Start, Statement
from quorumquake.harness.records.schema.shape import BY_ID, HOME, PRIMARY, Column
from quorumquake.harness.run.held_cluster import HeldCluster
from quorumquake.harness.schema.plain_sql import sql_lines
from quorumquake.harness.schema.replay import Replay
from quorumquake.harness.schema.script import Script, Step, first_scripts
from quorumquake.harness.schema.session import Connectors, Servers, connectors_of
from quorumquake.harness.shrink.real.command import Order
from quorumquake.harness.shrink.simulated import leave_out
from quorumquake.harness.system import machine_clock
from quorumquake.reports.document.publish import publish
from quorumquake.reports.shrink.result import FRESH_RUNS
from quorumquake.reports.shrink.scripts import ShrunkScript, ShrunkScripts, save_scripts, scripts_document
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.verdicts import leading_first

_OF_WHOLE_EPISODE: Final = ("wrong-total", "stalled-job")  # every shorter script would have the first, none the second
_LONGEST_S: Final = 300.0  # of a replay

type Runner = Callable[[Coroutine[Any, Any, None]], None]


class _Case(NamedTuple):
    episode: Episode
    flaw: Flaw
    cause: str

    @property
    def finding(self) -> str:
        return self.cause or self.flaw.name


def shrink_episodes(order: Order) -> ExitCode | None:
    """Shrink each finding of the episodes, unless another anomaly leads the run. Raises UsageError."""
    cases = _cases_in(order)
    if not cases:
        return None
    if idle := [name for name in ("save-scenario", "round-time") if order.typed.get(name)]:
        raise UsageError(f"an episode of schema changes shrinks to SQL, and not to a run: omit --{idle[0]}")
    plan, folder = order.plan(), order.new_folder()
    say(f"looking for {listed([*cases])} on a new cluster in Docker; recording to {folder.path}")
    cluster, searches, code = plan.cluster, list[ScriptSearch](), ExitCode.UNKNOWN
    try:
        with HeldCluster(plan, folder, Watcher()) as held, contextlib.ExitStack() as stack:
            stack.callback(lambda: cluster.run(cluster.stop()))
            cluster.run(cluster.start((), say))
            connectors, names = cluster.run(connectors_of(cluster)), (f"r{number}" for number in itertools.count(1))
            for left, each in zip(range(len(cases), 0, -1), cases.values(), strict=True):
                searches.append(ScriptSearch(each, connectors, cluster.run, names))
                searches[-1].run((order.deadline - machine_clock.monotonic()) / left)
        if held.failure:
            raise held.failure
    except KeyboardInterrupt:
        say("interrupted; these are the best scripts so far")
        code = ExitCode.INTERRUPTED
    except EnvironmentFailure as error:
        say(f"the search ends early: {error}")
        code = error.code
    found = [*(search.result for search in searches), *map(ShrunkScript, [*cases][len(searches) :])]
    result = ShrunkScripts(found, ExitCode.ANOMALY if any(each.lines for each in found) else code)
    save_scripts(result, folder, order.source)
    document = scripts_document(result, folder.path, order.source.path)
    return publish(document, json=result if order.typed.get("format") == "json" else None)


def _cases_in(order: Order) -> dict[str, list[_Case]]:
    """Return the flaws of each finding, those that may be new first. Accepted ones count only if there is no other."""
    anomalies = leading_first(order.results) or order.results.accepted()
    if not anomalies or not SCHEMA_RECORD.exists(order.source, {}):
        return {}
    reported = {(anomaly.name, anomaly.start_ns) for anomaly in anomalies}
    found = [
        _Case(episode, flaw, cause)
        for episode in read_episodes(SCHEMA_RECORD.read(order.source))
        for flaw, cause in (flaws_of(episode, ()) if episode.end else ())
        if (flaw.name, flaw.statement.start) in reported and flaw.name not in _OF_WHOLE_EPISODE
    ]
    if all(case.flaw.name != anomalies[0].name for case in found):
        return {}
    return group_by(sorted(found, key=lambda case: bool(case.cause)), attrgetter("finding"))


class ScriptSearch:
    """Looks for a short script with the finding of some cases.

    Args:
        cases: the flaws from which it may start.
        connectors: those of the servers.
        runner: runs a coroutine on their event loop.
        names: unused names of tables.

    Attributes:
        result: the best so far, also after an exception.
    """

    def __init__(self, cases: list[_Case], connectors: Connectors, runner: Runner, names: Iterator[str]) -> None:
        self._cases = cases
        self._connectors = connectors
        self._runner = runner
        self._names = names
        self._best: Script | None = None
        self._failed: list[Script] = []
        self._deadline = self._replay_s = self._most_kept_s = 0.0
        self.result = ShrunkScript(cases[0].finding)

    def run(self, time_s: float) -> None:
        """Search for so long at most, and then measure how often the best script shows the finding."""
        self._deadline = machine_clock.monotonic() + time_s
        self._most_kept_s = time_s / 3  # for the fresh replays, which get faster as the script shrinks
        starts = itertools.zip_longest(*(first_scripts(case.episode, case.flaw) for case in self._cases))
        if not any(self._try(script) for scripts in starts for script in scripts if script):
            say(f"{self.result.finding} did not come back in {count(self.result.trials, 'replay')}")
            return
        for simplify in (self._drop_steps, self._drop_rows, self._simplify, self._drop_steps):
            simplify()
        while self.result.fresh < FRESH_RUNS and self._left_s() > self._replay_s:
            has_shown = bool(self._replay(self.best))
            self.result.fresh += 1
            self.result.failed_fresh += has_shown

    @property
    def best(self) -> Script:
        """The shortest script that has shown the finding."""
        assert self._best is not None
        return self._best

    def _left_s(self) -> float:
        return self._deadline - machine_clock.monotonic()

    def _try_with(self, **changes: Any) -> bool:
        return self._try(dataclasses.replace(self.best, **changes))

    def _try(self, script: Script) -> bool:
        """Replay a script if there is time, and keep those of its steps that have led to the finding."""
        if script == self._best:
            return True
        if script in self._failed or self._left_s() <= min((FRESH_RUNS + 1) * self._replay_s, self._most_kept_s):
            return False
        self.result.trials += 1
        if not (shown := self._replay(script)):
            self._failed.append(script)
            return False
        before = self.result.statements
        steps, self.result.lines = shown
        self._best = script.with_only(steps)
        if self.result.statements != before:
            say(f"{self.result.finding}: {count(self.result.statements, 'statement')}")
        return True

    def _replay(self, script: Script) -> tuple[tuple[Step, ...], list[str]] | None:
        """Return the steps and the SQL up to the finding; None if the replay lacks it."""
        entries: list[Entry] = []
        clock, name, began = RealClock(), next(self._names), machine_clock.monotonic()
        replay = Replay(Servers(self._connectors, clock, entries.append, is_plain=True), script, name)

        async def play() -> None:
            with contextlib.suppress(SqlError, TimeoutError):  # the judge also takes an episode that was cut short
                await asyncio.wait_for(replay.play(), min(self._left_s(), _LONGEST_S))

        self._runner(play())
        episode = Episode(Start(0, 0, sum(row.bal for row in script.first_rows)), [*entries, End(clock.now())])
        if not episode.statements:
            raise EnvironmentFailure("TiDB does not answer")
        wanted = {(case.finding, None if case.cause else case.flaw.statement.code) for case in self._cases}
        for flaw, cause in flaws_of(episode, ()):
            if (cause or flaw.name, None if cause else flaw.statement.code) in wanted:
                self._replay_s = machine_clock.monotonic() - began
                steps = tuple(step for time, step in replay.played if time < flaw.statement.end)
                return steps, sql_lines(episode, replay.pauses, flaw, name)
        return None

    def _drop_steps(self) -> None:
        for set_of in map(attrgetter, ("session", "group", "unit")):

            def works(kept: tuple[str, ...], set_of: Callable[[Step], str] = set_of) -> bool:
                steps = self.best.steps
                return self._try_with(steps=tuple(step for step in steps if set_of(step) in (*kept, set_of(steps[-1]))))

            leave_out([*dict.fromkeys(map(set_of, self.best.steps))], works)

    def _drop_rows(self) -> None:
        leave_out(self.best.rows, lambda rows: self._try_with(rows=rows))

    def _simplify(self) -> None:
        """Try one server, text instead of prepared statements, and a table with fewer parts."""
        for changes in ({"node": ""}, {"is_prepared": False}):
            self._try_with(steps=tuple(_changed(step, changes) for step in self.best.steps))
        for unit in [step.unit for step in self.best.steps]:
            plain = (_changed(step, {"is_prepared": False}) if step.unit == unit else step for step in self.best.steps)
            self._try_with(steps=tuple(plain))
        self._try_with(options="")
        for name, part in self.best.first_shape.items():
            if name not in (HOME, PRIMARY, BY_ID) and (name.startswith("x") or not isinstance(part, Column)):
                self._try_with(without=(*self.best.without, name))


def _changed(step: Step, changes: dict[str, Any]) -> Step:
    return step._replace(action=replace(step.action, **changes)) if isinstance(step.action, Statement) else step
