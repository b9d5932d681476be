"""``CombinedFaults`` makes the whole of ``Faults`` from parts."""

import asyncio
import inspect

import pytest

from quorumquake.cluster.api import Capability, CombinedFaults, Evidence, Faults
from quorumquake.harness.core.errors import UsageError

METHODS = [name for name, _ in inspect.getmembers(Faults, inspect.iscoroutinefunction) if name != "look"]


class Part:
    def __init__(self, *names):
        for name in names:
            setattr(self, name, self.echo)

    async def echo(self, *args, **options):
        return Evidence(True, {"part": self, "args": args, **options})


@pytest.mark.parametrize("name", METHODS)
def test_a_method_goes_to_the_first_part_that_has_it_and_the_others_are_refused(name):
    first = Part(name)
    faults = CombinedFaults(Part(), first, Part(name), reason="no way")
    assert asyncio.run(getattr(faults, name)("n1", on=True)).measured == {"part": first, "args": ("n1",), "on": True}
    with pytest.raises(UsageError, match="no way"):
        asyncio.run(getattr(faults, METHODS[METHODS.index(name) - 1])())


def test_leaders_are_unknown_until_a_part_knows_them():
    part = Part()
    faults = CombinedFaults(part)
    asyncio.run(faults.look())
    assert (faults.leaders(), faults.pd_leader(), faults.region_leader(b"k")) == ({}, None, None)
    vars(part).update(leaders=lambda: {"pd": "a"}, pd_leader=lambda: "a", region_leader=bytes.decode)
    assert (faults.leaders(), faults.pd_leader(), faults.region_leader(b"k")) == ({"pd": "a"}, "a", "k")


def test_the_capabilities_are_those_of_the_parts():
    found = CombinedFaults(Part("kill", "start"), Part("partition", "heal"), reason="no way").capabilities()
    assert [name for name, each in found.items() if each.available] == ["partition", "kill"]
    assert found["skew"].reason == "no way"


def test_the_methods_of_a_subclass_count_as_capabilities():
    class Own(CombinedFaults):
        pause = Part.echo

    assert [name for name, each in Own(Part("kill")).capabilities().items() if each.available] == ["kill", "pause"]


def test_a_part_brings_an_ability_of_its_own():
    part = Part("shake")
    vars(part).update(offered=lambda: {"shake": Capability.unless("no springs")}, springs=0)
    faults = CombinedFaults(None, Part("kill"), part)
    assert asyncio.run(faults.shake("n1")).measured == {"part": part, "args": ("n1",)}
    assert faults.capabilities()["shake"] == Capability(False, "no springs")
    assert not hasattr(faults, "springs")
    assert not hasattr(CombinedFaults(Part()), "shake")
