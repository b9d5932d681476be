"""Transactions that write registers, without reading them first, and read them."""

from quorumquake.checkers.kinds import RW_REGISTER
from quorumquake.workloads.append import Append
from quorumquake.workloads.parts.client import Transaction


class RwRegister(Append):
    """Write registers and read them, several in one transaction."""

    name = "rw-register"
    kind = RW_REGISTER
    write_op = "w"
    reading_ops = ("r",)

    async def write(self, txn: Transaction, key: int, value: int) -> None:
        """Write a register."""
        await txn.put(key, value)
