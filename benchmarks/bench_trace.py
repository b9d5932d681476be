"""CPU time that the trace of requests adds to a transaction in the clients. It needs Linux. Goal: less than 5 %.

    python benchmarks/bench_trace.py [ROUNDS [pd://HOST:PORT]]

Two drivers, one with the trace, take turns at the transactions of bench_driver.py. The cluster is the stand-in in
Docker by default. Neither the servers nor the rest of the harness count, so the share of a whole operation is lower.
"""

import asyncio
import contextlib
import statistics
import sys
import tempfile
import time
from pathlib import Path

import uvloop
from bench_driver import CLIENTS, cpu_s, transact
from side_by_side import standin

from quorumquake.cluster.api.requests import SENDING_PROCESS
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.core.errors import EnvironmentFailure

GOAL = 0.05
PER_TURN = 10  # transactions of each client; short turns share the changing speed of the machine


class Candidate:
    """A driver with its clients, and the CPU time of a transaction in each of its turns."""

    def __init__(self, url: str, trace: Path | None) -> None:
        self.stores = GoStores(parse_pd_url(url), trace_options=[f"-trace={trace or ''}"])
        self._clients = [self.stores.open() for _ in range(CLIENTS)]
        self._process = 1 if trace else None
        self._go_s = 0.0
        self.turns_us: list[float] = []

    async def take_turn(self) -> None:
        """Run transactions. The driver's work in the background since its last turn counts too."""
        SENDING_PROCESS.set(self._process)
        before = time.process_time() + self._go_s
        await asyncio.gather(*(transact(each, PER_TURN) for each in self._clients))
        self._go_s = cpu_s(self.stores.process().pid)
        self.turns_us.append((time.process_time() + self._go_s - before) * 1e6 / (CLIENTS * PER_TURN))


async def measure(url: str, rounds: int, trace: Path) -> float:
    """Print the costs of the trace, and return the share of CPU time that it adds."""
    plain, traced = Candidate(url, None), Candidate(url, trace)
    for number in range(rounds + 1):
        for candidate in (plain, traced) if number % 2 else (traced, plain):
            await candidate.take_turn()
    for candidate in (plain, traced):
        await candidate.stores.close()
        del candidate.turns_us[0]  # it has connected
    usual = statistics.mean(plain.turns_us)
    extras = [ours - theirs for ours, theirs in zip(traced.turns_us, plain.turns_us, strict=True)]
    extra, error = statistics.mean(extras), statistics.stdev(extras) / rounds**0.5
    size = trace.stat().st_size / ((rounds + 1) * CLIENTS * PER_TURN)  # noqa: ASYNC240 (the load has ended)
    print(f"a transaction takes {usual:.0f} µs of CPU; the trace adds {extra:.0f} µs and {size:.0f} bytes")
    print(f"that is {extra / usual:.1%}, with a standard error of {error / usual:.1%}; the goal is below {GOAL:.0%}")
    return extra / usual


def main() -> int:
    rounds = max(2, int(sys.argv[1])) if sys.argv[1:] else 100
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        try:
            url = sys.argv[2] if sys.argv[2:] else stack.enter_context(standin())
        except EnvironmentFailure as failure:
            print(f"skipped: {failure}; tests/support/standin/images.sh makes the images")
            return 0
        return uvloop.run(measure(url, rounds, folder / "trace")) >= GOAL


if __name__ == "__main__":
    sys.exit(main())
