"""Sends programs of single requests through a Go process, and writes a finding as a standalone Go program."""

import asyncio
import json
import textwrap
from collections.abc import Mapping, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.cluster.tikv.clients.client_go.fuzz.package_source import package_source
from quorumquake.cluster.tikv.clients.client_go.line_process import Exited, LineProcess, NoReply, start_process
from quorumquake.harness.records.fuzz.requests import FIRST, Ask, Message, Sent
from quorumquake.harness.system.go_program import required_version

ANSWER_S: Final = 60.0  # the Go process waits for up to 30 s for a region
_MODULES: Final = ("github.com/pingcap/kvproto", "google.golang.org/grpc")
_decode: Final = msgspec.json.Decoder(tuple[str, Message | str]).decode


class Abandoned(Exception):
    """The program cannot go on. The message says why."""


class Sender:
    """A Go process that runs one program in each lane. It starts at the first request, and again after it has ended.

    Args:
        command: client-go with ``--single``, the options for access, and PD's addresses.
        environment: the environment of the process; None inherits ours.
        log: the file to which its standard error is appended.
    """

    def __init__(self, command: Sequence[str], environment: Mapping[str, str] | None, log: Path) -> None:
        self._command = command
        self._environment = environment
        self._log = log
        self._process: LineProcess[tuple[str, Message | str]] | None = None  # a reply begins with its lane
        self._starting = asyncio.Lock()

    async def ask(self, lane: str, ask: Ask) -> Message:
        """Send the next request of a lane, and return its answer.

        Raises:
            Abandoned: the cluster has failed, the program is too slow, or the process has ended.
        """
        process = await self._running_process()
        request = {"lane": lane, "call": ask.call, "request": ask.request, "at": ask.at}
        try:
            _, answer = await process.ask(request, ANSWER_S, lane)
        except TimeoutError:
            await process.close()
            raise Abandoned("the sender did not answer in time") from None
        except asyncio.CancelledError:
            await process.close()  # the next request must not get this answer
            raise
        except Exited:
            raise Abandoned(f"the sender has ended; see {self._log.name}") from None
        except NoReply as error:
            raise Abandoned(str(error)) from None
        if isinstance(answer, str):
            raise Abandoned(answer)
        return answer

    async def _running_process(self) -> LineProcess[tuple[str, Message | str]]:
        async with self._starting:
            if self._process is None or self._process.has_ended:
                with self._log.open("ab") as log:
                    self._process = await start_process(self._command, self._environment, log, _decode, itemgetter(0))
            return self._process

    def abort(self) -> None:
        """Kill the process in the middle of its programs."""
        if self._process is not None:
            self._process.kill()

    async def close(self) -> None:
        """End the process."""
        if self._process is not None:
            await self._process.close()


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
    steps = "".join(_step(step, i in wrong, other[i] if i < len(other) else None) for i, step in enumerate(sent))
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
    modules = " ".join(f"{name}@{required_version(name)}" for name in _MODULES)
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
