"""The trials of a search on real servers: draws a round for each idle machine, and records the rounds that end."""

import io
import math
import zipfile
from collections import Counter
from collections.abc import Callable
from dataclasses import KW_ONLY, InitVar, dataclass
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.campaigns.loop import Counted, Source, WorkerFailure
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.campaigns.workers import ProcessKilled, Worker
from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.corpus import Corpus
from quorumquake.harness.explore.rounds.draw import draw_next, untried_sorts
from quorumquake.harness.explore.rounds.groups import anomaly_groups, deserves_folder, why_no_data
from quorumquake.harness.explore.rounds.guide import Guide, new_states
from quorumquake.harness.explore.rounds.left_out import without_triggers
from quorumquake.harness.explore.rounds.length import length_within, saved_for_shrinking_s
from quorumquake.harness.explore.rounds.one_round import RoundResult, run_round
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.explore.rounds.time_limit import TimeLimit
from quorumquake.harness.history.kept_data import keep_no_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.nemesis.registry import FAILPOINTS
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.document.model import LONGEST_TEXT
from quorumquake.reports.document.wrapping import COLUMNS, first_sentences
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.known_matches import entries_of

_LINES: Final = 5  # of an explanation between the rounds; the report has the rest
_FAILED_STARTS: Final = 3  # in a row; then a machine gets no further round


