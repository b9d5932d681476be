"""A run in numbers: outcomes, latencies, outages and recoveries, and the balances that a bank's reads saw."""

from pathlib import Path
from typing import Any, Final

import msgspec
import numpy as np
lazy import pandas as pd

from quorumquake.checkers.bank.columns import OLD_SNAPSHOT, PARTIAL, READ
from quorumquake.checkers.run.coverage import MOST_INFO
from quorumquake.checkers.run.outline import LongHistory
from quorumquake.checkers.run.stats import (
    NOTABLE_NS,
    Outage,
    measure_recovery,
    outages,
    outcomes,
    served_share,
    with_causes,
)
from quorumquake.checkers.run.upgrade import UPGRADE
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History

Frame = Any  # a ``pandas.DataFrame``, whose types pyright cannot follow
Series = Any  # a ``pandas.Series``

_STEPS: Final = 300  # points of a curve of balances
_ACCOUNTS: Final = 24  # accounts that are drawn


class Overview(msgspec.Struct):
    """A run in numbers. Operations that only read commits back after the run do not count.

    Attributes:
        ok, fail, info: client operations by outcome; ``info`` includes those that never completed.
        duration_ns: time of the last entry.
        faults: in the order of their start.
        steps: the steps of a rolling upgrade, in the same order. Each lasts until its node serves.
        served_share: the share of the time without outages, see ``checkers.run.stats``; None if no time passed.
        longest_outage: None if no time passed.
        outages: the outages longer than ``NOTABLE_NS``, in order.
    """

    ok: int
    fail: int
    info: int
    info_share: float
    duration_ns: int
    faults: list[InjectedFault]
    steps: list[InjectedFault]
    served_share: float | None
    longest_outage: Outage | None
    outages: list[Outage]

    @property
    def operations(self) -> int:
        """Number of client operations."""
        return self.ok + self.fail + self.info

    @property
    def causes(self) -> list[InjectedFault]:
        """The faults and the steps of an upgrade, both of which disturb the clients."""
        return sorted([*self.faults, *self.steps], key=lambda fault: fault.start_ns)

    @property
    def much_info(self) -> bool:
        """Whether too many operations have an unknown outcome for a valid verdict."""
        return self.info_share > MOST_INFO


def overview(history: History, threads: int = 0) -> Overview:
    """Summarise a history. ``threads`` is as for ``measure_recovery``."""
    outline = history.outline if isinstance(history, LongHistory) else None
    history = outline.skeleton if outline else history
    faults = faults_of(history)
    measure_recovery(faults, history, threads)
    found = outages(history, faults)
    if outline and all(outage.length <= NOTABLE_NS for outage in found):
        found = with_causes([outline.longest_gap], faults)
    return Overview(
        **(outline.outcomes() if outline else outcomes(history)),
        duration_ns=int(history.time[-1]) if history.n else 0,
        faults=[fault for fault in faults if fault.kind != UPGRADE],
        steps=[
            msgspec.structs.replace(fault, lasting=True) for fault in faults if fault.kind == UPGRADE and fault.targets
        ],
        served_share=served_share(history),
        longest_outage=max(found, key=lambda outage: outage.length, default=None),
        outages=[outage for outage in found if outage.length > NOTABLE_NS],
    )


def begin_of_epoch(history: History) -> int:
    """Return the time of the first entry if the history is an epoch after the first one; otherwise 0."""
    epoch = EpochFolder.at(Path(history.source.name))
    return int(history.time[0]) if epoch and epoch.number else 0


def completed(history: History) -> Frame:
    """Return the completed operations of the clients, one a row, by the index of their completion.

    Columns: ``f``, ``outcome``, ``end`` (time of the completion) and ``latency``, both in ns.
    """
    frame: Frame = history.to_frame()
    done = frame[(frame["process"] >= 0) & (frame["type"] != "invoke") & (frame["pair"] >= 0)]
    latency = done["time"] - history.time[done["pair"]]
    return done[["f"]].assign(outcome=done["type"], end=done["time"], latency=latency)


class Balances(msgspec.Struct):
    """What the successful reads of a bank saw.

    Attributes:
        totals: the sum of the balances in each read, by the time of its completion in ns.
        accounts: the balance of each account (columns) over time, at most ``_ACCOUNTS`` of them.
        left_out: number of accounts that are missing there.
    """

    totals: Series
    accounts: Frame
    left_out: int


def balances(history: History) -> Balances | None:
    """Return the totals and account balances that reads saw over time; None if this is no bank, or nothing was read."""
    if "balance" not in history.rows or "read" not in history.f_names:
        return None
    op = np.repeat(np.arange(history.n), np.diff(history.row_start))
    read = (history.type == OK_CODE) & (history.f == history.f_names.index("read"))
    flags = history.fields.get("flags", np.zeros(history.n, np.int64))
    read &= (flags & PARTIAL) == 0  # a sum of some accounts is no total
    is_read = read[op] & (history.rows.get("kind", READ) == READ)
    op, account, balance = op[is_read], history.rows["account"][is_read], history.rows["balance"][is_read]
    if not len(op):
        return None
    firsts = np.flatnonzero(np.diff(op, prepend=-1))
    totals: Series = pd.Series(np.add.reduceat(balance, firsts, dtype=np.int64), op[firsts])
    is_current = ((flags & OLD_SNAPSHOT) == 0)[op]
    accounts = np.sort(pd.unique(account[is_current]))
    is_drawn = is_current & np.isin(account, accounts[:_ACCOUNTS])
    reads, row = np.unique(op[is_drawn], return_inverse=True)
    cells = np.full((len(reads), len(accounts[:_ACCOUNTS])), np.nan)
    cells[row, np.searchsorted(accounts, account[is_drawn])] = balance[is_drawn]
    table: Frame = pd.DataFrame(cells, reads, accounts[:_ACCOUNTS]).ffill()
    table = table.iloc[np.unique(np.linspace(0, len(table) - 1, _STEPS).astype(int))] if len(table) else table
    return Balances(
        totals=totals.set_axis(history.time[totals.index]),
        accounts=table.set_axis(history.time[table.index]),
        left_out=max(len(accounts) - _ACCOUNTS, 0),
    )
