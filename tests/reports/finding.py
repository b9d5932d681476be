"""A made-up finding on a real cluster: the read T3 gets T1's version of account 0, and misses that of T2."""

import datetime as dt
from pathlib import Path
from typing import Any

import msgspec

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.verdict import Anomaly, Incident, NamedStores, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest
from quorumquake.harness.records.results import Results
from quorumquake.reports.run.story import build_story
from quorumquake.reports.story.model import Story
from tests.reports.made import Bank
from tests.support.request_traces import write_trace

KEY = b"qq/bank/run/00000000"
REGION = 7
OLD_TS, START_TS, COMMIT_TS, READ_TS = 91_000, 92_000, 92_001, 93_000


def request(type_: str, ms: int, answer: dict[str, Any] | None = None, **fields: Any) -> TracedRequest:
    """Return a request on the key that takes 10 ms. T2 sends the prewrites and commits, and T3 all others."""
    sender = {"process": 2, "start_ts": START_TS} if type_ in ("Prewrite", "Commit") else {"process": 3}
    usual = {"start_ts": READ_TS, "began": 150 * MS, "keys": (KEY,), "store": "kv1", "region": REGION}
    answered = StoreAnswer((ms + 10) * MS, **(answer or {}))
    return TracedRequest(type_, ms * MS, answer=answered, **(usual | sender | fields))


class Finding:
    """A run folder to which a test adds evidence."""

    def __init__(self, path: Path) -> None:
        self.folder = RunFolder(path)
        self.bank = Bank()
        first = self._transfer(1, (0, 50), OLD_TS)
        second = self._transfer(2, (100, 900), START_TS)
        plan = {"id": 3, "via": "snapshot"}
        self.bank.add(110 * MS, 3, "invoke", "read", plan)
        self.bank.add(950 * MS, 3, "ok", "read", {**plan, "ts": READ_TS, "read": [first[0], second[1]]})
        self.anomalies = [
            Anomaly("wrong-total", [3], "A read saw 201.", end_ns=950 * MS),
            Anomaly("stale-read", [3, 2], "T3 missed T2.", rules_out=["snapshot-isolation"], end_ns=950 * MS),
        ]
        self.details: dict[str, Any] = {}

    def _transfer(self, number: int, span_ms: tuple[int, int], ts: int) -> list[list[int]]:
        plan = {"id": number, "from": 0, "to": 1, "amount": 1, "mode": "optimistic"}
        read, write = ([[0, 100 - n, n, n, n - 1], [1, 100 + n, n, n, n - 1]] for n in (number - 1, number))
        done = {**plan, "ts": ts, "commit_ts": ts + 1, "read": read, "write": write}
        self.bank.add(span_ms[0] * MS, number, "invoke", "transfer", plan)
        self.bank.add(span_ms[1] * MS, number, "ok", "transfer", done)
        return write

    def log(self, ms: int, node: str, message: str, region: int = REGION) -> None:
        self.folder.logs.mkdir(exist_ok=True)
        self.folder.origin.write_text('{"epoch_ns": 0}')
        time = dt.datetime.fromtimestamp(ms / 1000, dt.UTC).isoformat()
        with (self.folder.logs / f"{node}.log").open("a") as file:
            file.write(f'{time} [INFO] ["{message}"] [region_id={region}]\n')

    def crash(self, end: ServerExit) -> None:
        """Replace the anomalies by the crash of a server."""
        self.details = {"exits": msgspec.to_builtins([end])}
        facts = Facts.of_crash(end.node, end.panic)
        self.anomalies = [Anomaly("server-crash", [], f"the server {end.describe()}", end_ns=end.time, facts=facts)]

    def history(self) -> History:
        return History.from_ops(self.bank.ops(), BANK_ENCODER)

    def results(self) -> Results:
        proof = list(range(len(self.anomalies)))
        incident = Incident(
            "stale-reads",
            "1 read was stale; kv9 took part in it.",
            coincides=["kv9 was killed."],
            proof=proof,
            count=1,
            named=NamedStores(["kv9"], True, "1 read was stale."),
        )
        verdict = Verdict("servers" if self.details else "bank", False, self.anomalies, details=self.details)
        return Results(1, "judged", False, 1, "docker", "bank", verdicts=[verdict], incidents=[incident])

    def story(self, *requests: TracedRequest) -> Story:
        if requests:
            write_trace(self.folder, sorted(requests, key=lambda request: request.sent))
        story = build_story(self.folder, self.results(), self.history())
        assert story is not None
        assert "incomplete" not in " ".join(story.missing)
        return story
