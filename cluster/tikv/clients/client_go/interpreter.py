"""Runs the programs of ``quorumquake fuzz`` in Go processes, and writes a finding as a standalone Go program."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import textwrap
from collections import Counter, deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.hosts.tunnels import go_environment
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import client_version
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.steps import Program, StepOutcome, Trace
from quorumquake.harness.system.aio import all_of
from quorumquake.harness.system.go_program import CLIENT

PROGRAM_S: Final = 60.0  # client-go retries for 20 to 40 s
_FAILURES_IN_A_ROW: Final = 2  # of each lane; then the cluster counts as gone
_FAILURES_UNDER_FAULTS: Final = 10
_RECOVERY_S: Final = 5.0  # after each of these
_REMEMBERED: Final = 5  # ended programs for each lane; they cover the seconds until a crash is noticed
_IMPORTS: Final = re.compile(r"^import \(\n(.*?)^\)\n", re.MULTILINE | re.DOTALL)
_decode: Final = msgspec.json.Decoder(tuple[StepOutcome, ...] | str).decode


class Interpreters:
    """A pool of Go processes, called lanes. Each runs one fuzz program at a time, below a key prefix of its own.

    Attributes:
        borders: where regions must begin, so that each lane has two.
        errors: why programs did not run to their end, and how often.
        has_crashed: whether client-go has ended by itself during a program.
        failure: why no more programs can run; empty as long as they can.
        expects_faults: whether the cluster may be away for most of a minute.
    """

    def __init__(self, executable: Path, prefix: str, lanes: int, *, own_cluster: bool) -> None:
        self._prefixes = [f"{prefix}{lane:03}/" for lane in range(lanes)]
        self._command = [str(executable), f"--own-cluster={str(own_cluster).lower()}"]
        self._processes: dict[str, asyncio.subprocess.Process] = {}
        self._in_a_row = 0
        self._running: dict[str, Program] = {}  # by lane, the oldest first
        self._ended: deque[Program] = deque(maxlen=_REMEMBERED * lanes)
        self._is_aborted = False
        self.borders = [f"{lane}{half}/".encode() for lane in self._prefixes for half in (0, 1)]
        self.errors: Counter[str] = Counter()
        self.has_crashed = False
        self.failure = ""
        self.expects_faults = False

    def connect(self, addresses: Sequence[str], access: Access, log: Path) -> None:
        """Store PD's addresses, the access options and the log file. Each process connects at its first program."""
        self._arguments = [*access.words(), ",".join(addresses)]
        self._environment = go_environment(addresses[0])
        self._log = log

    async def run(self, programs: Sequence[Program], must_stop: Callable[[], bool]) -> list[Trace | None]:
        """Run the fuzz programs concurrently until ``must_stop()``; return each one's trace, or None if unfinished."""
        traces: list[Trace | None] = [None] * len(programs)
        waiting = iter(enumerate(programs))

        async def work(lane: str) -> None:
            for i, program in waiting:
                if must_stop() or self.failure or self._is_aborted:
                    return
                self._running[lane] = program
                answer = await self._ask(lane, program)
                self._ended.append(self._running.pop(lane))
                self._in_a_row = self._in_a_row + 1 if isinstance(answer, str) else 0
                if not isinstance(answer, str):
                    traces[i] = Trace(program, answer)
                    if any(outcome.stuck for outcome in answer):
                        await self._end(lane)  # the open call must not disturb the next program
                    continue
                self.errors[without_numbers(answer)] += 1
                most = _FAILURES_UNDER_FAULTS if self.expects_faults else _FAILURES_IN_A_ROW
                if self._in_a_row >= most * len(self._prefixes):
                    self.failure = f"the cluster does not run programs: {answer}"
                elif self.expects_faults:
                    await asyncio.sleep(_RECOVERY_S)

        await all_of(map(work, self._prefixes))
        return traces

    def latest_programs(self) -> list[Program]:
        """Return the running programs, the oldest first, and then those that have just ended, the latest first."""
        return list(dict.fromkeys([*self._running.values(), *reversed(self._ended)]))

    def abort(self) -> None:
        """Kill the processes in the middle of their programs, and start no further program."""
        self._is_aborted = True
        for process in self._processes.values():
            with contextlib.suppress(ProcessLookupError):
                process.kill()

    async def _ask(self, lane: str, program: Program) -> tuple[StepOutcome, ...] | str:
        if lane not in self._processes:
            with self._log.open("ab") as log:  # in a session of its own, so that it ends its program after Ctrl-C
                self._processes[lane] = await asyncio.create_subprocess_exec(
                    *(*self._command, f"--fuzz={lane}", *self._arguments),
                    stdin=asyncio.subprocess.PIPE,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=log,
                    env=self._environment,
                    start_new_session=True,
                    limit=1 << 24,
                )
        process = self._processes[lane]
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(msgspec.json.encode(program) + b"\n")
        try:
            line = await asyncio.wait_for(process.stdout.readline(), PROGRAM_S)
            if line.endswith(b"\n"):
                return _decode(line)
        except TimeoutError:
            await self._end(lane)
            return "the program did not end in time"
        if self._is_aborted:
            return "the program was aborted"
        self.has_crashed |= await process.wait() != 0
        await self._end(lane)
        with self._log.open("ab") as log:
            log.write(b"client-go has ended in this program: %s\n" % msgspec.json.encode(program))
        return f"client-go has ended; see {self._log.name}"

    async def _end(self, lane: str) -> None:
        process = self._processes.pop(lane)
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()

    async def close(self) -> None:
        """End all processes."""
        await all_of(map(self._end, list(self._processes)))


