"""Tasks share their questions to a server, in virtual time."""

import asyncio

import pytest

from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.system.shared_question import SharedQuestion


def answers(*callers, fails_at=None):
    """Each caller asks at a time, and has a limit. The server needs 5 s, and answers when the question was sent."""
    loop = VirtualLoop()
    sent = []

    async def ask():
        sent.append(at := round(loop.time()))
        await asyncio.sleep(5)
        if at == fails_at:
            raise OSError
        return at

    async def call(question, at, limit):
        await asyncio.sleep(at)
        try:
            return await asyncio.wait_for(question.answer(), limit)
        except OSError as error:
            return type(error)

    async def main():
        question = SharedQuestion(ask, 10)
        return await asyncio.gather(*(call(question, *each) for each in callers))

    return loop.run_until_complete(main()), sent


def test_tasks_share_the_next_question_but_none_that_is_under_way():
    assert answers((0, 99), (1, 99), (7, 99), (40, 99)) == ([0, 10, 10, 40], [0, 10, 40])


def test_an_error_reaches_all_who_wait_and_nobody_else():
    assert answers((0, 99), (1, 99), (2, 99), (11, 99), fails_at=10)[0] == [0, OSError, OSError, 20]


@pytest.mark.parametrize(("at", "answer"), [(2, 10), (30, 30)])
def test_a_question_is_withdrawn_only_if_nobody_waits_for_it(at, answer):
    assert answers((0, 99), (1, 3), (at, 99)) == ([0, TimeoutError, answer], [0, answer])
