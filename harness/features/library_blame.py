"""What the check of a run adds if a driver runs its library: the library's mistakes, and who is to blame for what."""

import contextlib
from functools import partial

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.evidence import merge, run_checks
from quorumquake.checkers.known import first_of_each
from quorumquake.checkers.library.blame import Causes, blames_cluster, shift_blame
from quorumquake.checkers.library.mistakes import LibraryMistakes, judge_tap, mistakes_in
from quorumquake.checkers.library.review import Review
from quorumquake.checkers.models import together
from quorumquake.harness.check.one_history import acceptable_names
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.verdict import Verdict, worst
from quorumquake.harness.feature import CheckCase, Feature, Stage
from quorumquake.harness.history.epoch_folder import common_history, epochs_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.library import Mistake
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Code, Paragraph, Section, folded
from quorumquake.reports.statistics.overview import Overview


class LibraryBlame(Feature):
    """Reports the mistakes of a library, and keeps the anomalies that they can explain from blaming TiKV."""

    stage = Stage.LAST_WORD
    amends_early = True

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.library is not None

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        """Judge the library before the other checkers run, because their intermediate results need its mistakes."""
        library = self.spec.library
        assert library is not None
        self._review = Review(mistakes_in(case.history))
        noted = self._review.upheld
        self._causes: Causes | None = None
        self._own = run_checks([LibraryMistakes(library.title, noted)], case.history, case.context)
        self._own.append(judge_tap(noted, has_tap=library.has_relay))
        self._own += self._review.verdicts()
        if any(mistake.harm != "none" for _, mistake in noted):
            case.context.known |= frozenset(ANOMALIES)  # the first anomalies of a name may all be the client's
        return checkers

    def amend(self, results: Results, case: CheckCase) -> Results:
        verdicts = [*results.verdicts, *self._own]
        if any(map(blames_cluster, verdicts)):
            if self._causes is None:
                noted, spoiled = self._review.upheld, self._review.spoiled
                elsewhere = _noted_elsewhere(case)
                self._causes = Causes(case.history, noted, elsewhere, is_whole=case.is_whole, spoiled=spoiled)
            verdicts = shift_blame(verdicts, self._causes, case.context)
        verdicts.sort(key=lambda verdict: not blames_cluster(verdict))  # reports begin with the first anomaly
        return replace(
            results,
            valid=worst(["unknown", merge(verdicts)]),  # for intermediate results; the final ones are merged again
            models=together(verdict.models for verdict in verdicts),
            verdicts=[self._shortened(verdict) for verdict in verdicts],
        )

    def _shortened(self, verdict: Verdict) -> Verdict:
        """Return a verdict with the usual number of explained anomalies, unless ``--known`` must compare them all."""
        if acceptable_names(self.spec).isdisjoint(verdict.counts):
            return replace(verdict, anomalies=first_of_each(verdict.anomalies))
        return verdict


def _noted_elsewhere(case: CheckCase) -> list[Mistake]:
    """Return the library's mistakes in the other histories of a long run. An epoch gets only the overlapping ones."""
    folder = case.folder
    if folder is None or not folder.is_long:
        return []
    if case.is_whole:
        openers = [epoch.open for epoch in epochs_of(folder)]
    else:
        own = case.history.op(int(np.argmax(case.history.process >= 0))).epoch
        openers = [epoch.open for epoch in epochs_of(folder) if abs(epoch.number - own) == 1]
        openers.append(partial(Source.open, common_history(folder)))
    found: list[Mistake] = []
    for open_source in openers:
        with contextlib.suppress(UsageError):  # it is still empty, or its own check reports the damage
            upheld = Review(mistakes_in(History.load(open_source()))).upheld
            found += [mistake for _, mistake in upheld if mistake.harm != "none"]
    return found


def mistake_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section on the mistakes of the client library, if it made any."""
    own = (verdict for verdict in results.verdicts if verdict.checker == LibraryMistakes.name)
    mistakes = [anomaly for verdict in own for anomaly in verdict.anomalies]
    blocks = [block for mistake in mistakes for block in (Paragraph(mistake.explanation), Code(mistake.lines or ()))]
    gist = "one example of each kind; TiKV is not to blame for these"
    return [folded("client", "Mistakes of the client", gist, blocks, is_open=True)]
