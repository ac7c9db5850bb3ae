"""At most three downloads run at a time, however many processes and tasks there are."""

import asyncio
import math

import evermind.aio


async def main() -> None:
    async with evermind.aio.Client() as client:

        @client.lock("examples/downloads", limit=3, wait=math.inf)
        async def download(page: int) -> None:
            print("start", page)
            await asyncio.sleep(0.05)
            print("end", page)

        await asyncio.gather(*(download(page) for page in range(9)))


asyncio.run(main())
