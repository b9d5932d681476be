"""Carries out the steps of one program on one range."""

import asyncio
from functools import partial
from typing import Final

from quorumquake.cluster.api.raft import RaftRule
from quorumquake.cluster.api.region_orders import Role
from quorumquake.harness.history.raft_tally import ANY_STORE
from quorumquake.harness.records.storm.entries import RangeProgram, TakenStep
from quorumquake.harness.records.storm.steps import StormStep
from quorumquake.nemesis.storm.ground import Ground
from quorumquake.nemesis.storm.regions import RangeRegions

# The roles that each kind of step gives its stores.
_ROLES: Final[frozendict[str, tuple[Role | None, ...]]] = frozendict({
    "voter": ("voter",),
    "learner": ("learner",),
    "remove": (None,),
    "move": (None, "voter"),
    "swap": ("learner", "voter"),
})
_PROPOSAL_S: Final = 0.5  # until a leader has proposed what PD has ordered
# With ``cluster/tikv/settings/storm.py``, a leader discards entries that a follower lacks after so many, and this time.
_TRUNCATING_WRITES: Final = 13
_TRUNCATION_S: Final = 1.0
_BURST: Final = 2 * _TRUNCATING_WRITES
_BURST_GAP_S: Final = 0.02  # or the leader would put several writes into one entry


class StepRunner:
    """Takes steps, and notes them in ``record``. Call ``end_faults`` afterwards."""

    def __init__(self, ground: Ground, regions: RangeRegions, record: RangeProgram) -> None:
        self._ground = ground
        self._regions = regions
        self._record = record
        self._rules: list[RaftRule] = []

    async def take(self, step: StormStep) -> None:
        """Carry out a step, as far as that is possible now."""
        if step.verb in ("lose", "hold", "merge") and not self._rules:  # a pending replica would block each merge
            await self._regions.await_followers()
        start = self._ground.clock.now()
        failure = await self._perform(step, [self._record.stores[number - 1] for number in step.stores])
        self._record.steps.append(TakenStep(start, step.text, failure))

    async def end_faults(self, *actions: str) -> None:
        """Remove the rules with these actions from the relay, which then delivers what they hold."""
        for rule in [each for each in self._rules if each.action in actions]:
            tally = await self._ground.relay.remove_raft_rule(rule)
            self._rules.remove(rule)
            self._record.disturbed += sum(tally.lost.values()) + sum(tally.held.values())

    async def _perform(self, step: StormStep, stores: list[str]) -> str:
        regions = self._regions
        match step.verb:
            case "split":
                return await regions.split(step.parts)
            case "merge":
                return await regions.merge(step.parts[0], step.parts[1])
            case "lead":
                return await regions.for_each(step.parts, partial(regions.lead, stores[0]))
            case "write" | "truncate":
                return await regions.for_each(step.parts, self._write if step.verb == "write" else self._truncate)
            case verb if verb in _ROLES:
                changes: dict[str, Role | None] = dict(zip(stores, _ROLES[verb], strict=True))
                return await regions.for_each(step.parts, partial(regions.change_members, changes))
            case _:
                await self._perform_unchecked(step, stores)
                return ""

    async def _perform_unchecked(self, step: StormStep, stores: list[str]) -> None:
        """Carry out a step that has no result to wait for."""
        ground = self._ground
        match step.verb:
            case "start-merge":
                await self._regions.merge(step.parts[0], step.parts[1], _PROPOSAL_S)
            case "burst":
                await self._regions.for_each(step.parts, self._burst)
            case "lose" | "hold":
                await self._add_fault(step, stores[0])
            case "reconnect":
                await self.end_faults("lose")
                for rule in self._rules:
                    await ground.relay.suspend_raft_rule(rule)
            case "deliver":
                await self.end_faults("hold")
            case "idle":
                ground.resting.add(self._record.range)
                await asyncio.sleep(2 * ground.election_s)
                ground.resting.discard(self._record.range)
            case _:
                await asyncio.sleep(ground.election_s)
                await self._regions.look()

    async def _add_fault(self, step: StormStep, store: str) -> None:
        inward, outward = (ANY_STORE, store), (store, ANY_STORE)
        rule = RaftRule(
            next(self._ground.rule_ids),
            "lose" if step.verb == "lose" else "hold",
            {"to": (inward,), "from": (outward,), "at": (inward, outward)}[step.way],
            messages=step.messages,
            family=tuple(sorted({self._regions.of(part).id for part in step.parts})),
        )
        self._rules.append(rule)  # first, because the storm may end before the relay has answered
        await self._ground.relay.add_raft_rule(rule)

    async def _write(self, part: str) -> str:
        return (await self._ground.write(self._regions.of(part))).error

    async def _burst(self, part: str) -> str:
        async with asyncio.TaskGroup() as writes:
            for slot in range(_BURST):
                writes.create_task(self._ground.write(self._regions.of(part), slot))
                await asyncio.sleep(_BURST_GAP_S)
        return ""

    async def _truncate(self, part: str) -> str:
        await self._regions.look()
        for _ in range(_TRUNCATING_WRITES):
            if failure := await self._write(part):
                return failure
        await asyncio.sleep(_TRUNCATION_S)
        return ""
