"""The same registers read in four ways, each with its own consistency level."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from quorumquake.checkers.models import CAUSAL, LINEARIZABLE
from quorumquake.checkers.register.checker import ReadLevel
from quorumquake.checkers.register.columns import READ, REGISTER_F, RegisterEncoder
from quorumquake.cluster.api import READ_REPLICAS, Store
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.workloads.parts.base import KEYS, TxnWorkload, read_share
from quorumquake.workloads.parts.client import Transaction, TxnClient

LEADER: Final = "read"
FOLLOWER: Final = "follower-read"
OLD: Final = "old-snapshot-read"
COPY: Final = "copy-read"
REFRESH: Final = "refresh"  # of a register in the local copy
CLAIMS: Final = frozendict({LEADER: LINEARIZABLE, FOLLOWER: LINEARIZABLE, OLD: None, COPY: CAUSAL})
_READ_MIX: Final = by_weight({LEADER: 1, FOLLOWER: 1, OLD: 1, COPY: 3, REFRESH: 1})  # several reads for each refresh


class RegisterVersion(msgspec.Struct, frozen=True, array_like=True):
    """A version of a register.

    Attributes:
        value: its value; None if it was never written.
        vector: for each register the number of the version that the writer knew; for this register its own.
    """

    value: Any
    vector: list[int]


class LocalCopy:
    """The registers as one process knows them. They may be old, but an effect never appears without its cause.

    Args:
        registers: how many registers there are.
        fetch: reads a register from the store.
        heeds_vectors: whether it also fetches what a register depends on.
    """

    def __init__(
        self, registers: int, fetch: Callable[[int], Awaitable[RegisterVersion]], *, heeds_vectors: bool
    ) -> None:
        self._fetch = fetch
        self._heeds_vectors = heeds_vectors
        self._versions = [RegisterVersion(None, [0] * registers)] * registers

    def value(self, register: int) -> Any:
        """Return the value of a register."""
        return self._versions[register].value

    @property
    def vector(self) -> list[int]:
        """The number of the version of each register."""
        return [version.vector[register] for register, version in enumerate(self._versions)]

    async def refresh(self, register: int) -> None:
        """Fetch a register and the newer versions that it depends on, then update the copy in one step."""
        versions = list(self._versions)
        versions[register] = await self._fetch(register)
        while self._heeds_vectors and (old := _first_too_old(versions)) is not None:
            versions[old] = await self._fetch(old)
        self._versions = versions

    def write(self, register: int, version: RegisterVersion) -> None:
        """Take over a version that this process has written."""
        self._versions = [*self._versions[:register], version, *self._versions[register + 1 :]]


def _first_too_old(versions: list[RegisterVersion]) -> int | None:
    """Return the first register whose version is older than another register's vector demands; else None."""
    needed = map(max, zip(*(version.vector for version in versions), strict=True))
    return next((at for at, number in enumerate(needed) if versions[at].vector[at] < number), None)


class Levels(TxnWorkload):
    """Read the same registers from leaders, from followers, at an old timestamp, and from a copy in each process."""

    name = "levels"
    claim = "linearizable"
    needs = (READ_REPLICAS,)
    own_modes = ("follower", "stale")
    MISTAKES = frozendict({
        "effect-before-cause": "The application refreshes its copy of a register without those that it depends on."
    })
    OPTIONS = (KEYS, read_share(70))

    def client(self, store: Store) -> TxnClient:
        """Make the client of one process, with its own local cache of the registers."""

        async def fetch(register: int) -> RegisterVersion:
            return await self._fetch(client, register)

        copy = LocalCopy(self.options["keys"], fetch, heeds_vectors=self.mistake == "none")

        async def perform(client: TxnClient, f: str, value: Any) -> Any:
            register, new = value
            if f == "write":
                copy.write(register, await self.transact(client, f, [register, new, copy.vector]))
                return value
            if f == REFRESH:
                await copy.refresh(register)
            if f in (COPY, REFRESH):
                return [register, copy.value(register)]
            if f == FOLLOWER:
                client.modes["read_from"] = "follower"
            if f == OLD:
                client.modes |= {"read_from": "stale", "staleness_ms": self.modes.staleness_ms}
            return [register, (await self._fetch(client, register)).value]

        client = self.client_of(store, perform)
        return client

    async def _fetch(self, client: TxnClient, register: int) -> RegisterVersion:
        found = await self.transact(client, LEADER, register)
        return (
            RegisterVersion(None, [0] * self.options["keys"])
            if found is None
            else msgspec.convert(found, RegisterVersion)
        )

    async def read(self, txn: Any, register: int) -> Any:
        """Return a register's ``[value, version vector]``; None if it was never written."""
        return await txn.get(register)

    async def write(self, txn: Transaction, order: list[Any]) -> RegisterVersion:
        """Write and return a register's next version. ``order`` is ``[register, value, writer's version vector]``."""
        register, new, vector = order
        before = await txn.get(register)
        vector[register] = 1 if before is None else before[1][register] + 1
        await txn.put(register, [new, vector])
        return RegisterVersion(new, vector)

    def next_read(self, draw: Stream) -> tuple[str, list[Any]]:
        """Draw a read of a register from leader, follower, old snapshot or local copy, or a refresh of the copy."""
        f = draw.choice(_READ_MIX)
        return f, [draw.below(self.options["keys"]), None]

    def next_write(self, draw: Stream) -> tuple[str, list[Any]]:
        """Draw a write of a unique value to a random register."""
        return "write", [draw.below(self.options["keys"]), next(self.unique)]

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return the final reads of every register, from the leader and from a follower."""
        return [(f, [register, None]) for f in (LEADER, FOLLOWER) for register in range(self.options["keys"])]

    def encoder(self) -> RegisterEncoder:
        """Return the encoder that turns operations into numbers for the checkers; all ways to read count as reads."""
        return RegisterEncoder(REGISTER_F | dict.fromkeys((*CLAIMS, REFRESH), READ))

    def checkers(self) -> list[Checker]:
        """Return a checker for the consistency claim of each way to read, followed by the base class's checkers."""
        return [*(ReadLevel(f, claim) for f, claim in CLAIMS.items()), *super().checkers()]
