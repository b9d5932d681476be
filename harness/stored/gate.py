"""The result of a gate, which has had only one format."""

from typing import Final

from quorumquake.harness.stored.formats import Format

GATE_RESULT_FILE: Final = Format("the result of a gate")
