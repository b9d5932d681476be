"""Collects the anomalies of the feed, and finds their operations in the history."""

from msgspec.structs import replace

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import INVOKE
from quorumquake.harness.history.history import History


class Findings(FoundAnomalies):
    """Anomalies that name a transaction by its start_ts, because the record of the feed knows no operations."""

    def __init__(self) -> None:
        super().__init__()
        self._origins: list[tuple[int, int]] = []  # the start_ts and the time of each explained anomaly

    def report(self, name: str, start_ts: int, time_ns: int, sentence: str, facts: Facts) -> None:
        """Count an anomaly of the transaction or the snapshot at ``start_ts``, which ran at about ``time_ns``."""
        self.add_stated(name, [], sentence, facts)
        if len(self._origins) < len(self.anomalies):
            self._origins.append((start_ts, time_ns))

    def link(self, history: History) -> None:
        """Give each anomaly a time, and the operation of its transaction if ``history`` has that operation."""
        wanted = {start_ts for start_ts, _ in self._origins}
        ops: dict[int, list[int]] = {}
        for op in history.ops() if wanted else ():
            if op.type != INVOKE and op.ext and op.ext.get("start_ts") in wanted:
                ops.setdefault(op.ext["start_ts"], [int(history.pair[op.index])])
        self.anomalies = [
            replace(anomaly, ops=ops.get(start_ts, []), start_ns=time_ns, end_ns=time_ns)
            for anomaly, (start_ts, time_ns) in zip(self.anomalies, self._origins, strict=True)
        ]
