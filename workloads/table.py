"""A bank whose accounts are the rows of a table of TiDB, read through the coprocessor.

Its transfers and its reads of all accounts are those of the bank, and have the bank's checkers.
``harness/table/`` adds the checker of the selects, and the in-memory engine.
"""

import itertools
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import READ_TABLES, Store
from quorumquake.harness.core.generators import phases
from quorumquake.harness.core.interfaces import Generator, WorkloadOption
from quorumquake.harness.core.op import READ, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.table.keys import index_key
from quorumquake.harness.records.table.selects import SELECT, TABLE, Query, is_select
from quorumquake.workloads.bank import Bank, FinalBankReads
from quorumquake.workloads.parts.bank_record import initial_record
from quorumquake.workloads.parts.base import TARGETS, accounts_option, read_share
from quorumquake.workloads.parts.setup import write_initial
from quorumquake.workloads.parts.table_client import INDEX_VALUE, RowCodec, RowKeys, TableClient
from quorumquake.workloads.parts.table_queries import EVERYTHING, Queries, for_replicas

LOOKUPS: Final = "lookups"
MIN_LOOKUPS: Final = "min_lookups"
ENGINE_MB: Final = "engine_mb"

_BANK_READ_CHANCE: Final = (1, 12)  # such a read resolves all locks, which the selects should meet
_OLD_CHANCE: Final = (1, 3)
_HOT_CHANCE: Final = (9, 10)
_HOT: Final = 24  # accounts; the other regions rest, so that the cache can hit
_MOVES_AFTER: Final = 200  # operations; then other accounts are hot
_REST: Final = 40  # the last of these operations write nothing, so that the index rests too
_STRIDE: Final = 77


class Table(Bank):
    """Keep the bank in a table with an index, and read it as TiDB does (needs Docker).

    Attributes:
        queries: draws the selects.
    """

    name = TABLE
    needs = (READ_TABLES,)
    has_plain_values = False
    OPTIONS = (
        accounts_option(300, minimum=TARGETS),
        WorkloadOption("total", 30_000, "the money in all accounts together", minimum=1),
        WorkloadOption("max_transfer", 20, "the largest amount moved at once", minimum=1),
        read_share(60),
        *(option for option in Bank.OPTIONS if option.name in ("scans", "lock_runs")),
        WorkloadOption(LOOKUPS, "on", "whether stores also look up the rows of an index", ("on", "off")),
        WorkloadOption(MIN_LOOKUPS, 0, "with fewer lookups, the run is unknown; 1 if you write lookups=on"),
        WorkloadOption(ENGINE_MB, 0, "switches the in-memory engine on, with this capacity in MB"),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        accounts = len(self._layout.keys)
        self._layout = self._rows = RowKeys(run_id, accounts)
        self._codec = self._row_codec = RowCodec(run_id)
        self._usual_balance = self.options["total"] // self.options["accounts"]
        self._drawn = 0
        self.queries = Queries(accounts, self._usual_balance, self.options["max_transfer"])
        self.queries.has_lookups = self.options[LOOKUPS] == "on"

    def keys(self) -> Sequence[bytes]:
        """Return some keys of the index and of the rows, at which faults aim."""
        rows = self._rows.keys
        some = range(0, len(rows), len(rows) // TARGETS)
        return [
            *(index_key(self._usual_balance, account) for account in some[::4]),
            *(rows[account] for account in some[1:]),
        ]

    def split_keys(self) -> Sequence[bytes]:
        """Return the keys of five regions. The second has most of the index and the first rows.

        Only transfers between these rows can commit in one phase.
        """
        return [index_key(self._usual_balance - self.options["max_transfer"], 0), *self._rows.split_keys()]

    def keys_used_by(self, op: Op) -> tuple[list[Any], list[Any]]:
        """Return the accounts that an operation wrote, and those that it asked for by their keys."""
        return ([], []) if is_select(op) else super().keys_used_by(op)

    async def setup(self, store: Store) -> None:
        """Write the rows and the index, and return once a read shows them all."""
        records = [initial_record(account, balance) for account, balance in enumerate(self.set_up())]
        rows = {self._rows.keys[record.account]: self._codec.encode(record) for record in records}
        await write_initial(
            store, rows | {index_key(record.balance, record.account): INDEX_VALUE for record in records}
        )

    def client(self, store: Store) -> TableClient:
        """Make the client of one process."""
        return TableClient(store, self._rows, self._row_codec)

    def next_read(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a select at a new or a recent timestamp, or now and then a read of the bank."""
        self._drawn += 1
        if draw.chance(*_BANK_READ_CHANCE):
            return super().next_read(draw)
        via = "old-snapshot" if draw.chance(*_OLD_CHANCE) else "snapshot"
        return READ, {"id": next(self.unique), "via": via, **_selecting(self.queries.draw(draw))}

    def next_write(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a transfer; or a read, while the writers rest."""
        if self._drawn % _MOVES_AFTER >= _MOVES_AFTER - _REST and self.read_share:
            return self.next_read(draw)
        self._drawn += 1
        return super().next_write(draw)

    def _accounts_to_draw(self, draw: Stream) -> Sequence[int]:
        if not draw.chance(*_HOT_CHANCE):
            return super()._accounts_to_draw(draw)
        turn = self._drawn // _MOVES_AFTER
        first = turn * _STRIDE if turn % 2 else 0  # the first rows often, for one-phase commits
        return [number % self._ordinary for number in range(first, first + min(_HOT, self._ordinary))]

    def in_mode(self, f: str, value: dict[str, Any], modes: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
        """Return the operation with its drawn mode, and with a query that TiDB sends in that mode."""
        if SELECT in value and modes.get("read_from", "leader") != "leader":
            value = value | _selecting(for_replicas(msgspec.convert(value[SELECT], Query)))
        return super().in_mode(f, value, modes)

    def final_generator(self) -> Generator:
        """Return the final reads of the bank, and then selects of the whole index, the whole table and its sum."""
        wholes = itertools.cycle([Query("index", EVERYTHING), Query("rows", EVERYTHING), Query("sum", EVERYTHING)])
        selects = FinalBankReads(self.unique, lambda: {"via": "snapshot", **_selecting(next(wholes))})
        return phases(super().final_generator(), selects)


def _selecting(query: Query) -> dict[str, Any]:
    """Return the fields that make a read a select. It names no account, so the bank's checkers demand none."""
    return {"accounts": [], SELECT: msgspec.json.decode(msgspec.json.encode(query))}