@dataclass(eq=False)
class Rounds(Source[RoundResult]):
    """Draws the next rounds of a search, and adds each ended round to its tally.

    Args:
        folder: the folder of the search.
        tally: the search so far.
        length_s: the length of each round; None adapts the length to the overhead.
        accepted: the entries of ``--known``.
        corpus: the corpus of ``--corpus``, if any.
        version: the version that TiKV reports; empty: use the tag of its image.
        limit: says which rounds still fit, and when to cut one off. The first round begins in any case.
        jobs: how many rounds run at a time.
    """

    folder: Path
    tally: RoundsTally
    length_s: float | None
    accepted: tuple[KnownAnomaly, ...]
    corpus: Corpus | None = None
    _: KW_ONLY
    version: str = ""
    limit: InitVar[TimeLimit | None] = None
    jobs: int = 1

    def __post_init__(self, limit: TimeLimit | None) -> None:
        self._limit = limit or TimeLimit()
        self._drawn = 0
        self._running: dict[int, Round] = {}  # as they are planned, by their places in the loop
        self._failed_starts: Counter[Worker] = Counter()
        self._prepared: set[str] = set()  # the addresses of the machines on which a round has tested
        self._add_failpoints()  # a resumed search knows its build already

    def draw(self, worker: Worker) -> Callable[[], RoundResult] | None:
        """Draw and announce the next round, if one fits into the time."""
        tally = self.tally
        corpus = self.corpus.rounds if self.corpus else ()
        left_s = self._limit.left_s
        running = list(self._running.values())
        limit_s = left_s if self._drawn else math.inf
        recipe = draw_next(tally, running, corpus, self.version, left_s=limit_s, length_s=self.length_s)
        if recipe is None:
            return None
        recipe = without_triggers(recipe, tally)
        sort = sort_of(recipe)
        waiting = sum(not tally.sorts_drawn.get(other.name) for other in untried_sorts(tally, self.version))
        length_s = self.length_s or length_within(sort, tally.rounds, left_s, waiting // self.jobs)
        scratch = None if worker.address else str(self.folder)
        given, groups = tally.given_to_all, anomaly_groups(tally.rounds)
        order = RoundOrder(tally.drawn, recipe, length_s, given, self.accepted, scratch, groups, self.version)
        order = replace(order, length_s=sort.length_s(order), left_s=left_s, lockstep=tally.lockstep)
        order = replace(order, shrink_s=saved_for_shrinking_s(tally.rounds) / self.jobs)
        order = replace(order, changed_code=tally.changed_code, cut_off_s=self._limit.until_cut_off_s)
        self._running[self._drawn] = Round(order.number, recipe, ExitCode.UNKNOWN, testing_s=order.length_s)
        self._running[self._drawn].is_first_on_machine = worker.address not in self._prepared
        self._drawn += 1
        where = f" on {worker.address}" if worker.address else ""
        words = [recipe.workload, "--nemesis", ",".join(recipe.nemeses) or "none", *sort.phrases(recipe)]
        say(f"round {tally.drawn}{where}, {order.length_s:g} s: {' '.join(words)}")
        if recipe.component:
            say(f"  for {recipe.component}")
        if recipe.purpose:
            say(f"  {_in_short(recipe.purpose)}")
        return partial(run_round, order)

    def record(self, place: int, outcome: RoundResult, worker: Worker) -> Counted:
        """Add a round that has begun to the tally, and stop using a machine on which rounds fail to begin."""
        planned = self._running.pop(place)
        ended = outcome.ended
        self._note_lateness(outcome)
        if ended.code == ExitCode.INTERRUPTED:
            return Counted.NOT
        ended.is_first_on_machine = planned.is_first_on_machine
        if ended.testing_s:
            self._prepared.add(worker.address)
        # A round whose servers never started says nothing about TiKV.
        has_begun = ended.code != ExitCode.ENVIRONMENT or outcome.archive
        if has_begun:
            self._record(outcome)
        else:
            say(f"round {ended.number} did not begin: {ended.findings[0].summary}")
        self._failed_starts[worker] = 0 if ended.testing_s or not ended.findings else self._failed_starts[worker] + 1
        if self._failed_starts[worker] >= _FAILED_STARTS:
            raise WorkerFailure(f"{_FAILED_STARTS} rounds in a row did not begin: {ended.findings[0].summary}")
        if not has_begun:
            return Counted.NOT
        return Counted.FOUND if ended.code == ExitCode.ANOMALY else Counted.ENDED

    def _note_lateness(self, result: RoundResult) -> None:
        ended, limit = result.ended, self._limit
        if result.is_cut_off and ended.code == ExitCode.INTERRUPTED:
            limit.cut_off.append(ended.number)
            say(f"round {ended.number}: the time limit has cut it off, so it does not count")
        if result.waited_for:
            limit.reasons.append(f"in round {ended.number} {result.waited_for}")
        elif ended.code == ExitCode.ANOMALY and limit.left_s < 0:
            limit.reasons.append(f"round {ended.number} kept the evidence of a finding")

    def record_loss(self, place: int, error: Exception) -> None:
        """Stop using the machine whose round was lost."""
        del self._running[place]
        hint = "; `quorumquake cluster clean` removes its cluster" if isinstance(error, ProcessKilled) else ""
        raise WorkerFailure(describe(error)[0] + hint)

    def save(self) -> None:
        """Write the tally, and this search's part of the corpus."""
        write_tally(self.folder, self.tally)
        if self.corpus:
            self.corpus.save(self.folder, self.tally.rounds)

    def _record(self, result: RoundResult) -> None:
        """Add a round to the tally, keep its run folder if a finding needs it, and print its verdict."""
        ended = result.ended
        earlier = list(self.tally.rounds)
        ended.states = Guide(earlier).uncommon(ended.states)
        self.tally.rounds.append(ended)  # first, so that a full disk cannot hide an anomaly
        if result.archive and deserves_folder(ended, earlier):
            with zipfile.ZipFile(io.BytesIO(result.archive)) as archive:
                archive.extractall(self.folder / result.folder_name)
            ended.folder = result.folder_name
            kept = RunFolder(self.folder / ended.folder)
            if kept.data.exists() and (reason := why_no_data(ended.findings, anomaly_groups(earlier))):
                keep_no_data(kept, reason)  # another machine has found the same meanwhile
        self._announce_end(ended)
        self._add_failpoints()

    def _add_failpoints(self) -> None:
        has_failpoints = any(round_.has_failpoints for round_ in self.tally.rounds)
        if has_failpoints and "nemesis" not in self.tally.given and FAILPOINTS not in self.tally.nemeses:
            self.tally.nemeses += (FAILPOINTS,)
            say(f"this build of TiKV has failpoints, so the search also draws {FAILPOINTS}")

    def _announce_end(self, ended: Round) -> None:
        states = count(len(new_states(self.tally.rounds)[-1]), "new state")
        faults = count(sum(ended.faults.values()), "verified fault")
        say(f"round {ended.number}: {verdict_of(ended.code)}; {faults}, {states}")
        if ended.crowding:
            say(f"  the machine was crowded: {ended.crowding}")
        for finding in ended.findings:
            say(f"  {finding.name}: {_in_short(finding.summary)}")
            if finding.recognised:
                say(f"  {printable(finding.recognised.sentence, LONGEST_TEXT)}")
        for entry in entries_of([ended.known]):
            if entry.covers:
                say(f"  accepted: {entry.name}")
        if ended.folder:
            say(f"  kept in {self.folder / ended.folder}")


def _in_short(text: str) -> str:
    return printable(first_sentences(text, COLUMNS, _LINES), LONGEST_TEXT)
