"""Drawing in another process changes no program."""

import contextlib
import os
import signal

import pytest

from quorumquake.harness.fuzz.requests.ahead import DrawsAhead, Order

pytestmark = pytest.mark.long
FIRST, SECOND, THIRD = (Order(1, number, 2, frozenset(), ()) for number in range(3))


def test_only_an_unexpected_order_is_drawn_here(monkeypatch):
    expected = [order.draw() for order in (FIRST, SECOND, FIRST)]
    here, draw = [], Order.draw
    monkeypatch.setattr(Order, "draw", lambda order: here.append(order) or draw(order))
    with contextlib.closing(DrawsAhead()) as ahead:
        assert [ahead.draw(FIRST, SECOND), ahead.draw(SECOND, THIRD), ahead.draw(FIRST, SECOND)] == expected
    assert here == [FIRST, FIRST]


def test_the_search_goes_on_if_that_process_dies():
    with contextlib.closing(DrawsAhead()) as ahead:
        ahead.draw(FIRST, SECOND)
        os.kill(ahead._child.pid, signal.SIGKILL)
        assert [ahead.draw(SECOND, THIRD), ahead.draw(THIRD, FIRST)] == [SECOND.draw(), THIRD.draw()]
