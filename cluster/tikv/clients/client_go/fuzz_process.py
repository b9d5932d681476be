"""What both kinds of fuzz programs need of Go: a process that answers lines, and a package as one source."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.system.go_program import CLIENT

_IMPORTS: Final = re.compile(r"^import \(\n(.*?)^\)\n", re.MULTILINE | re.DOTALL)


async def start_process(
    command: Sequence[str], environment: Mapping[str, str] | None, log: Path
) -> asyncio.subprocess.Process:
    """Start a process with pipes. It gets a session of its own, so that it ends its program after Ctrl-C."""
    with log.open("ab") as errors:
        return await asyncio.create_subprocess_exec(
            *command,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=errors,
            env=environment,
            start_new_session=True,
            limit=1 << 24,
        )


def package_source(package: str) -> tuple[list[str], str]:
    """Return the lines that a Go package imports, and the rest of its files, for a standalone program."""
    files = sorted(path for path in (CLIENT.sources / package).glob("*.go") if not path.name.endswith("_test.go"))
    parts = [_IMPORTS.split(path.read_text(), maxsplit=1) for path in files]
    imports = sorted({line for _, block, _ in parts for line in block.splitlines() if line})
    return imports, "".join(body for _, _, body in parts)
