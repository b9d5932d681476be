"""Disasters that were recorded on a real TiKV, and ways to plant errors in them."""

import functools
import lzma
import shutil
from pathlib import Path

import msgspec

from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.run.stored import check_of

RECORDED = Path(__file__).with_name("recorded")


@functools.cache
def _text_of(name, file):
    return lzma.decompress((RECORDED / name / f"{file}.jsonl.xz").read_bytes())


class Recorded:
    """The ``ops`` of the history and the ``entries`` of drill.jsonl, which a test may change before ``check``."""

    def __init__(self, name, folder, *, has_incidents=True):
        self.has_incidents = has_incidents  # they take longer than the verdict
        self.folder = folder / name
        shutil.copytree(RECORDED / name, self.folder, ignore=shutil.ignore_patterns("*.xz"))
        self.ops, self.entries = (
            msgspec.json.Decoder().decode_lines(_text_of(name, file)) for file in ("history", "drill")
        )

    def write(self):
        for file, lines in (("history", self.ops), ("drill", self.entries)):
            (self.folder / f"{file}.jsonl").write_bytes(msgspec.json.Encoder().encode_lines(lines))
        return self.folder

    def check(self):
        folder = RunFolder(self.write())
        check = check_of(read_spec(folder))
        history = history_of(check, folder)
        self.results = check.history(history, folder)
        if self.has_incidents:
            self.results = check.diagnose(self.results, history, folder)
        table = table_of(self.results)
        self.row = table and table.rows[0]
        return self.results.valid, sorted(self.results.anomaly_names())

    def history(self):
        folder = RunFolder(self.write())
        return history_of(check_of(read_spec(folder)), folder)

    def of_type(self, kind):
        return [entry for entry in self.entries if entry["type"] == kind]

    def entry(self, kind):
        return self.of_type(kind)[-1]

    @property
    def pages(self):
        return [op["value"] for op in self.ops if op["type"] == "ok" and "evidence" in op["value"]]

    def transfers(self, outcome="ok", parity=0):
        ends = (op for op in self.ops if op["f"] == "transfer" and op["type"] == outcome)
        return [op for op in ends if op["value"]["from"] % 2 == parity]

    def _found(self):
        return {entry[1] for page in self.pages for entry in page["evidence"]}

    def missing(self, outcome="ok"):
        """Return the transfers from before the disaster that the audit has not found."""
        found = self._found()
        return [transfer for transfer in self.transfers(outcome) if transfer["value"]["id"] not in found]

    def kept(self):
        """Return the acknowledged transfers from before the disaster that the audit has found."""
        found = self._found()
        return [transfer for transfer in self.transfers() if transfer["value"]["id"] in found]

    def _halves(self, transfer, sides):
        value = transfer["value"]
        return [[value[side], value["id"], value["amount"] * (1 if side == "to" else -1)] for side in sides]

    def lose(self, transfer, sides=("from", "to")):
        """Remove halves of a transfer from the audit, and from the balances of closed accounts."""
        for half in self._halves(transfer, sides):
            next(page for page in self.pages if half in page["evidence"])["evidence"].remove(half)
            self.change_balance(half[0], -half[2])

    def revive(self, transfer, sides=("from", "to")):
        for half in self._halves(transfer, sides):
            self.pages[0]["evidence"].append(half)
            self.change_balance(half[0], half[2])

    def change_balance(self, account, change):
        for record in (closed for page in self.pages for closed in page.get("closed", ()) if closed[0] == account):
            record[1] += change

    def drop_account(self, account):
        for page in self.pages:
            page["closed"] = [closed for closed in page["closed"] if closed[0] != account]
            page["evidence"] = [entry for entry in page["evidence"] if entry[0] != account]
