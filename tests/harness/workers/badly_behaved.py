"""A workload without a store, whose clients hang, crash or fail as the operation requests."""

import asyncio
import os
import signal
import sys
import time
from pathlib import Path

from quorumquake.harness.core.op import OK
from quorumquake.harness.history.columns import PlainEncoder


class Definite(Exception):
    definite = True
    word = "write-conflict"


class Panic(BaseException):
    """Not an Exception, like the panics of the Rust client."""


def add_byte(folder, name):
    with Path(folder, name).open("ab") as file:
        file.write(b".")


class Client:
    def __init__(self, store) -> None:
        self.store = store
        self.seen = None
        self.writer_suffix = ""

    async def invoke(self, op):
        self.seen = None
        return op.replace(type=OK, value=await getattr(self, op.f)(op.value))

    def partial(self, op):
        return self.seen or op.value

    async def close(self):
        pass

    async def echo(self, value):
        return value

    async def snapshot(self, ts):
        await self.store.snapshot(ts)

    async def pid(self, _value):
        return os.getpid()

    async def modules(self, _value):
        return list(sys.modules)

    async def suffix(self, _value):
        return self.writer_suffix

    async def nap(self, value):
        began = time.monotonic_ns()
        await asyncio.sleep(value)
        return [began, time.monotonic_ns()]

    async def hold(self, value):
        self.seen = {"seen": value}
        if isinstance(value, str):  # a file tells the test that the operation has begun
            os.close(os.open(value, os.O_CREAT))
        await asyncio.sleep(60)

    async def wait(self, folder):
        """Wait for the file ``go``. A byte in the files ``begun`` and ``ended`` tells the test how far this is."""
        add_byte(folder, "begun")
        while not os.access(Path(folder, "go"), os.F_OK):  # noqa: ASYNC110 (a file has no event)
            await asyncio.sleep(0.01)
        add_byte(folder, "ended")

    async def leave(self, _value):
        os._exit(3)

    async def block(self, _value):
        time.sleep(60)  # noqa: ASYNC251 (the point of it)

    async def freeze(self, _value):
        os.kill(os.getpid(), signal.SIGSTOP)
        await asyncio.sleep(60)

    async def panic(self, _value):
        raise Panic("Option::unwrap() on a None value")

    async def conflict(self, _value):
        raise Definite("somebody else was first")

    async def too_much(self, _value):
        return 2**70

    async def commit(self, folder):
        self.store.before_commit()
        await self.wait(folder)


class BadlyBehaved:
    OPTIONS = ()
    encoder = PlainEncoder

    def __init__(self, options, run_id) -> None:
        self.options = options

    async def setup(self, store):
        del store

    def client(self, store):
        return Client(store)


class Unprepared(BadlyBehaved):
    async def setup(self, store):
        raise KeyError("accounts")


class Refusing(BadlyBehaved):
    """Cannot be created in a client process."""

    def __init__(self, options, run_id) -> None:
        if is_elsewhere():
            raise RuntimeError("not here")
        super().__init__(options, run_id)


def is_elsewhere() -> bool:
    return "pytest" not in sys.modules


class LoggingClient(Client):
    """Writes the number of each operation to a file before the operation starts."""

    async def invoke(self, op):
        self.note(op.value)
        return await super().invoke(op)

    def note(self, value):
        with Path(value["path"]).open("a") as log:
            log.write(f"{value['number']}\n")

    async def log(self, value):
        await asyncio.sleep(value["ms"] / 1000)
        return value

    async def log_and_leave(self, _value):
        os._exit(3)

    async def log_and_block(self, _value):
        time.sleep(60)  # noqa: ASYNC251 (the point of it)

    async def log_and_hold(self, value):
        await asyncio.sleep(60)

    async def log_and_refuse(self, value):
        raise Definite("somebody else was first")

    async def log_and_far_too_long(self, value):
        return {**value, "more": "x" * (17 << 20)}


class Logging(BadlyBehaved):
    def client(self, store):
        return LoggingClient(store)
