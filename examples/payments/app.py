"""The HTTP interface of the payment system.

    uvicorn examples.payments.app:app

It connects to the cluster at ``PD`` (pd://127.0.0.1:2379) with the client library ``TIKV_CLIENT`` (client-go, if it can
be used). The same code runs in the simulation of quorumquake, see docs/http-services.md.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Annotated, Any

from circuitbreaker import CircuitBreakerError
from fastapi import Depends, FastAPI, Header, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field

import quorumquake as qq
from examples.payments.gateway import Gateway
from examples.payments.ledger import Ledger
from examples.payments.payments import Payments, Refused

OPENING_BALANCE = 100
REQUESTS = 80  # in a second


class Order(BaseModel):
    """An order to pay."""

    payer: str
    receiver: str
    amount: int = Field(gt=0)


class Limit(BaseModel):
    """A new limit of requests in a second."""

    requests: int = Field(gt=0)


def connect() -> qq.Store:
    """Return a client of the cluster that the environment names."""
    return qq.connect(os.environ.get("PD", "pd://127.0.0.1:2379"), os.environ.get("TIKV_CLIENT"))


def create_app(
    open_store: Callable[[], qq.Store] = connect,
    ledger_type: type[Ledger] = Ledger,
    payments_type: type[Payments] = Payments,
    gateway_type: type[Gateway] = Gateway,
) -> FastAPI:
    """Make the application. Its parts can be replaced, as ``mistakes`` does."""
    gateway = gateway_type(REQUESTS)

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        store = open_store()
        app.state.ledger = ledger_type(store)
        app.state.payments = payments_type(app.state.ledger)
        recovery = asyncio.create_task(app.state.payments.recover())
        yield
        recovery.cancel()
        await store.close()

    app = FastAPI(lifespan=lifespan, dependencies=[Depends(gateway.admit)])

    @app.put("/accounts/{name}")
    async def open_account(name: str) -> dict[str, str]:
        await app.state.ledger.open_account(name, OPENING_BALANCE)
        return {"name": name}

    @app.get("/accounts")
    async def accounts() -> list[dict[str, Any]]:
        return await app.state.ledger.balances()

    @app.post("/payments", status_code=201)
    async def pay(order: Order, idempotency_key: Annotated[str, Header()]) -> dict[str, Any]:
        payment = {"id": idempotency_key, "from": order.payer, "to": order.receiver, "amount": order.amount}
        return await app.state.payments.pay(payment)

    @app.put("/limit")
    async def change_limit(limit: Limit) -> Limit:
        gateway.requests = limit.requests
        return limit

    @app.exception_handler(Refused)
    async def refused(_: Request, error: Refused) -> JSONResponse:
        return JSONResponse({"detail": str(error)}, 409)

    @app.exception_handler(qq.StoreError)
    @app.exception_handler(CircuitBreakerError)
    async def unavailable(_: Request, error: Exception) -> JSONResponse:
        return JSONResponse({"detail": f"try again: {error}"}, 503)

    return app


app = create_app()
