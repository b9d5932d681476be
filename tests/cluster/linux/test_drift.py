"""The proof of a drift, on a process whose readings are computed in virtual time."""

import asyncio
import contextlib

import pytest

from quorumquake.cluster.linux.clock.change import ClockChange, Observation, Sample
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.clock.vdso import CLOCKS, TRUE
from quorumquake.harness.core.time import MICROSECOND, MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop


class ComputedClocks(ProcessClocks):
    """The clocks drift by ``ppm``, whatever is asked. The first readings are interrupted for the times in ``lost``."""

    def __init__(self, ppm, *lost):
        super().__init__()
        self._settings = TRUE.with_rate(ppm, dict.fromkeys(CLOCKS, SECOND))
        self._lost = iter(lost)

    async def _change(self, _pid, _update):
        now = SECOND + round(asyncio.get_running_loop().time() * SECOND)
        began, ended = now - next(self._lost, 0), now + MICROSECOND
        samples = {clock: Sample(began, self._settings.rows[clock].reading(now), ended) for clock in CLOCKS}
        seen = Observation(self._settings, samples)
        return ClockChange(seen, seen, ended - began)


def evidence_of(clocks, ppm):
    with contextlib.closing(VirtualLoop()) as loop:
        return loop.run_until_complete(clocks.drift(1, ppm))


@pytest.mark.parametrize("lost_ns", [0, 40 * MICROSECOND, 4 * MILLISECOND], ids=["never", "interrupt", "time slice"])
@pytest.mark.parametrize("ppm", [500, 0, -20_000])
def test_a_drift_is_verified_although_the_first_reading_was_interrupted(ppm, lost_ns):
    """A reading of 40 microseconds makes the rate of a tenth of a second vague by 400 ppm."""
    evidence = evidence_of(ComputedClocks(ppm, lost_ns), ppm)
    assert evidence.verified, evidence
    near = pytest.approx(ppm, abs=max(50, abs(ppm) / 20))
    assert [evidence.measured[name] for name in ("asked_ppm", "wall_ppm", "monotonic_ppm")] == [ppm, near, near]
    assert ("monotonic_true_in_s" in evidence.measured) == (ppm == 0)


@pytest.mark.parametrize(("real", "asked"), [(0, 500), (500, 0), (-500, 500), (600, 500)])
def test_another_rate_is_not_verified(real, asked):
    assert not evidence_of(ComputedClocks(real), asked).verified


def test_a_drift_is_not_verified_if_every_reading_is_interrupted():
    assert not evidence_of(ComputedClocks(500, *[4 * MILLISECOND] * 20), 500).verified
