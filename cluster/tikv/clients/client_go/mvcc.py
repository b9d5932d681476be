"""Reads the MVCC records of keys from each replica, by a Go process of its own: see ``cluster/go/records``."""

import tempfile
from collections.abc import Sequence
from typing import Final

import msgspec

from quorumquake.cluster.connections.tunnels import go_environment
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.line_process import Exited, start_process
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.mvcc_records import KeyRecords

_STEPS: Final = 4  # of the program


class WantedKey(msgspec.Struct, frozen=True):
    """A key, the timestamps near which its records matter, and whether ``--value-size`` has padded its values."""

    key: bytes
    around: Sequence[int] = ()
    is_padded: bool = False


class RecordsQuery(msgspec.Struct, frozen=True):
    """The keys to read, and the limits.

    Attributes:
        step_ms: the time for each step: to connect, to locate the keys, to read all stores, to read the safe point.
        answer_bytes: the largest answer that is accepted from a store.
    """

    keys: Sequence[WantedKey]
    step_ms: int = 8_000
    answer_bytes: int = 32_000_000


class FoundRecords(msgspec.Struct, frozen=True):
    """The records in the order of the query, with addresses for nodes, and the safe point after they were read."""

    keys: list[KeyRecords] = []
    safe_point: int | None = None


async def read_records(addresses: Sequence[str], access: Access, query: RecordsQuery) -> FoundRecords:
    """Read the records from the cluster with these addresses of PD. A store that fails costs only its own records.

    Raises:
        EnvironmentFailure: PD does not answer, or the program fails.
    """
    command = [str(build_program()), "--records", *access.words(), ",".join(addresses)]
    limit_s = _STEPS * query.step_ms / 1000
    decode = msgspec.json.Decoder(FoundRecords).decode
    with tempfile.TemporaryFile() as log:
        process = await start_process(command, go_environment(addresses[0]), log, decode)
        try:
            return await process.ask(query, limit_s)
        except TimeoutError:
            raise EnvironmentFailure(f"the cluster did not answer within {limit_s:g} s") from None
        except Exited as exited:
            log.seek(0)
            last_line = log.read().decode(errors="replace").strip().rpartition("\n")[2]
            raise EnvironmentFailure(printable(last_line, 300) or f"client-go exited with code {exited.code}") from None
        finally:
            await process.close()
