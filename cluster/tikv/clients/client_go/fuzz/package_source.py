"""A Go package as one source, for the standalone programs of findings."""

import re
from typing import Final

from quorumquake.harness.system.go_program import GO_SOURCES

_IMPORTS: Final = re.compile(r"^import \(\n(.*?)^\)\n", re.MULTILINE | re.DOTALL)


def package_source(package: str) -> tuple[list[str], str]:
    """Return the lines that a Go package imports, and the rest of its files, for a standalone program."""
    files = sorted(path for path in (GO_SOURCES / package).glob("*.go") if not path.name.endswith("_test.go"))
    parts = [_IMPORTS.split(path.read_text(), maxsplit=1) for path in files]
    imports = sorted({line for _, block, _ in parts for line in block.splitlines() if line})
    return imports, "".join(body for _, _, body in parts)
