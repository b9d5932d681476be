"""Payment services that keep all accounts in memory, for tests over real connections and in the simulation.

The first argument is the name of one of them. Some transfers are slow, so that their clients give up and try again.
"""

import asyncio
import itertools
import sys
from typing import Annotated

from fastapi import BackgroundTasks, FastAPI, Header, HTTPException
from fastapi.responses import JSONResponse


def wallet(*, is_busy=False):
    """Make a service that answers when a transfer has happened.

    Args:
        is_busy: it answers 409 to a repeated request while the first one is running.
    """
    app, answers, running, numbers = FastAPI(), {}, set(), itertools.count(1)
    balances = accounts(app)

    @app.post("/move/{source}/{target}/{amount}")
    async def move(source: str, target: str, amount: int, key: Annotated[str, Header()]):
        if key in running:
            raise HTTPException(409, "the first request is still running")
        if key in answers:
            return answers[key]
        if is_busy and next(numbers) % 10 == 0:
            running.add(key)
            await asyncio.sleep(1)
            running.remove(key)
        if balances[source] < amount:
            raise HTTPException(422, "too little money")
        balances[source] -= amount
        balances[target] += amount
        answers[key] = "done"
        if len(answers) % 10 == 0:
            await asyncio.sleep(0.5)
        return "done"

    return app


def repeating_wallet():
    """Make a service that answers one transfer too late, and executes it again when its client repeats it.

    Several such transfers could cancel each other out, and a lack of money could stop the second execution.
    """
    app, keys = FastAPI(), []
    balances = accounts(app, balance=1_000_000)

    @app.post("/move/{source}/{target}/{amount}")
    async def move(source: str, target: str, amount: int, key: Annotated[str, Header()]):
        is_new = key not in keys
        if is_new:
            keys.append(key)
        is_chosen = keys.index(key) == 4  # the first transfers precede the test
        if is_new or is_chosen:
            balances[source] -= amount
            balances[target] += amount
        if is_new and is_chosen:
            await asyncio.sleep(2)
        return "done"

    return app


def later_wallet(*, loses=False, forgets=False):
    """Make a service that answers 202, and executes or declines the transfer later.

    Args:
        loses: it reports some transfers as settled, and does not execute them.
        forgets: it never settles some transfers.
    """
    app, states, numbers = FastAPI(), {}, itertools.count(1)
    balances = accounts(app)

    @app.post("/move/{source}/{target}/{amount}")
    async def move(source: str, target: str, amount: int, key: Annotated[str, Header()], tasks: BackgroundTasks):
        async def settle():
            number = next(numbers)
            await asyncio.sleep(12 if number % 40 == 0 else 0.2)
            if forgets and number % 50 == 0:
                return
            is_declined = number % 7 == 0 or balances[source] < amount
            if not is_declined and not (loses and number % 30 == 1 and number > 1):
                balances[source] -= amount
                balances[target] += amount
            states[key] = "declined" if is_declined else "settled"

        if key not in states:
            states[key] = "new"
            tasks.add_task(settle)
        return JSONResponse({"id": key}, 202, background=tasks)

    @app.get("/moves/{key}")
    async def state(key: str):
        return {"state": states[key]}

    return app


def accounts(app, balance=50):
    """Let an application return the balances of its accounts."""
    balances = {f"account {number}": balance for number in range(4)}

    @app.get("/balances")
    async def read():
        return {"accounts": balances}

    return balances


correct, twice, busy = wallet(), repeating_wallet(), wallet(is_busy=True)
later, loses, forgets = later_wallet(), later_wallet(loses=True), later_wallet(forgets=True)
broken = FastAPI()


@broken.api_route("/{path:path}", methods=["GET", "POST"])
async def fail(path: str):
    raise RuntimeError("the service has no database")


if __name__ == "__main__":
    import socket

    import uvicorn

    app = globals()[sys.argv[1]]
    with socket.create_server(("127.0.0.1", 0)) as server:
        print(server.getsockname()[1], flush=True)  # noqa: T201 (the test reads it)
        uvicorn.Server(uvicorn.Config(app, log_level="error")).run(sockets=[server])
