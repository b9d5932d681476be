"""The light load of a storm. ``harness/storm/`` runs the programs that change its ranges."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import RELAY_RAFT
from quorumquake.cluster.api.raft import MESSAGE_NAMES
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.interfaces import WorkloadOption
from quorumquake.harness.core.op import STORM
from quorumquake.harness.records.storm.steps import PARTS, StormStep, parse_program
from quorumquake.workloads.parts.base import read_share
from quorumquake.workloads.parts.client import Key, Keyspace
from quorumquake.workloads.register import Register

MOST_RANGES: Final = 256
_DRAWN: Final = "drawn"
_NEVER_LATE: Final = ("timeout-now", "transfer-vote")


class RangeKeys(Keyspace):
    """Keeps the registers in the order of their numbers. Each part of a range has one."""

    def border(self, register: int) -> bytes:
        """Return where the part of a register begins."""
        number, part = divmod(register, len(PARTS))
        return self.start + f"{number:03d}{PARTS[part]}".encode()

    def bytes_of(self, key: Key) -> bytes:
        """Return the bytes under which the store has a register."""
        return self.border(int(key)) + b"/" + msgspec.json.encode(key)


class Storm(Register):
    """Use registers in many small ranges, which split, merge and move under their own faults (needs Docker).

    Attributes:
        program: what all ranges run; None if each draws its own programs.
        resting: the ranges that should get no operations just now.
    """

    name = STORM
    needs = (RELAY_RAFT,)
    OPTIONS = (
        WorkloadOption("ranges", 16, "ranges that change at once; a run takes eight for each core", minimum=1),
        WorkloadOption("program", _DRAWN, "the steps that all ranges repeat, instead of drawn programs"),
        read_share(50),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        self.ranges: int = options["ranges"]
        if self.ranges > MOST_RANGES:
            raise UsageError(f"a storm has at most {MOST_RANGES} ranges, not {self.ranges}")
        super().__init__({**options, "keys": self.ranges * len(PARTS)}, run_id)
        self.options = dict(options)
        self._keyspace = self._range_keys = RangeKeys(self.name, run_id)
        self.program = None if options["program"] == _DRAWN else _read_program(options["program"])
        self.resting: set[int] = set()

    def borders(self, number: int) -> list[bytes]:
        """Return where each part of a range begins, and then where the range ends."""
        return [self._range_keys.border(number * len(PARTS) + part) for part in range(len(PARTS) + 1)]

    def split_keys(self) -> Sequence[bytes]:
        """Give each range its own region."""
        return [self.borders(number)[0] for number in range(self.ranges + 1)]

    def keys(self) -> Sequence[bytes]:
        """Return the keys of all registers."""
        return [self._keyspace.bytes_of(key) for key in self._keys]

    def _open_keys(self) -> Sequence[int]:
        return [key for key in self._keys if key // len(PARTS) not in self.resting] or self._keys


def _read_program(text: str) -> list[StormStep]:
    steps = parse_program(text)
    for step in steps:
        require_names("Raft message", step.messages, [name for name in MESSAGE_NAMES if name != "check-leader"])
        if step.verb == "hold" and (late := set(step.messages).intersection(_NEVER_LATE)):
            raise UsageError(f"a late {min(late)} meets a known bug of TiKV, so a storm can only lose that message")
    return steps
