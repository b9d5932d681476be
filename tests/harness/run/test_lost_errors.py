"""An error in a background task must not vanish behind a valid run."""

import asyncio
import gc

from quorumquake.harness.run.tasks import warn_of_lost_errors


async def fail():
    raise KeyError("id")


def test_errors_that_nothing_waits_for_become_warnings(capfd):
    warnings = []

    async def main():
        warn_of_lost_errors(warnings.append)
        for _ in range(2):
            tasks = {asyncio.create_task(fail())}
            await asyncio.sleep(0)
            tasks.clear()
            gc.collect()
        asyncio.get_running_loop().call_soon({}.pop, 1)
        await asyncio.sleep(0.01)

    asyncio.run(main())
    assert [warning.partition("; ")[0] for warning in warnings] == [
        "a background task of the harness failed: internal error: KeyError: 'id'",
        "a background task of the harness failed: internal error: KeyError: 1",
    ]
