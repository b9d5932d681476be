"""Adds up the results of the epochs of a run. Its memory does not grow with their number."""

from collections import Counter
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.evidence import SHOWN_OF_EACH, merge
from quorumquake.checkers.incidents.diagnosis import MOST_INCIDENTS
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.store.old_reads import DROPPED
from quorumquake.harness.core.verdict import Anomaly, Incident, Validity, Verdict, exit_code, worst
from quorumquake.harness.records.results import AcceptedAnomaly, Results

_WARNINGS: Final = 20  # of all epochs
_COUNTED: Final = frozenset(  # the details of checkers that add up
    ("acknowledged", "read_back", "whole", "half", "denied", "shown", "stuck", "reads", "complete_reads",
     "transactions", "with_read_timestamp", "withdrawn", DROPPED)
)  # fmt: skip
ONCE_IS_ENOUGH: Final = "replicas"  # this checker asks whether the run has shown something
_WEIGHT: Final[Mapping[Validity, int]] = frozendict({True: 0, "unknown": 1, False: 2})


class Merger:
    """Merges the results of each epoch, and finally of the checkers of the whole run, into one ``Results``.

    Args:
        about: what is known of the run without a check.
    """

    def __init__(self, about: Results) -> None:
        self._about = about
        self._verdicts: dict[str, Verdict] = {}
        self._incidents: list[tuple[Incident, list[Anomaly]]] = []  # each with its proof
        self._known: dict[int | tuple[str, str], AcceptedAnomaly] = {}
        self._models: dict[str, Validity] | None = None

    def add(self, results: Results, epoch: int | None) -> None:
        """Add the results of an epoch, or those of the whole run."""
        about = self._about
        placed = {id(anomaly): _placed(anomaly, epoch) for anomaly in (*results.anomalies(), *results.accepted())}
        for verdict in results.verdicts:
            self._add_verdict(replace(verdict, anomalies=[placed[id(each)] for each in verdict.anomalies]), epoch)
        found = results.anomalies()
        for incident in results.incidents[: MOST_INCIDENTS - len(self._incidents)] if epoch is not None else ():
            here = replace(incident, details=[f"This was in epoch {epoch}.", *incident.details], epoch=epoch)
            self._incidents.append((here, [placed[id(found[at])] for at in incident.proof]))
        if results.lost and epoch is not None:
            about.lost = about.lost + results.lost if about.lost else results.lost
        for position, entry in enumerate(results.known):
            key = position if entry.until else (entry.anomaly, entry.text)  # an epoch has only its own shipped findings
            old = self._known.get(key) or replace(entry, count=0, anomalies=[])
            examples = [*old.anomalies, *(placed[id(each)] for each in entry.anomalies)]
            self._known[key] = replace(entry, count=old.count + entry.count, anomalies=examples[:SHOWN_OF_EACH])
        about.known = list(self._known.values())
        about.warnings = list(dict.fromkeys([*about.warnings, *results.warnings]))
        about.reach, about.costs = results.reach, results.costs
        about.crowding = about.crowding or results.crowding
        about.take_advisories(results)
        about.exceeds_assumptions |= results.exceeds_assumptions
        about.took_s += results.took_s
        if epoch is not None:
            del about.warnings[_WARNINGS:]
            self._models = results.models if self._models is None else _in_both(self._models, results.models)

    def _add_verdict(self, new: Verdict, epoch: int | None) -> None:
        if epoch is not None:
            new.note = f"epoch {epoch}: {new.note}" if new.note and new.valid is not True else new.note
            new.details = {name: value for name, value in new.details.items() if name in _COUNTED}
        old = self._verdicts.setdefault(new.checker, new)
        if old is new or (new.checker == ONCE_IS_ENOUGH and old.valid is True):
            return
        if new.checker == ONCE_IS_ENOUGH or (epoch is None and new.checker == Stats.name):
            self._verdicts[new.checker] = new
            return
        shown = Counter(anomaly.name for anomaly in old.anomalies)
        old.anomalies += [anomaly for anomaly in new.anomalies if shown[anomaly.name] < SHOWN_OF_EACH]
        if (_WEIGHT[new.valid], bool(new.note)) > (_WEIGHT[old.valid], bool(old.note)):
            old.note, old.doubts = new.note, new.doubts
        old.shortfall = all(each.shortfall for each in (old, new) if each.valid is not True) and (
            old.shortfall or new.shortfall
        )
        old.valid = worst([old.valid, new.valid])
        old.rest = worst([old.rest, new.rest])
        old.counts = dict(Counter(old.counts) + Counter(new.counts))
        old.models = _in_both(old.models, new.models)
        old.details |= {name: old.details.get(name, 0) + new.details[name] for name in _COUNTED & new.details.keys()}
        old.assumed = list(dict.fromkeys([*old.assumed, *new.assumed]))
        old.took_s += new.took_s

    def results(self, *, is_final: bool) -> Results:
        """Return the merged results so far. Unless ``is_final``, the verdict is at best unknown."""
        verdicts = list(self._verdicts.values())
        valid = merge(verdicts) if is_final else worst(["unknown", merge(verdicts)])
        results = replace(
            self._about,
            stage="judged" if is_final else self._about.stage,
            valid=valid,
            exit_code=int(exit_code(valid, interrupted=self._about.interrupted)),
            verdicts=verdicts,
            models={name: it if is_final or it is False else "unknown" for name, it in (self._models or {}).items()},
        )
        places = {id(anomaly): at for at, anomaly in enumerate(results.anomalies())}
        results.incidents = [
            replace(incident, proof=[places[id(each)] for each in proof if id(each) in places])
            for incident, proof in self._incidents
        ]
        return results


def _placed(anomaly: Anomaly, epoch: int | None) -> Anomaly:
    """Return the anomaly with the number of its epoch, also in the explanation; unchanged if ``epoch`` is None."""
    if epoch is None:
        return anomaly
    return replace(anomaly, explanation=f"{anomaly.name}: in epoch {epoch}, {anomaly.text}", epoch=epoch)


def _in_both(one: Mapping[str, Validity], other: Mapping[str, Validity]) -> dict[str, Validity]:
    """Merge two epochs' verdicts on models: each model gets the worse one, and a missing verdict is unknown."""
    return {name: worst([one.get(name, "unknown"), other.get(name, "unknown")]) for name in {**one, **other}}
