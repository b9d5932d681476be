"""The accounts of the bank that are opened and closed during a run, so that keys are created and deleted."""

from collections.abc import Iterable
from typing import Any

from quorumquake.harness.core.op import FAIL, INFO, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.workloads.parts.bank_record import initial_record


class TemporaryAccounts:
    """The accounts that transfers open and close.

    A transfer that opens an account creates its record. One that closes it takes all its money and deletes the record.
    If the outcome of such a transfer is unknown, no transfer uses the account any more.

    Attributes:
        open: the balance of each open account, as far as it is known.
    """

    def __init__(self, accounts: Iterable[int]) -> None:
        self.open: dict[int, int] = {}
        self._closed = {account: initial_record(account, 0).row() for account in accounts}  # the last records

    def draw_change(self, draw: Stream, other: int, amount: int) -> dict[str, Any]:
        """Draw the value of a transfer that opens a temporary account with ``amount``, or empties and closes one.

        The other side is the permanent account ``other``. Return an empty dict if no temporary account is available.
        """
        if self._closed and (not self.open or draw.chance(1, 2)):
            account = draw.choice(sorted(self._closed))
            return {"from": other, "to": account, "amount": amount, "last": self._closed.pop(account)}
        if not self.open:
            return {}
        account = draw.choice(sorted(self.open))
        return {"from": account, "to": other, "amount": self.open.pop(account), "closes": True}

    def observe(self, op: Op) -> None:
        """Update the open and closed accounts and their balances from the completion of a transfer."""
        value = op.value
        known = {record[0]: record for record in value.get("write" if op.type == OK else "read", ())}
        if op.type == INFO:
            return
        if "last" in value and op.type == FAIL:
            self._closed[value["to"]] = value["last"]
        elif "last" in value:
            self.open[value["to"]] = value["amount"]
        elif value.get("closes") and op.type == OK:
            self._closed[value["from"]] = known[value["from"]]
        elif value.get("closes"):
            self.open[value["from"]] = value["amount"]
        self.open |= {account: known[account][1] for account in self.open.keys() & known.keys()}
