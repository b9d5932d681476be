"""An error in a background task must not vanish behind a valid run."""

import asyncio
import gc

from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.run.tasks import report_lost_errors


async def fail():
    raise KeyError("id")


def lost_in(work):
    failures, warnings = [], []

    async def main():
        report_lost_errors(failures.append, warnings.append)
        work(asyncio.get_running_loop())
        for _ in range(3):
            await asyncio.sleep(0)
        gc.collect()

    asyncio.run(main())
    return [describe(failure) for failure in failures], warnings


def test_a_task_that_nothing_waits_for_fails_the_run():
    [(reason, code)], warnings = lost_in(lambda loop: loop.create_task(fail()))
    assert ("KeyError: 'id'" in reason, code, warnings) == (True, ExitCode.INTERNAL, [])


def test_a_callback_fails_the_run():
    [(reason, code)], _ = lost_in(lambda loop: loop.call_soon({}.pop, 1))
    assert ("KeyError: 1" in reason, code) == (True, ExitCode.INTERNAL)


def test_answers_that_nothing_read_are_one_warning():
    failures, [warning] = lost_in(lambda loop: [loop.create_future().set_exception(OSError("gone")) for _ in "ab"])
    assert (failures, "gone" in warning) == ([], True)
