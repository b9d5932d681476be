"""Puts into words what the history proves about a group of cases."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from quorumquake.checkers.incidents.coincidences import cuts_off, seconds
from quorumquake.checkers.incidents.losses import noun_of
from quorumquake.checkers.incidents.symptoms import (
    FAILED_WRITE,
    LOST_UPDATE,
    STALE_READS,
    TIMESTAMPS,
    SymptomCase,
    SymptomGroup,
    is_whole,
)
from quorumquake.checkers.incidents.versions import Key, TracedVersions
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.text import abridged, count, duration, listed, printable, upper_first
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.core.verdict import NamedStores
from quorumquake.harness.history.faults import InjectedFault

_NAMED: Final = 6  # keys or accounts
_STORES: Final = 3
_HOW: Final = frozendict({True: "much", False: "little"})


def has_times(time: Longs) -> bool:
    """Whether the column ``time`` holds real times. Some histories have none, or only count their entries."""
    return len(time) > 0 and int(time[-1] - time[0]) > max(MILLISECOND, 100 * len(time))


def keys_of(cases: Iterable[SymptomCase]) -> list[Key]:
    """Return the keys of the cases, in order."""
    keys = {key for case in cases for key in case.keys if key is not None}
    return sorted(keys, key=lambda key: (0, key, "") if type(key) is int else (1, 0, str(key)))


def stores_of(cases: Iterable[SymptomCase]) -> Counter[str]:
    """Count for each store the cases in which it certainly answered for one of the keys."""
    return Counter(store for case in cases for store in _answered(case))


def _answered(case: SymptomCase) -> list[str]:
    if len(case.txn.stores) == 1:
        return list(case.txn.stores)
    return list(dict.fromkeys(case.txn.store_of[key] for key in case.keys if key in case.txn.store_of))


class IncidentNarrator:
    """Writes the sentences of incidents. ``whole`` says that all operations were looked at, so counts are exact."""

    def __init__(self, versions: TracedVersions, time: Longs, faults: Sequence[InjectedFault], *, whole: bool) -> None:
        self._versions = versions
        self._time = time
        self._faults = faults
        self._at_least = "" if whole else "at least "
        self._is_whole = whole
        self._undecided = list(versions.undecided())
        self._is_bank = any(txn.money for txn in versions.txns)

    def sentences(self, group: SymptomGroup) -> list[str]:
        """Describe a group of cases: return the main sentence, followed by sentences with details."""
        if group.kind == STALE_READS:  # its sentence may begin with the name of a store, which keeps its case
            return self._completed(group, self._stale(group.cases))
        describe = {TIMESTAMPS: self._timestamps, FAILED_WRITE: self._failed}.get(group.kind)
        main, *details = (describe or (self._lost if group.cases[0].lost else self._forks))(group.cases)
        return self._completed(group, [upper_first(main), *details])

    def named_stores(self, group: SymptomGroup) -> NamedStores | None:
        """Return the stores that the main sentence on stale reads names; None if it names none."""
        stores, are_suspects = self._stores_to_name(group.cases) if group.kind == STALE_READS else ([], False)
        if not stores:
            return None
        return NamedStores(stores, are_suspects, self._completed(group, [self._returned(group.cases)])[0])

    def _completed(self, group: SymptomGroup, found: list[str]) -> list[str]:
        """Add the cause and the consequence of a group to its phrases, and make sentences of them."""
        if group.kind == LOST_UPDATE and group.cases[0].lost:
            most = "" if all(case.raced for case in group.cases) else "in most cases, "
            found[0] += f": {most}concurrent transactions updated the same version"
        if group.led_to:
            lost, *more = self._lost(group.led_to)
            found = [f"{found[0]}; {lost}", *found[1:], *more]
        return [f"{sentence}." for sentence in found if sentence]

    def _lost(self, cases: Sequence[SymptomCase]) -> list[str]:
        whole = sum(map(is_whole, cases))
        partly = " in part" if all(map(self._is_partial, cases)) else ", wholly or in part"
        how = "" if whole == len(cases) else partly
        is_open = any(cases[0].txn.end <= txn.end <= cases[-1].txn.end for txn in self._undecided)
        many = self._count(cases, "acknowledged")
        if is_open and self._is_whole:
            many = f"at least {many}"
        main = f"{many}{self._when(cases)} {'is' if len(cases) == 1 else 'are'} lost{how}"
        mixed = f"; {whole:,} of the {len(cases):,} left no write at all" if 0 < whole < len(cases) else ""
        lack = f"The final reads lack {_their(cases)} writes{self._keys(' to', cases)}{mixed}"
        return [main, lack, *self._money(cases)]

    def _is_partial(self, case: SymptomCase) -> bool:
        """Whether the final reads certainly hold another write of the transaction."""
        kept = [self._versions.kept.get(key) for key in case.txn.writes]
        return any(version and version.certain and case.txn in version.writers for version in kept)

    def _forks(self, cases: Sequence[SymptomCase]) -> list[str]:
        main = f"{self._count(cases, 'acknowledged')}{self._when(cases)} replaced a version"
        return [f"{main} that a concurrent one replaced, too", self._keys("This concerns", cases)]

    def _failed(self, cases: Sequence[SymptomCase]) -> list[str]:
        main = f"{self._count(cases)}{self._when(cases)} {'was' if len(cases) == 1 else 'were'} reported as failed"
        money = _moved(cases) if self._is_bank else ""
        shown = self._keys("Reads showed this in", cases)
        return [f"{main}, but other operations read {_their(cases)} writes", shown, money]

    def _timestamps(self, cases: Sequence[SymptomCase]) -> list[str]:
        many = f"{self._at_least}{count(len(cases), 'operation')}{self._when(cases)}"
        return [f"{many} got a lower timestamp than an operation that had ended before"]

    def _outdated(self, cases: Sequence[SymptomCase]) -> str:
        """Say what stale reads returned. A value is out of date since the write that it lacks was acknowledged."""
        absent = [key in case.txn.absent for case in cases for key in case.keys]
        if any(absent):
            return "no record for accounts that exist" if all(absent) else "outdated values or none"
        ages = [self._time[c.txn.begin] - self._time[w.end] for c in cases for w in c.others if c.txn.fresh]
        age = int(max(ages, default=0)) if has_times(self._time) and self._is_whole else 0
        if len(absent) == 1:
            return f"a value {duration(age)} out of date" if age >= MILLISECOND else "an outdated value"
        return f"values up to {duration(age)} out of date" if age >= MILLISECOND else "outdated values"

    def _reads(self, cases: Sequence[SymptomCase]) -> str:
        return f"{self._at_least}{count(len(cases), 'read')}{self._when(cases)}"

    def _returned(self, cases: Sequence[SymptomCase]) -> str:
        return upper_first(f"{self._reads(cases)} returned {self._outdated(cases)}")

    def _stores_to_name(self, cases: Sequence[SymptomCase]) -> tuple[list[str], bool]:
        """Return the few stores that answered all stale reads and False, or else their only suspect and True."""
        stores = stores_of(cases)
        if len(stores) <= _STORES and all(map(_answered, cases)):
            return sorted(stores), False
        suspects = self._suspects(cases, [case for case in cases if case.txn.stores])
        return (suspects, True) if len(suspects) == 1 and stores.keys() <= set(suspects) else ([], False)

    def _stale(self, cases: Sequence[SymptomCase]) -> list[str]:
        stores = stores_of(cases)
        keys = self._keys("This concerns", cases)
        blamed, are_suspects = self._stores_to_name(cases)
        if blamed and not are_suspects:
            who = listed([printable(store, 40) for store in blamed])
            cut = " while it was cut off" if len(stores) == 1 and self._was_cut_off(*stores, cases=cases) else ""
            return [f"{who} answered {self._reads(cases)} with {self._outdated(cases)}{cut}", keys]
        named = [case for case in cases if case.txn.stores]
        suspects = self._suspects(cases, named)
        if are_suspects:
            which = f"all {len(named):,} that name their stores" if len(named) > 1 else "the one that names its stores"
            if len(named) == len(cases):
                which = "each" if len(cases) > 1 else "it"
            cut = ", while it was cut off" if self._was_cut_off(*suspects, cases=named) else ""
            main = f"{self._returned(cases)}; {printable(suspects[0], 40)} took part in {which}{cut}"
            certain = f"It gave the outdated value in at least {stores.total():,}" if stores else ""
            return [main, certain, "A read of several stores does not record which of them gave a value", keys]
        each = [f"{printable(store, 40)} at least {number:,}" for store, number in stores.most_common(_NAMED)]
        who = f"Of these reads, {listed(each).replace(' at least', ' answered at least', 1)}" if each else ""
        if not each and suspects and len(named) == len(cases):
            asked = listed([printable(store, 40) for store in suspects[:_NAMED]])
            who = f"{'It' if len(cases) == 1 else 'Each'} asked {asked}"
        return [self._returned(cases), who, keys]

    def _suspects(self, cases: Sequence[SymptomCase], named: Sequence[SymptomCase]) -> list[str]:
        """Return the stores that may have served the stale reads in ``cases``.

        These are the stores that every case in the subset ``named`` asked. Only one is returned if a fault or the
        correct reads single it out.
        """
        common = set.intersection(*(set(case.txn.stores) for case in named)) if named else set()
        stale = {case.txn for case in cases}
        newer = {(key, write) for case in cases for key, write in zip(case.keys, case.others, strict=True)}
        right = [txn for read in newer for txn in self._versions.readers.get(read, ()) if txn not in stale]
        alone = common.difference(*(txn.stores for txn in right if txn.end <= cases[-1].txn.end))
        cut_off = {store for store in common if self._was_cut_off(store, cases=named)}
        return sorted(next((found for found in (cut_off, alone) if len(found) == 1), common))

    def _was_cut_off(self, store: str, *, cases: Sequence[SymptomCase]) -> bool:
        """Whether each of the operations ran while this store was cut off."""
        cuts = [fault for fault in self._faults if cuts_off(fault, store)]
        spans = [(self._time[case.txn.begin], self._time[case.txn.end]) for case in cases]
        return all(any(cut.start_ns <= begin and end <= cut.end_ns for cut in cuts) for begin, end in spans)

    def _money(self, cases: Sequence[SymptomCase]) -> list[str]:
        """Say what the lost writes mean for the balances."""
        if not self._is_bank:
            return []
        off: Counter[Key] = Counter()
        for case in cases:
            off.update({key: -case.txn.money[key] for key in case.keys})
        largest = sorted((key for key in off if off[key]), key=lambda key: -abs(off[key]))
        parts = [f"account {key} has {abs(off[key]):,} too {_HOW[off[key] > 0]}" for key in sorted(largest[:_NAMED])]
        if others := len(largest[_NAMED:]):
            parts.append(f"{count(others, 'more account is', 'more accounts are')} off")
        moved = _moved(cases)
        total = off.total()
        net = f"In sum, {abs(total):,} {'appeared' if total > 0 else 'vanished'}" if total else ""
        return [f"{moved}; without these writes, {listed(parts)}" if parts else moved, net]

    def _count(self, cases: Sequence[SymptomCase], adjective: str = "") -> str:
        noun = f"{adjective} {noun_of(cases)}".lstrip()
        return f"{self._at_least}{count(len(cases), noun)}"

    def _when(self, cases: Sequence[SymptomCase]) -> str:
        if not has_times(self._time):
            return ""
        first, last = (seconds(int(self._time[case.txn.end])) for case in (cases[0], cases[-1]))
        return f" at {first}" if first == last else f" between {first} and {last}"

    def _keys(self, before: str, cases: Sequence[SymptomCase]) -> str:
        """Name the keys of the cases after the text ``before``: ``to accounts 1 and 4``. Empty if there are no keys."""
        keys = keys_of(cases)
        names = abridged([printable(key, 40) for key in keys], _NAMED)
        noun = "account" if self._is_bank else "key"
        if len(keys) > 1:
            noun += "s"
        return f"{before} {noun} {listed(names)}" if keys else ""


def _their(cases: Sequence[SymptomCase]) -> str:
    return "its" if len(cases) == 1 else "their"


def _moved(cases: Sequence[SymptomCase]) -> str:
    amount = sum(max(case.txn.money.values()) for case in cases)
    return f"Its amount was {amount:,}" if len(cases) == 1 else f"Their amounts add up to {amount:,}"
