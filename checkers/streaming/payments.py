"""Check the payments while their history is recorded: as a bank, and by the total in each read of all accounts."""

from typing import Final

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.streaming.bank import StreamingBank
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.core.verdict import Anomaly

_WRONG_TOTAL: Final = "wrong-total"


class StreamingPayments(StreamingBank):
    """The bank's streaming checker. The first wrong total replaces an earlier violation, since it says more."""

    def __init__(self, accounts: int, total: int) -> None:
        super().__init__(block=1024, keep=1024)
        self._count = accounts
        self._total = total

    def observe(self, op: Op) -> None:
        """Take the next entry of the history.

        Raises:
            ValueError: it is malformed.
        """
        super().observe(op)
        if op.type != OK or not op.is_uncounted or (self.violation and self.violation.name == _WRONG_TOTAL):
            return
        records = op.value["read"]
        total = sum(record[1] for record in records)
        if total != self._total and len(records) == self._count:  # a missing account is another anomaly
            text = f"a read saw {total} in all accounts together, {total - self._total:+d} against the total"
            text = f"{_WRONG_TOTAL}: {text} of {self._total} (index {op.index})."
            self.violation = Anomaly(_WRONG_TOTAL, [self._entries - 1], text, rules_out=rules_out(_WRONG_TOTAL))
