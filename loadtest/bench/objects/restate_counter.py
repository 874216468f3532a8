"""The counter as a virtual object of Restate."""

import asyncio

import hypercorn
import hypercorn.asyncio
import restate

counter = restate.VirtualObject("Counter")


@counter.handler()
async def add(ctx: restate.ObjectContext, n: int) -> int:
    value: int = (await ctx.get("value") or 0) + n
    ctx.set("value", value)
    return value


config = hypercorn.Config()
config.bind = ["127.0.0.1:9080"]
# Hypercorn's defaults would close Restate's connection in the middle of a run.
config.h2_max_concurrent_streams = config.keep_alive_max_requests = config.keep_alive_timeout = 2**31 - 1
asyncio.run(hypercorn.asyncio.serve(restate.app([counter]), config))
