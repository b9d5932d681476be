"""Small applications for ``test_service``. Each shows in its answers what it has seen of the machine."""

import asyncio
import datetime as dt
import os
import random
import secrets
import socket
import threading
import time
import uuid
from contextlib import asynccontextmanager
from time import monotonic, time_ns

from fastapi import BackgroundTasks, FastAPI
from fastapi.responses import JSONResponse

import quorumquake as qq

events = []  # of the current process


@asynccontextmanager
async def lifespan(app):
    app.state.store = qq.connect("pd://nowhere:2379")
    events.append("started")
    yield
    events.append("stopped")


app = FastAPI(lifespan=lifespan)


@app.get("/events")
async def list_events():
    return events


@app.get("/machine")
async def machine():
    """Return everything that a real machine would make different each time."""
    now = dt.datetime.now(dt.UTC)
    await asyncio.sleep(1.5)
    return {
        "passed": [(dt.datetime.now(dt.UTC) - now).total_seconds(), monotonic(), time.perf_counter_ns()],
        "clocks": [now.isoformat(), time.time(), time_ns(), time.monotonic(), time.strftime("%c")],
        "random": [random.random(), str(uuid.uuid4()), str(uuid.uuid1()), secrets.token_hex(), os.urandom(3).hex()],
    }


@app.post("/slow/{seconds}")
async def slow(seconds: float):
    events.append("began")
    await asyncio.sleep(seconds)
    events.append("ended")
    return events


@app.post("/background")
async def background(tasks: BackgroundTasks):
    tasks.add_task(slow, 5)
    return "accepted"


@app.post("/write/{key}")
async def write(key: str):
    txn = await app.state.store.begin("optimistic")
    await txn.put(key.encode(), b"written")
    return await txn.commit()


@app.get("/write/{key}")
async def read(key: str):
    snapshot = await app.state.store.snapshot(await app.state.store.current_timestamp())
    return (await snapshot.get(key.encode()) or b"").decode()


@app.get("/broken")
async def broken():
    raise ZeroDivisionError("a mistake in the handler")


@app.get("/in-a-thread")
def in_a_thread():
    return "never"


@app.get("/thread")
async def thread():
    threading.Thread(target=print).start()


@app.get("/connection")
async def connection():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        client.connect(server.getsockname())


@app.get("/sleep")
async def sleep():
    time.sleep(1)  # noqa: ASYNC251 (the simulation must refuse it)


@app.get("/to-thread")
async def to_thread():
    return await asyncio.to_thread(sum, [1, 2])


async def plain(scope, receive, send):
    """An application without a framework, which knows no lifespan."""
    assert scope["type"] == "http"
    await JSONResponse({"path": scope["path"], "body": (await receive())["body"].decode()})(scope, receive, send)


@asynccontextmanager
async def failing(_):
    raise RuntimeError("no configuration")
    yield


fails = FastAPI(lifespan=failing)
