"""The routes of wsgi_app.py in FastAPI, with both clients."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from fastapi import Depends, FastAPI

import evermind.aio

client = evermind.Client(prefix=os.environ["PREFIX"], timeout=30)
async_client = evermind.aio.Client(prefix=os.environ["PREFIX"], timeout=30)
kept = async_client.lock("kept", lease=600)


def locked() -> Iterator[None]:
    # FastAPI runs the two halves on different threads.
    lock = client.lock("count", lease=600)
    lock.acquire()
    try:
        yield
    finally:
        lock.release()


def count() -> None:
    Path("count").write_text(Path("count").read_text() + ".")


async def keep() -> None:
    await kept.acquire()


async def slow() -> None:
    async with async_client.lock("slow", lease=3):
        await asyncio.sleep(4)


@contextlib.asynccontextmanager
async def lifespan(_: object) -> AsyncIterator[None]:
    # After SIGTERM, uvicorn raises the signal again, so nothing else would close the client.
    async with async_client:
        yield


app = FastAPI(lifespan=lifespan)
app.add_api_route("/count", count, dependencies=[Depends(locked)])
app.add_api_route("/keep", keep)
app.add_api_route("/slow", slow)
