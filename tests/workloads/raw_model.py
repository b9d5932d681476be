"""A model of RawKV behind a library that repeats requests, and histories of the workload ``raw`` on it."""

import asyncio
import random

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.api.raw import RawAnswer
from quorumquake.harness.core.op import ATTEMPTS, INFO, INVOKE, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.history.history import History
from quorumquake.workloads.raw import Raw


class Model:
    """A share ``lost`` of the writes gets no answer, and takes effect at once, later, or never."""

    def __init__(self, seed, lost):
        self.random, self.lost = random.Random(seed), lost
        self.data, self.late = {}, []

    async def pause(self):
        for _ in range(self.random.randrange(6)):
            await asyncio.sleep(0)
        if self.late and self.random.random() < 0.1:
            self.apply(*self.late.pop(self.random.randrange(len(self.late))))

    def apply(self, key, value, *expected):
        """Return whether it has written."""
        if expected and self.data.get(key) != expected[0]:
            return False
        self.data[key] = value
        return True

    def read(self, key):
        return self.data.get(key)

    async def raw(self, call, pairs, limit=None):
        if call.endswith(("get", "scan")):
            return RawAnswer((await self._read(call, [key for key, _ in pairs]))[:limit], ())
        writes = [(*pairs[1], pairs[0][1])] if call == "cas" else pairs
        attempts, found = [0] * len(writes), []
        for at, write in enumerate(writes):
            await self.pause()
            while self.random.random() < self.lost:
                attempts[at] += 1
                self.random.choice([self.apply, self.apply, lambda *late: self.late.append(late), drop])(*write)
                await self.pause()
                if self.random.random() < 0.1:
                    error = UnavailableBeforeCommit("no time is left")
                    error.notes = {ATTEMPTS: attempts}
                    raise error
            if self.apply(*write):
                attempts[at] += 1
            else:
                found.append((write[0], self.data.get(write[0])))
        await self.pause()
        return RawAnswer(found, attempts)

    async def _read(self, call, keys):
        found = []
        for key in sorted(key for key in self.data if keys[0] <= key < keys[1]) if call == "scan" else keys:
            if call != "scan":  # a scan that paused would miss the keys that appear meanwhile
                await self.pause()
            found.append((key, self.read(key)))
        await self.pause()
        return [pair for pair in found if call != "scan" or pair[1] is not None]


def drop(*_):
    pass


def history_on(store, operations, seed=0, keys=8, **options):
    workload, ops = Raw({"keys": keys, "read_share": 50, **options}, "test"), []

    def record(op):
        ops.append(op.replace(time=len(ops)))
        workload.observe(op)

    async def thread(process):
        draw, client = Streams(seed)(process), workload.client(store)
        while len(ops) < 2 * operations:
            op = Op(0, 0, process, INVOKE, *(workload.next_read if draw.chance(1, 2) else workload.next_write)(draw))
            record(op)
            record(done := await client.invoke(op))
            process += 5 * (done.type == INFO)

    async def threads():
        await asyncio.gather(*map(thread, range(5)))

    asyncio.run(threads())
    return History.from_ops(ops, workload.encoder())
