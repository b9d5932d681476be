"""Sends programs of single requests through a Go process, and writes a finding as a standalone Go program."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import signal
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.tikv.clients.client_go.fuzz_process import package_source, start_process
from quorumquake.harness.core.requests import FIRST, Ask, Message, Sent
from quorumquake.harness.system.go_program import CLIENT

ANSWER_S: Final = 60.0  # the Go process waits for up to 30 s for a region
_MODULES: Final = ("github.com/pingcap/kvproto", "google.golang.org/grpc")
_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(tuple[str, Message | str]).decode


class Abandoned(Exception):
    """The program cannot go on. The message says why."""


class Sender:
    """A Go process that runs one program in each lane. It starts at the first request, and again after it has ended.

    Args:
        command: client-go with ``--single``, the options for access, and PD's addresses.
        environment: that of the process; None for ours.
        log: the file to which its standard error is appended.
    """

    def __init__(self, command: Sequence[str], environment: Mapping[str, str] | None, log: Path) -> None:
        self._command = command
        self._environment = environment
        self._log = log
        self._process: asyncio.subprocess.Process | None = None
        self._reading: asyncio.Task[None] | None = None
        self._starting = asyncio.Lock()
        self._awaited: dict[str, asyncio.Future[Message | str]] = {}  # by lane

    async def ask(self, lane: str, ask: Ask) -> Message:
        """Send the next request of a lane, and return its answer.

        Raises:
            Abandoned: the cluster has failed, the program is too slow, or the process has ended.
        """
        process = self._process or await self._start()
        assert process.stdin is not None
        awaited = self._awaited[lane] = asyncio.get_running_loop().create_future()
        process.stdin.write(_encode({"lane": lane, "call": ask.call, "request": ask.request, "at": ask.at}) + b"\n")
        try:
            async with asyncio.timeout(ANSWER_S):
                answer = await awaited
        except TimeoutError:
            await self.close()
            raise Abandoned("the sender did not answer in time") from None
        except asyncio.CancelledError:
            await self.close()  # the next request must not get this answer
            raise
        if isinstance(answer, str):
            raise Abandoned(answer)
        return answer

    async def _start(self) -> asyncio.subprocess.Process:
        async with self._starting:
            if self._process is None:
                self._process = await start_process(self._command, self._environment, self._log)
                self._reading = asyncio.create_task(self._read(self._process))
            return self._process

    async def _read(self, process: asyncio.subprocess.Process) -> None:
        """Pass each answer to its lane, until the process ends."""
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            while (line := await process.stdout.readline()).endswith(b"\n"):
                self._deliver(*_decode(line))
        finally:
            self.abort()
            process.stdin.close()
            await process.wait()
            self._process = None
            for lane in list(self._awaited):
                self._deliver(lane, f"the sender has ended; see {self._log.name}")

    def _deliver(self, lane: str, answer: Message | str) -> None:
        if not (awaited := self._awaited.pop(lane)).done():
            awaited.set_result(answer)

    def abort(self) -> None:
        """Kill the process in the middle of its programs."""
        if self._process is not None and self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, signal.SIGKILL)  # ``kill`` may reap it, and asyncio then prints a warning

    async def close(self) -> None:
        """End the process."""
        self.abort()
        if self._reading is not None:
            await asyncio.wait([self._reading])


def standalone_source(
    sent: Sequence[Sent], wrong: Sequence[int], about: str, *, keyspace: str = "", other: Sequence[Sent] = ()
) -> str:
    """Return the source of a standalone Go program that repeats the requests and reports whether the finding shows.

    Args:
        sent: the requests, from ``begin`` on, and the answers that were found.
        wrong: the indexes of the answers that show the finding; none for a crash.
        about: the text for the comment at the top.
        keyspace: the name of the keyspace, for API version 2.
        other: the same requests with the answers of another build.
    """
    imports, rest = package_source("single")
    steps = "".join(_step(each, i in wrong, other[i] if i < len(other) else None) for i, each in enumerate(sent))
    return (
        f"{_head_comment(about)}package main\n\nimport (\n" + "\n".join(imports) + "\n)\n\n"
        f"func main() {{\n\tsteps := []Step{{\n{steps}\t}}\n\tShow(steps, {json.dumps(keyspace)})\n}}\n\n"
        "// The rest is the same in every finding.\n" + rest
    )


def _head_comment(about: str) -> str:
    text = (
        f"{about} The program adds a prefix below qq/finding/ to the keys, and pads a value that ends with a plus "
        "sign. The thousands of a timestamp are milliseconds, which begin a few seconds ahead of PD. It splits a "
        "region, and may change settings and the safe point: use an idle cluster for tests. It exits with 1 if the "
        "finding shows again, with 0 if not, and with 3 if a request fails, such as after a crash."
    )
    modules = " ".join(name + "@" + CLIENT.requires(re.escape(name) + r" (v\S+)") for name in _MODULES)
    return (
        f"{textwrap.indent(textwrap.fill(text.strip(), 116), '// ')}\n//\n"
        f"//\tgo mod init finding\n//\tgo get {modules}\n//\tgo mod tidy && go build && ./finding PD_HOST:2379\n"
    )


def _step(sent: Sent, is_wrong: bool, other: Sent | None) -> str:
    ask = {"call": sent.call, "request": sent.request} | ({} if sent.at == FIRST else {"at": sent.at})
    if not is_wrong:
        return f"\t\t{{Ask: {_go_json(ask)}}},\n"
    comment = f"\t\t\t// The other build answers {json.dumps(other.answer)}\n" if other else ""
    return f"\t\t{{\n\t\t\tAsk:   {_go_json(ask)},\n\t\t\tWrong: {_go_json(sent.answer)},\n{comment}\t\t}},\n"


def _go_json(message: Message) -> str:
    """Return JSON in a raw string of Go, which cannot contain a backquote."""
    return "`" + json.dumps(message).replace("`", r"\u0060") + "`"
