"""Measures which changed lines the stores in Docker run. It uses only the engine's API, so it needs no root."""

import asyncio
import contextlib
import struct
import zlib
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Final

from quorumquake.cluster.coverage.changed_functions import changed_functions, crates_without_counters
from quorumquake.cluster.coverage.counts import add_counts
from quorumquake.cluster.coverage.mapping import MAP_SECTION, CoverageMap, UnreadableCounters
from quorumquake.cluster.hosts.docker.debug_images import files_written_by, opened_program
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.hosts.docker.images import ensure_images
from quorumquake.cluster.tikv.setup.layout import FOLDER, PROGRAMS
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.records.changed_code import ChangedCode, CounterFile, LineCounts
from quorumquake.harness.records.diffs import Diff

# The file lies beside the data, where no fault of a disk reaches it. With %c the counters live in the file, so they
# survive a kill; with %m a restart adds to them.
_VARIABLES: Final = frozendict({"LLVM_PROFILE_FILE": f"{FOLDER}/counters-%m%c.profraw"})

_round: ContextVar[tuple[ChangedCode, LineCounts] | None] = ContextVar("round", default=None)


def find_changed_code(diff: Diff, image: str) -> ChangedCode:
    """Find the executable lines of a diff in an image of TiKV, ``NAME:TAG``. Blocks.

    Raises:
        UsageError: the diff does not fit the image.
        EnvironmentFailure: the image is missing, or its program does not run.
    """
    with contextlib.closing(Engine()) as engine:
        asyncio.run(ensure_images(engine, [image], "choose another with --kv-image and --version"))
    with opened_program(image, PROGRAMS["tikv"]) as program:
        if not program.section(MAP_SECTION):
            return ChangedCode(image, why_unmeasured="the build has no coverage counters")
        samples = files_written_by(image, [PROGRAMS["tikv"], "--version"], _VARIABLES, FOLDER)
        name, sample = max(samples.items(), key=lambda pair: len(pair[1]), default=("", b""))
        try:
            found = CoverageMap(program.section, sample) if sample else None
            if found is None or not any(sample[found.counters_at : found.counters_at + 8 * found.counters]):
                return ChangedCode(image, why_unmeasured="the build lacks -C llvm-args=-runtime-counter-relocation")
            functions = changed_functions(diff, found, image)
        except UnreadableCounters as error:
            return ChangedCode(image, why_unmeasured=str(error))
        except IndexError, struct.error, zlib.error:
            return ChangedCode(image, why_unmeasured="the coverage map of the build is damaged")
        uncounted = crates_without_counters(diff, found, program.section(".rodata"))
    return ChangedCode(image, functions, CounterFile(name, found.counters_at, found.counters), "", uncounted)


@contextlib.contextmanager
def counting(code: ChangedCode | None) -> Iterator[LineCounts]:
    """Count the changed lines in the stores of ``code.image``, in each cluster that the block constructs for a run.

    The counts are complete when these clusters have been removed.
    """
    counts = LineCounts()
    with _round.set((code, counts) if code and code.functions else None):
        yield counts


class StoreCounters:
    """The counters of one cluster, whose stores have this image. Outside ``counting``, it does nothing."""

    def __init__(self, image: str) -> None:
        current = _round.get()
        self._round = current if current and current[0].image == image else None
        self._expected: set[str] = set()

    def environment(self, host: DockerHost) -> dict[str, str]:
        """Return the variables for a new server."""
        return dict(_VARIABLES) if self._round and host.role == "tikv" else {}

    def expect(self, host: DockerHost) -> None:
        """Note that a server has a new container. Its counters count as lost until they are collected."""
        if self._round and host.role == "tikv" and host.name not in self._expected:
            self._expected.add(host.name)
            self._round[1].lost += 1

    async def collect(self, *hosts: DockerHost) -> None:
        """Kill these stores, whose containers are about to be removed, and add their counters to those of the round."""
        await asyncio.gather(*(self._collect(host) for host in hosts if host.name in self._expected))

    async def _collect(self, host: DockerHost) -> None:
        assert self._round is not None
        code, counts = self._round
        assert code.file is not None
        self._expected.remove(host.name)
        with contextlib.suppress(Exception):  # the counters stay lost, and the cluster must still be removed
            await host.order("kill")  # counts are differences of counters, which must stand still
            async with host.disk.unhindered() if host.disk else contextlib.nullcontext():
                try:
                    add_counts(counts, code, await asyncio.to_thread(host.read_file, f"{FOLDER}/{code.file.name}"))
                except EnvironmentFailure:
                    state = await host.state()
                    if state.status != "dead" or state.exit_code:  # otherwise it has never started
                        raise
            counts.lost -= 1
