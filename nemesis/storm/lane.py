"""The life of one range: a program, the healing, the way back to one region, and the next program."""

import asyncio
from collections.abc import Sequence
from typing import Final, NoReturn

from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.storm.entries import RangeProgram
from quorumquake.harness.records.storm.steps import StormStep, program_text
from quorumquake.harness.system.aio import all_of
from quorumquake.nemesis.storm.draw import draw_program
from quorumquake.nemesis.storm.ground import Ground
from quorumquake.nemesis.storm.healing import Healing
from quorumquake.nemesis.storm.regions import RangeRegions
from quorumquake.nemesis.storm.steps import StepRunner

_PAUSE_S: Final = 0.1


async def run_range(
    ground: Ground, number: int, borders: Sequence[bytes], stream: Stream, program: Sequence[StormStep] | None
) -> NoReturn:
    """Run ``program`` on a range again and again, or drawn programs if it is None, until the task is cancelled.

    The cancellation removes the range's rules from the relay.
    """
    regions = RangeRegions(ground, borders)
    while not await regions.look():  # noqa: ASYNC110 (PD has no event for that)
        await asyncio.sleep(_PAUSE_S)
    while True:
        steps = program or draw_program(stream, ground.replicas, len(ground.stores))
        route = regions.routes[0]
        stores = sorted(stream.shuffle(ground.stores), key=lambda at: (at != route.leader, at not in route.peers))
        record = RangeProgram(number, ground.clock.now(), program_text(steps), stores, regions={route.id})
        regions.seen = record.regions
        try:
            await _run_program(ground, regions, steps, record)
        finally:
            ground.record(record)


async def _run_program(ground: Ground, regions: RangeRegions, steps: Sequence[StormStep], record: RangeProgram) -> None:
    runner = StepRunner(ground, regions, record)
    try:
        for step in steps:
            await runner.take(step)
        await runner.end_faults("lose", "hold")
    finally:  # the storm may end during a step, or between the removals of two rules
        await runner.end_faults("lose", "hold")
    healing = Healing(ground, regions, record)
    await healing.wait()  # before any other change, which could remove a stuck replica
    await all_of((healing.compare(), healing.ask_removed()))
    while await regions.reunite():  # a replica that was removed may block a new one
        await Healing(ground, regions, record).wait()
