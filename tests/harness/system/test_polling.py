"""When ``until`` and ``retry`` ask, and how they end, in virtual time."""

import asyncio

import pytest

from quorumquake.cluster.tikv.pd.api import PdError, until_pd
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.system.aio import retry, until, until_true


class Script:
    """Gives or raises its answers in order, and then repeats the last one."""

    def __init__(self, *answers, takes_s=0):
        self.loop, self.answers, self.takes_s, self.asked_s = VirtualLoop(), list(answers), takes_s, []
        self.run = self.loop.run_until_complete

    async def ask(self):
        self.asked_s.append(self.loop.time())
        await asyncio.sleep(self.takes_s)
        answer = self.answers.pop(0) if self.answers[1:] else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer


@pytest.mark.parametrize(
    ("limit_s", "last_try", "asked_s"),
    [(9, True, [0, 2, 4]), (3, True, [0, 2, 4]), (3, False, [0, 2]), (2, True, [0, 2]), (0, False, [0])],
)
def test_until_returns_the_first_good_answer_or_else_the_last(limit_s, last_try, asked_s):
    script = Script(1, 2, 3, 4)
    assert script.run(until(script.ask, lambda it: it == 3, limit_s, 2, last_try=last_try)) == len(asked_s)
    assert script.asked_s == asked_s


def test_until_lets_a_slow_question_end():
    script = Script("late", takes_s=5)
    assert (script.run(until(script.ask, bool, 1, 1)), script.loop.time()) == ("late", 5)


def test_the_usual_pause_grows_up_to_half_a_second():
    script = Script(False)
    script.run(until(script.ask, bool, 10))
    assert (script.asked_s[1], script.asked_s[-1] - script.asked_s[-2]) == pytest.approx((0.1, 0.5))


@pytest.mark.parametrize(("limit_s", "holds"), [(1, False), (2, True)])
def test_until_true_says_whether_the_condition_holds(limit_s, holds):
    loop = VirtualLoop()
    assert loop.run_until_complete(until_true(lambda: loop.time() >= 2, limit_s, 1)) is holds


@pytest.mark.parametrize(("answers", "last"), [((PdError(), 0), 0), ((1, PdError()), None), ((PdError(), 1), 1)])
def test_pd_may_fail_and_gets_no_question_after_the_limit(answers, last):
    script = Script(*answers)
    assert script.run(until_pd(script.ask, lambda count: not count, 3)) == last
    assert max(script.asked_s) < 3


def test_only_errors_of_pd_are_swallowed():
    script = Script(KeyError())
    with pytest.raises(KeyError):
        script.run(until_pd(script.ask, bool, 3))


def test_retry_has_a_last_try_after_the_limit():
    script = Script(KeyError(), KeyError(), None)
    assert (script.run(retry(script.ask, KeyError, 3, 2)), script.asked_s) == (None, [0, 2, 4])


@pytest.mark.parametrize(("error", "calls"), [(KeyError("passing"), 3), (KeyError("final"), 2), (ValueError(), 2)])
def test_retry_raises_the_last_error(error, calls):
    script = Script(KeyError("first"), error)
    with pytest.raises(type(error)) as raised:
        script.run(retry(script.ask, KeyError, 3, 2, lambda it: "final" in it.args))
    assert (raised.value, len(script.asked_s)) == (error, calls)
