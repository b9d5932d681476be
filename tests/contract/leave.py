"""A client that writes and dies: ``leave.py CLIENT locked|prewritten|committed PD,PD KEY VALUE ...``, in hex.

It prints the commit_ts, or 0, and exits without cleaning up, like a killed process. For ``prewritten`` it stops itself
before the commit, so that the test can pause PD.
"""

import asyncio
import os
import signal
import sys

from quorumquake.cluster.tikv.clients.library import store_opener


async def main(client: str, how: str, addresses: str, words: list[str]) -> None:
    """Write the pairs."""
    pairs = {bytes.fromhex(key): bytes.fromhex(value) for key, value in zip(words[::2], words[1::2], strict=True)}
    store = store_opener(client, addresses.split(","))()
    txn = await store.begin("pessimistic" if how == "locked" else "optimistic")
    await txn.batch_get(list(pairs))  # fills the region cache
    for key, value in pairs.items():
        await txn.put(key, value)
    if how == "prewritten":
        print("ready", flush=True)  # noqa: T201
        os.kill(os.getpid(), signal.SIGSTOP)
    commit_ts = None if how == "locked" else await txn.commit()
    print(commit_ts or 0, flush=True)  # noqa: T201
    os._exit(0)


asyncio.run(main(sys.argv[1], sys.argv[2], sys.argv[3], sys.argv[4:]))
