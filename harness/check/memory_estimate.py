"""Estimates the peak memory of a check and a report, and says so before they read a large history.

An estimate never refuses a file. The figures are bytes beyond what the command has at its start, for a valid history
and the default models. ``benchmarks/bench_memory.py`` compares them with measurements.
"""

import os
import random
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np

from quorumquake.harness.config.command_options import CheckOptions, HistoryOptions
from quorumquake.harness.config.epoch_sizes import why_no_epochs
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import harmless
from quorumquake.harness.history.source import Source
from quorumquake.harness.system.memory import ADDRESS_SPACE, GB, MB, Memory, Room, amount
from quorumquake.reports.terminal.console import say

REPORT: Final = 140 * MB  # pandas, matplotlib and the timeline, whose size has a limit
SMALL: Final = 1 << 20  # bytes of a history that is not worth an estimate

OFF: Final = "QUORUMQUAKE_NO_MEMORY_WATCH"  # for a workload whose check needs much less than the estimate

_SHARE: Final = 0.85  # of the available memory that the estimate may reach, since it can be too low
LEAST: Final = 32 * MB  # to end a run whose check takes less would not help
_LIBRARIES: Final = 200 * MB  # of address space, which they reserve and do not use
SIMULATED: Final = 700  # bytes that the simulated cluster keeps of each operation
_USUAL_NUMBERS: Final = 8  # of any operation: index, time, process and a value, in both entries

# The size of a history is guessed from a sample of its bytes, in any format and without parsing it.
_WINDOWS: Final = 256
_WINDOW: Final = 4 << 10  # bytes

# Each operation has one of these: its invocation; in a file without invocations, its process; in a table, its line.
_MARKS: Final = (re.compile(rb'invoke(?![\w-]|"\s*:)'), re.compile(rb'process"\s*:|:process\b'), re.compile(rb"\n"))


class Extent(NamedTuple):
    """The size of a history.

    Attributes:
        operations: an operation is an invocation and its completion.
        numbers: all numbers in the text. Unlike the bytes, they hardly depend on the format or on error messages.
    """

    operations: float
    numbers: float


def extent_of(source: Source) -> Extent:
    """Estimate the operations and numbers in a history from 1 MiB of samples, taken from all parts of the file."""
    if source.size <= _WINDOWS * _WINDOW:
        sample = source.read(0, source.size)
    else:
        step = source.size // _WINDOWS  # even steps could match a period of the file
        draw = random.Random(0)
        starts = (part * step + draw.randint(0, step - _WINDOW) for part in range(_WINDOWS))
        sample = b"".join(source.read(start, start + _WINDOW) for start in starts)
    scale = source.size / max(len(sample), 1)
    sample = sample.replace(b"\0", b"").lower()  # UTF-16
    is_digit = np.frombuffer(sample, np.uint8) - np.uint8(ord("0")) < 10
    numbers = int(np.count_nonzero(is_digit[1:] > is_digit[:-1]))
    operations = next(filter(None, (len(mark.findall(sample)) for mark in _MARKS)), 0)
    return Extent(operations * scale, numbers * scale)


class Cost(NamedTuple):
    """The bytes that a check takes for each operation, and for each number beyond those that all operations have."""

    operation: float
    number: float

    def of(self, extent: Extent) -> float:
        """Return the bytes of memory that the check of a history of this size takes."""
        further = max(extent.numbers - _USUAL_NUMBERS * extent.operations, 0)
        return self.operation * extent.operations + self.number * further


class Profile(NamedTuple):
    """The cost of a workload's runs, and how their history grows with the default options.

    Attributes:
        cost: more than that of its kind, since a run has more checkers.
        numbers: the numbers in each operation.
        growth: if reads return all that was written, the numbers that each operation adds to the mean of all.
    """

    cost: Cost
    numbers: float
    growth: float = 0

    def extent(self, operations: float) -> Extent:
        """Estimate the size of a history with so many operations: that count, and how many numbers its text has."""
        return Extent(operations, operations * (self.numbers + self.growth * operations))


OF_KINDS: Final[Mapping[str, Cost]] = frozendict({
    "list-append": Cost(800, 0),
    "rw-register": Cost(570, 30),
    "bank": Cost(100, 27),
    "bank-totals": Cost(400, 42),
    "register": Cost(375, 0),
    "kv": Cost(460, 0),
    "set": Cost(290, 115),
    "counter": Cost(230, 0),
    "queue": Cost(280, 0),
    "timestamps": Cost(280, 0),
    "lock": Cost(530, 0),
})
OF_WORKLOADS: Final[Mapping[str, Profile]] = frozendict({
    "append": Profile(Cost(500, 22), 45),
    "backup": Profile(Cost(500, 42), 44),
    "bank": Profile(OF_KINDS["bank"], 52),
    "cache": Profile(Cost(500, 48), 18),
    "counter": Profile(Cost(500, 53), 23),
    "escrow": Profile(Cost(500, 25), 27, 0.116),
    "http": Profile(Cost(900, 50), 13),
    "idempotent": Profile(Cost(500, 33), 20, 0.024),
    "ingest": Profile(Cost(500, 58), 8, 0.15),
    "ledger": Profile(Cost(500, 26), 12, 0.118),
    "levels": Profile(Cost(500, 52), 16),
    "payments": Profile(OF_KINDS["bank"], 38),
    "raw": Profile(Cost(2500, 0), 8),
    "recovery": Profile(Cost(500, 50), 17),
    "register": Profile(Cost(500, 45), 17),
    "replicas": Profile(Cost(500, 85), 19),
    "rw-register": Profile(Cost(500, 36), 24),
    "scans": Profile(Cost(500, 100), 40),
    "set": Profile(Cost(500, 51), 8, 0.11),
    "time-travel": Profile(Cost(500, 21), 26),
    "tso": Profile(Cost(300, 0), 7),
    "withdraw": Profile(Cost(500, 29), 18),
})
_ANY_WORKLOAD: Final = Profile(Cost(500, 50), 20)  # most of it is the checker of snapshots