def go_source(trace: Trace, wrong: Sequence[int], about: str, *, own_cluster: bool) -> str:
    """Return the source of a standalone Go program that repeats a trace and reports whether the anomaly shows again.

    Args:
        trace: the fuzz program and the outcomes that were found.
        wrong: the numbers of the steps that show the anomaly.
        about: the text for the comment at the top.
        own_cluster: whether the program may split and move regions.
    """
    files = sorted(path for path in (CLIENT.sources / "steps").glob("*.go") if not path.name.endswith("_test.go"))
    parts = [_IMPORTS.split(path.read_text(), maxsplit=1) for path in files]
    imports = sorted({line for _, block, _ in parts for line in block.splitlines() if line})
    outcomes = "".join(
        f'\t\t{{Status: "{out.status}", Began: {out.began}, Ended: {out.ended}, StartTS: {out.start_ts}, TS: {out.ts}, '
        f"Stuck: {json.dumps(out.stuck)}, Values: [][2]string{_literal(out.values)}{_streams_field(out)}}},\n"
        for out in trace.outcomes
    )
    steps = "".join(
        f"\t\t{{{step.txn}, {', '.join(map(json.dumps, (step.call, step.keys, step.mode)))}}}, // step {number}\n"
        for number, step in enumerate(trace.program.steps, start=1)
    )
    changes = " It splits a region, and may move others: use a cluster for tests." if own_cluster else ""
    comment = textwrap.fill(f"{about} It writes only below qq/finding/.{changes}", 116)
    return (
        f"{textwrap.indent(comment, '// ')}\n//\n"
        f"//\tgo mod init finding && go get github.com/tikv/client-go/v2@v{client_version()} && go mod tidy\n"
        "//\tgo run . PD_HOST:2379\n"
        "package main\n\nimport (\n" + "\n".join(imports) + "\n)\n\n"
        f"func main() {{\n\tsteps := []Step{{\n{steps}\t}}\n"
        f"\tpessimistic := []int{{{', '.join(map(str, trace.program.pessimistic))}}}\n"
        f"\tfound := []Outcome{{\n{outcomes}\t}}\n\twrong := []int{{{', '.join(map(str, wrong))}}}\n"
        f"\tShow(Program{{steps, pessimistic}}, {str(own_cluster).lower()}, found, wrong)\n}}\n\n"
        "// The rest is the same in every finding.\n" + "".join(body for _, _, body in parts)
    )


def _streams_field(outcome: StepOutcome) -> str:
    events = ([msgspec.structs.astuple(event) for event in stream.events] for stream in outcome.streams)
    streams = ", ".join(f"{{Events: []FeedEvent{_literal(each)}}}" for each in events)
    return f", Streams: []FeedStream{{{streams}}}" if streams else ""


def _literal(value: Any) -> str:
    return json.dumps(value) if isinstance(value, str | int) else "{" + ", ".join(map(_literal, value)) + "}"
