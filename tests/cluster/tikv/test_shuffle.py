"""Faults that PD carries out, if its leader changes meanwhile."""

import asyncio

import pytest

from quorumquake.cluster.tikv.pd_operations import PdFaults


class ForgetfulPd:
    def __init__(self, forgets):
        self.forgets, self.running = forgets, []

    async def add_scheduler(self, name):
        self.forgets -= 1
        self.running += [name] * (self.forgets < 0)

    async def schedulers(self):
        return self.running


@pytest.mark.parametrize(("forgets", "verified"), [(1, True), (100, False)])
def test_a_scheduler_that_a_new_leader_has_forgotten_is_ordered_again(forgets, verified):
    assert asyncio.run(PdFaults(ForgetfulPd(forgets), str).shuffle("hot-region", on=True)).verified == verified
