"""Shielded work ends alike on every version of Python."""

import asyncio

import pytest

from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.run.tasks import report_lost_errors
from quorumquake.harness.system.aio import shield


async def abandon_and_then_handle(shielded):
    async def fail():
        await asyncio.sleep(0.01)
        raise KeyError

    task = asyncio.create_task(fail())
    shielded(task).cancel()
    with pytest.raises(KeyError):
        await task
    await asyncio.sleep(0.01)
    return "handled"


@pytest.mark.parametrize("shielded", [shield, asyncio.shield])  # noqa: TID251 (the services of users call it)
def test_an_error_that_its_owner_handles_does_not_end_a_simulation(shielded):
    assert VirtualLoop().run_until_complete(abandon_and_then_handle(shielded)) == "handled"


def test_an_error_that_its_owner_handles_is_no_warning_of_a_real_run():
    warnings = []

    async def main():
        report_lost_errors(warnings.append, warnings.append)
        return await abandon_and_then_handle(shield)

    assert (asyncio.run(main()), warnings) == ("handled", [])


def test_a_caller_that_waits_gets_the_result_the_error_or_the_cancellation():
    async def main():
        inner = [asyncio.Future() for _ in range(3)]
        outer = [shield(each) for each in inner]
        inner[0].set_result(1)
        inner[1].set_exception(KeyError())
        inner[2].cancel()
        return await asyncio.gather(*outer, return_exceptions=True)

    assert [type(each) for each in VirtualLoop().run_until_complete(main())] == [int, KeyError, asyncio.CancelledError]