def profile_of(workload: str) -> Profile:
    """Return a workload's coefficients for estimating history size and check memory; typical ones if it is unknown."""
    return OF_WORKLOADS.get(workload, _ANY_WORKLOAD)


def need_of_run(source: Source, workload: str) -> float:
    """Estimate the bytes of memory to check the history of a run; 0 if it is small."""
    return profile_of(workload).cost.of(extent_of(source)) if source.size >= SMALL else 0


def is_notable(need: float, room: Room | None) -> bool:
    """Return whether a need for memory deserves a message: above 1 GB, or above half of the available memory."""
    return need > GB or (room is not None and need > room.usable / 2)


def notice(work: str, need: float, limit: int | None = None) -> str:
    """Return a sentence on the memory for ``work``, such as ``checking FILE``; empty if it is not notable.

    ``need`` is the estimate, and ``limit`` the value of ``--check-memory``, both in bytes.
    """
    if not need:
        return ""
    room = Memory().room()
    if limit is not None and (room is None or limit < room.usable):
        room = Room(limit, 0, "within --check-memory")  # the least reserve is about what the process has now
    if not is_notable(need, room):
        return ""
    outlook = ", so it will probably not finish" if room is not None and need > room.usable else ""
    return f"{work} {needs(need, room)}{outlook}"


def warn_about_memory(path: Path, need: float, options: HistoryOptions | None) -> None:
    """Print a warning if ``need`` bytes are notable for a check, or for a report unless ``options`` are a check's."""
    if isinstance(options, CheckOptions):
        sentence = notice(f"the check of {path}", need, options.check_memory)
    else:
        sentence = notice(f"the report on {path}", need + REPORT if need else 0)
    if sentence:
        say(harmless(sentence))


def needs(need: float, room: Room | None) -> str:
    """Return a phrase such as ``needs about 3.1 GB of memory; 12 GB are available on this machine``."""
    available = "" if room is None else f"; {amount(room.usable)} are available {room.where}"
    return f"needs about {amount(need)} of memory{available}"


# The memory of a run that is not over.


def forecast(spec: RunSpec) -> str:
    """Return a sentence on the memory of a run that has not begun; empty if it is unknown or not notable.

    The memory of a run with epochs does not grow.
    """
    rate = _mean_rate(spec) * (1.5 if spec.payments else 1)  # with a read for two payments
    if not rate or spec.operations is not None or not why_no_epochs(spec) or os.environ.get(OFF):
        return ""
    profile = profile_of(spec.workload)

    def need_at(seconds: float) -> float:
        operations = rate * seconds
        of_cluster = SIMULATED * operations if spec.simulated else 0
        return profile.cost.of(profile.extent(operations)) + of_cluster

    room = None if spec.cluster_choice.in_kubernetes else Memory().room()  # the Job has its own memory
    return outlook(f"at {rate:,g} operations a second", need_at, spec.time_limit_s, room)


def _mean_rate(spec: RunSpec) -> float:
    """Return the planned rate on average; 0 if it starts without a limit."""
    mean = last = spec.first_rate or 0
    for change in spec.rates if last else ():
        mean += (change.rate - last) * max(1 - change.at / spec.time_limit_ns, 0)
        last = change.rate
    return mean


def overhead(room: Room | None) -> int:
    """Return the bytes of memory that the report and its libraries take, whatever the length of the run."""
    return REPORT + (_LIBRARIES if room is not None and room.where == ADDRESS_SPACE else 0)


def budget(room: Room) -> float:
    """Return the bytes of memory that a check may plan to use: the usable memory less overhead and a margin."""
    return (room.usable - overhead(room)) * _SHARE


def outlook(basis: str, need_at: Callable[[float], float], limit_s: float, room: Room | None) -> str:
    """Return a sentence on the memory for a run's check, with advice if it will not fit; empty if it is not notable.

    Args:
        basis: the first words, which say what the forecast rests on.
        need_at: returns the bytes of memory for a run of so many seconds.
        limit_s: the time limit of the run.
        room: the available memory; None if it is unknown.
    """
    need = need_at(limit_s)
    fits = room is None or need <= budget(room)
    if need < LEAST or (fits and not is_notable(need + overhead(room), room)):
        return ""
    sentence = f"{basis}, the check of this run {needs(need + overhead(room), room)}"
    if fits or room is None:
        return sentence
    low, high = 0.0, limit_s
    while high - low > 0.5:
        middle = (low + high) / 2
        low, high = (middle, high) if need_at(middle) <= budget(room) else (low, middle)
    advice = f"--time-limit {_rounded_down(low)} would fit" if low >= 2 else "it needs more memory"
    return f"{sentence}. The run will probably end early; {advice}"


def _rounded_down(seconds: float) -> str:
    """Return 90 % of ``seconds``, rounded down, as a time limit such as ``12m``. The rest is a safety margin."""
    seconds *= 0.9
    unit, name = next((scale for scale in ((3600, "h"), (60, "m")) if seconds >= 5 * scale[0]), (1, "s"))
    return f"{int(seconds // unit)}{name}"
