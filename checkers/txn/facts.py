"""The facts that the checkers of lists and registers both collect: committed transactions, versions and reads."""

from typing import NamedTuple

import numpy as np

from quorumquake.checkers.arrays import first_of_each, grouped, last_of_each, last_where, sorted_with_order
from quorumquake.checkers.graph.dsg import NEVER, NONE, GraphInput, Intervals, Versions
from quorumquake.checkers.txn.columns import MicroOps, Transactions, Written
from quorumquake.harness.core.arrays import Codes, Integers, Ints, Mask
from quorumquake.harness.history.columns import INFO_CODE, OK_CODE


class Facts(NamedTuple):
    """The committed transactions, the versions and the reads of a history of lists or registers.

    Attributes:
        committed: whether each transaction is committed.
        versions: the versions, beginning with the initial version of each key.
        version_key: the key of each version.
        version_write: the last write in each version; -1 for initial versions.
        read_txn: the transaction of each external read.
        read_version: the version that it read.
        read_row: its row in ``ops``.
        odd: the rows that show each anomaly, by its name; for some anomalies pairs of rows.
    """

    txns: Transactions
    ops: MicroOps
    written: Written
    committed: Mask
    versions: Versions
    version_key: Ints
    version_write: Ints
    read_txn: Ints
    read_version: Ints
    read_row: Integers
    odd: dict[str, Integers]

    def case(self, length: int) -> GraphInput:
        """Convert the facts to the input of the dependency graph. ``length`` counts the entries of the history."""
        txns = self.txns
        # Only committed transactions constrain anything. One of unknown outcome may take effect at any later time.
        invoked = np.where(self.committed, txns.invocation, NEVER).astype(np.int32)
        ended = np.where(self.committed & (txns.status == OK_CODE), txns.completion, NEVER).astype(np.int32)
        intervals = Intervals(invoked, ended, length)
        return GraphInput(intervals, txns.process, self.versions, self.read_txn, self.read_version, self.version_key)


class Groups(NamedTuple):
    """Micro-operations in groups: each group holds what one transaction did to one key, in order.

    Attributes:
        row: the rows in ``MicroOps``.
        code: the number of the group of each row.
        begin: the position in ``row`` at which the group of each row begins.
    """

    row: Integers
    code: Integers
    begin: Integers


def groups_of(ops: MicroOps, rows: Integers) -> Groups:
    """Sort the micro-operations at the indices ``rows`` into groups with the same transaction and key.

    Return the sorted indices, and for each the number of its group and the position where that begins.
    """
    code = np.multiply(ops.txn[rows], len(ops.keys), dtype=np.int64)
    code += ops.key[rows]
    code, order = sorted_with_order(code)
    return Groups(rows[order], code, last_where(first_of_each(code)))


def committed_of(status: Codes, reader: Ints, writer: Ints) -> Mask:
    """Return which transactions are committed: ``ok`` ones, and ``info`` ones whose write a committed one saw.

    Args:
        status: the status of each transaction.
        reader: the transaction that saw a value, one entry for each value.
        writer: the transaction that wrote it, or ``NONE``.
    """
    committed = status == OK_CODE
    matters = np.flatnonzero(np.append(status == INFO_CODE, False).take(writer))
    reader, writer = reader[matters], writer[matters]
    while True:
        shown = writer[committed[reader] & ~committed[writer]]
        if not len(shown):
            return committed
        committed[shown] = True


def several(what: Integers) -> list[Integers]:
    """Return the positions of each value that occurs several times, in the order of first appearance."""
    in_order, order = sorted_with_order(what)
    is_alone = first_of_each(in_order) & last_of_each(in_order)
    return sorted(grouped(order[~is_alone], what), key=lambda places: int(places[0]))


def without_cycles(parent: Ints) -> tuple[Ints, list[list[int]]]:
    """Remove cycles from an array of parents.

    Returns:
        The parents, with ``NONE`` for members of a cycle; and the cycles, each from a version to its child and so on.
    """
    reach = parent.copy()
    going = np.flatnonzero(reach >= 0)
    for _ in range(max(len(parent).bit_length(), 1)):
        if not len(going):
            return parent, []
        reach[going] = reach[reach[going]]
        going = going[reach[going] >= 0]
    parent = parent.copy()
    cycles = []
    passed: set[int] = set()
    for start in np.flatnonzero(reach >= 0).tolist():
        path: list[int] = []
        at = start
        while at not in passed and at != NONE:
            passed.add(at)
            path.append(at)
            at = int(parent[at])
        if at in path:
            cycles.append(path[path.index(at) :][::-1])
    for cycle in cycles:
        parent[cycle] = NONE
    return parent, cycles
