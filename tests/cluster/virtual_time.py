"""For tests of async code that opens no socket and starts no process."""

from quorumquake.harness.core.virtual_time import VirtualLoop


def in_virtual_time(main):
    """Run a coroutine as ``asyncio.run`` does, but its sleeps and time limits take no real time."""
    return VirtualLoop().run_until_complete(main)
