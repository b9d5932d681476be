"""Runs the programs of ``quorumquake fuzz`` in Go processes, and writes a finding as a standalone Go program."""

import json
import textwrap
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.tikv.clients.client_go.build import client_version
from quorumquake.cluster.tikv.clients.client_go.fuzz.lanes import Lanes
from quorumquake.cluster.tikv.clients.client_go.fuzz.package_source import package_source
from quorumquake.cluster.tikv.clients.client_go.line_process import Exited, LineProcess, start_process
from quorumquake.harness.records.fuzz.steps import Program, StepOutcome, Trace
from quorumquake.harness.system.aio import all_of

PROGRAM_S: Final = 60.0  # client-go retries for 20 to 40 s
_decode: Final = msgspec.json.Decoder(tuple[StepOutcome, ...] | str).decode


class Interpreters(Lanes):
    """Lanes whose Go processes carry out whole programs through client-go. Each lane has two regions."""

    def __init__(self, executable: Path, prefix: str, lanes: int, *, own_cluster: bool) -> None:
        super().__init__(prefix, lanes)
        self._command = [str(executable), f"--own-cluster={str(own_cluster).lower()}"]
        self._processes: dict[str, LineProcess[tuple[StepOutcome, ...] | str]] = {}
        self.borders = [f"{lane}{half}/".encode() for lane in self._prefixes for half in (0, 1)]

    def abort(self) -> None:
        """Kill the processes in the middle of their programs, and start no further program."""
        self._is_aborted = True
        for process in self._processes.values():
            process.kill()

    async def _ask(self, lane: str, program: Program) -> tuple[StepOutcome, ...] | str:
        if lane not in self._processes:
            command = [*self._command, f"--fuzz={lane}", *self._arguments]
            with self._log.open("ab") as log:
                self._processes[lane] = await start_process(command, self._environment, log, _decode)
        try:
            answer = await self._processes[lane].ask(program, PROGRAM_S)
        except TimeoutError:
            await self._end(lane)
            return "the program did not end in time"
        except Exited as exited:
            if self._is_aborted:
                return "the program was aborted"
            self.has_crashed |= exited.code != 0
            await self._end(lane)
            with self._log.open("ab") as log:
                log.write(b"client-go has ended in this program: %s\n" % msgspec.json.encode(program))
            return f"client-go has ended; see {self._log.name}"
        if not isinstance(answer, str) and any(outcome.stuck for outcome in answer):
            await self._end(lane)  # the open call must not disturb the next program
        return answer

    async def _end(self, lane: str) -> None:
        await self._processes.pop(lane).close()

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
    imports, rest = package_source("steps")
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
        "// The rest is the same in every finding.\n" + rest
    )


def _streams_field(outcome: StepOutcome) -> str:
    events = ([msgspec.structs.astuple(event) for event in stream.events] for stream in outcome.streams)
    streams = ", ".join(f"{{Events: []FeedEvent{_literal(stream)}}}" for stream in events)
    return f", Streams: []FeedStream{{{streams}}}" if streams else ""


def _literal(value: Any) -> str:
    return json.dumps(value) if isinstance(value, str | int) else "{" + ", ".join(map(_literal, value)) + "}"
