"""Steps of monotonic clocks: undoing one twice, or one that never happened, would be another step."""

import asyncio

import pytest

from quorumquake.cluster.api import Evidence

STEP = {"id": 1, "on": "one", "nodes": ["kv1"], "back_ms": 20_000}


class MemoryJournal:
    """Remembers the open entries."""

    def __init__(self) -> None:
        self.open: set[int] = set()
        self._last = 0

    def begin(self, fault, undo):
        del fault, undo
        self._last += 1
        self.open.add(self._last)
        return self._last

    def undone(self, entry):
        self.open.remove(entry)


def test_an_undone_step_is_not_undone_again_with_the_cut_beside_it(docker_like, monkeypatch):
    journal = MemoryJournal()
    client = docker_like.nemesis(journal)
    heal = docker_like.faults.heal

    async def heal_unseen(cut):
        return Evidence(verified=False, measured=(await heal(cut)).measured)

    async def main():
        await client.do("start-clock-step", STEP)
        with monkeypatch.context() as patch:
            patch.setattr(docker_like.faults, "heal", heal_unseen)
            await client.do("stop-clock-step", {"id": 1})
        assert journal.open
        assert (await client.heal_all()).failures == []
        assert docker_like.servers["kv1"].monotonic() == docker_like.loop.now()
        assert not journal.open
        assert docker_like.abnormal() == []

    docker_like.run(main())


@pytest.mark.parametrize("verb", ["start", "stop"])
@pytest.mark.parametrize("completed", [True, False])
def test_an_interrupted_step_ends_with_true_time(docker_like, monkeypatch, verb, completed):
    journal = MemoryJournal()
    client = docker_like.nemesis(journal)
    step = docker_like.faults.step_monotonic

    async def step_and_hang(node, offset_ns):
        if completed:
            await step(node, offset_ns)
        await asyncio.sleep(1000)

    async def main():
        if verb == "stop":
            await client.do("start-clock-step", STEP)
        with monkeypatch.context() as patch:
            patch.setattr(docker_like.faults, "step_monotonic", step_and_hang)
            task = asyncio.ensure_future(client.do(f"{verb}-clock-step", STEP))
            await asyncio.sleep(5)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        assert (await client.heal_all()).failures == []
        assert docker_like.servers["kv1"].monotonic() == docker_like.loop.now()
        assert not journal.open
        assert docker_like.abnormal() == []

    docker_like.run(main())
