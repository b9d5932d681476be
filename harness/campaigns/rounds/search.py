"""The loop of a search on real servers: gives each idle machine a round, and records the rounds that end."""

from __future__ import annotations

import io
import math
import time
import zipfile
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from pathlib import Path
from typing import Final

from quorumquake.harness.campaigns.processes import is_stopping
from quorumquake.harness.campaigns.rounds.draw import draw_recipe, next_length_s, states_of
from quorumquake.harness.campaigns.rounds.findings import anomaly_groups, deserves_folder, why_no_data
from quorumquake.harness.campaigns.rounds.machines import TICK_S, Machine
from quorumquake.harness.campaigns.rounds.one_round import RoundOrder, RoundResult, run_round
from quorumquake.harness.campaigns.rounds.tally import PROGRAMS, Round, SearchTally, write_tally
from quorumquake.harness.config.command_options import ExploreOptions
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.history.kept_data import keep_no_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.console import say
from quorumquake.reports.many_runs import verdict_of

_TIME_LIMIT_S: Final = 3600  # if neither --runs nor --time-limit nor --until-found limits the search
_FAILED_STARTS: Final = 3  # in a row; then a machine gets no further round


class RoundSearch:
    """Carries out rounds until a limit is reached. The limits count from now on, also if the tally has rounds.

    Args:
        folder: the folder of the search.
        tally: the search so far. Each round is added to it, and saved at once.
        options: the limits.
        nemeses: the nemeses to draw from.
        accepted: the entries of ``--known``.
    """

    def __init__(
        self,
        folder: Path,
        tally: SearchTally,
        options: ExploreOptions,
        nemeses: Sequence[str],
        accepted: tuple[KnownAnomaly, ...],
    ) -> None:
        self._folder = folder
        self._tally = tally
        self._options = options
        self._nemeses = nemeses
        self._accepted = accepted
        self._earlier = len(tally.rounds)
        usual_limit_s = math.inf if options.runs or options.until_found else _TIME_LIMIT_S
        self._deadline = time.monotonic() + (options.time_limit_s or usual_limit_s)
        self._running: dict[Machine, Future[RoundResult]] = {}
        self._failed_starts: Counter[Machine] = Counter()

    def carry_out(self, machines: Sequence[Machine]) -> None:
        """Search on these machines, and go on without those that fail.

        Raises:
            EnvironmentFailure: no machine is left, or the folder of the search cannot be written.
        """
        usable = list(machines)
        while self._running or self._wants_round():
            for machine in usable:
                if machine not in self._running and self._wants_round():
                    self._running[machine] = machine.submit(run_round, self._next_order(machine))
            wait(self._running.values(), TICK_S, FIRST_COMPLETED)
            for machine in list(self._running):
                if problem := self._collect(machine):
                    usable.remove(machine)
                    if not usable:
                        raise EnvironmentFailure(problem)
                    say(f"going on without {machine.address}: {problem}")

    def _wants_round(self) -> bool:
        """Return whether the limits allow a further round to begin."""
        rounds = self._tally.rounds[self._earlier :]
        if is_stopping() or time.monotonic() >= self._deadline:
            return False
        if self._options.until_found and any(each.code == ExitCode.ANOMALY for each in rounds):
            return False
        return self._options.runs is None or len(rounds) + len(self._running) < self._options.runs

    def _next_order(self, machine: Machine) -> RoundOrder:
        """Draw and announce the next round, which ``machine`` will carry out."""
        tally = self._tally
        tally.drawn += 1
        write_tally(self._folder, tally)
        recipe = draw_recipe(tally, tally.drawn, self._nemeses)
        length_s = self._options.round_time_s or next_length_s(tally.rounds)
        where = f" on {machine.address}" if machine.address else ""
        words = [recipe.workload]
        if recipe.workload != PROGRAMS:
            words += ["--nemesis", ",".join(recipe.nemeses) or "none", *recipe.choices()]
        say(f"round {tally.drawn}{where}, {length_s:g} s: {' '.join(words)}")
        scratch = None if machine.address else str(self._folder)
        return RoundOrder(
            tally.drawn, recipe, length_s, tally.given, self._accepted, scratch, anomaly_groups(tally.rounds)
        )

    def _collect(self, machine: Machine) -> str:
        """Record the round of a machine if it has ended. Return why the machine is unusable; empty if it is usable."""
        future = self._running.pop(machine)
        try:
            result = machine.poll(future)
        except KeyboardInterrupt:
            return ""
        except Exception as error:  # noqa: BLE001 (the other machines go on)
            return describe(error)[0]
        if result is None:
            self._running[machine] = future
            return ""
        ended = result.ended
        if ended.code == ExitCode.INTERRUPTED:
            return ""
        if ended.code == ExitCode.ENVIRONMENT and not result.archive:  # no server ran, so this says nothing on TiKV
            say(f"round {ended.number} did not begin: {ended.symptoms[0].summary}")
        else:
            self._record(result)
        self._failed_starts[machine] = 0 if ended.testing_s or not ended.symptoms else self._failed_starts[machine] + 1
        if self._failed_starts[machine] >= _FAILED_STARTS:
            return f"{_FAILED_STARTS} rounds in a row did not begin: {ended.symptoms[0].summary}"
        return ""

    def _record(self, result: RoundResult) -> None:
        """Add a round to the tally, keep its run folder if a finding needs it, and print its verdict."""
        ended = result.ended
        earlier = list(self._tally.rounds)
        self._tally.rounds.append(ended)  # first, so that a full disk cannot hide an anomaly
        if result.archive and deserves_folder(ended, earlier):
            with zipfile.ZipFile(io.BytesIO(result.archive)) as archive:
                archive.extractall(self._folder / result.folder_name)
            ended.folder = result.folder_name
            kept = RunFolder(self._folder / ended.folder)
            if kept.data.exists() and (reason := why_no_data(ended.symptoms, anomaly_groups(earlier))):
                keep_no_data(kept, reason)  # another machine has found the same meanwhile
        write_tally(self._folder, self._tally)
        self._announce_end(ended, earlier)

    def _announce_end(self, ended: Round, earlier: Sequence[Round]) -> None:
        new_states = count(len(states_of(ended).difference(*map(states_of, earlier))), "new state")
        faults = count(sum(ended.faults.values()), "verified fault")
        say(f"round {ended.number}: {verdict_of(ended.code)}; {faults}, {new_states}")
        for symptom in ended.symptoms:
            say(f"  {symptom.name}: {printable(symptom.summary)}")
        if ended.folder:
            say(f"  kept in {self._folder / ended.folder}")
