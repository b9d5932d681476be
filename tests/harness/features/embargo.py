"""A whole feature in one file: the store of process 0 begins no transaction, and the run proves that."""

import json

from quorumquake.cluster.api.errors import Unavailable
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import Feature
from quorumquake.reports.document.model import Paragraph, folded

FILE = "embargo.json"


class Banned(Unavailable):
    word = "banned"


class EmbargoStore(Layer):
    def __init__(self, inner, is_banned):
        super().__init__(inner)
        self._is_banned = is_banned

    async def begin(self, *modes, **named):
        if self._is_banned():
            raise Banned("under embargo")
        return await self.inner.begin(*modes, **named)


class Embargo(Feature):
    def join(self):
        self._refused = 0
        return self.run.folder is not None

    def close(self):
        self.run.folder.write_json(self.run.folder.path / FILE, self._refused)

    def client_context(self, process):
        return process == 0

    def wrap_store(self, store, context):
        return EmbargoStore(store, context)

    def observe(self, op):
        self._refused += op.type == FAIL and op.error_word == Banned.word

    def checkers(self, checkers, case):
        return [*checkers, NoTransfers()] if case.has_load else checkers


def sections(results, folder, seen):
    if not (folder.path / FILE).exists():
        return []
    refused = json.loads((folder.path / FILE).read_text())
    return [folded("embargo", "Embargo", "who was banned", [Paragraph(f"<process 0>: {refused} refusals")])]


class NoTransfers:
    name = "embargo"

    def check(self, history, context):
        outcomes = {op.type for op in history.ops() if op.process == 0 and op.f == "transfer"}
        return Verdict(self.name, OK not in outcomes)
