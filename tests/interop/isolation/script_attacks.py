"""The most expensive Lua scripts."""

import hashlib
import itertools
import re

from .attack import dialogue, pipeline
from .wire import Redis, redis

REFUSED = "-ERR Evermind refuses this script"
OVER_BUDGET = f"{REFUSED}.*(instructions|CPU)"
# Defines `s`: 128 KiB of zeros, which Lua compares one by one.
ZEROS = r"local s = '\0' for i = 1, 17 do s = s .. s end"
# The part almost matches at each position of the longest text that a script may search.
SEARCH = f"""{ZEROS} local text, part = s:sub(1, 4096), s:sub(1, 2048) .. 'x'
while true do string.find(text, part, 1, true) end"""
# A short command makes the largest log entry.
MANY_KEYS = """local name = 'kkkkkkk' for i = 1, 6 do name = name .. name end
local keys = {} for i = 1, 128 do keys[i] = name .. i end
return redis.call('exists', unpack(keys))"""
# Fills its memory to the last bytes. Lua's own `table.concat` would then run a full collection for each
# digit, inside one instruction. The held key makes the node run the script twice.
FULL_MEMORY = """redis.call('exists', 'k.own')
local big = 'x' for i = 1, 14 do big = big .. big end
local digits = {big:sub(1, 7200), %s false}
local objects for i = 1, ARGV[1] + 0 do objects = {objects, %s} end
local padding = big:sub(1, ARGV[2] + 0)
local garbage = big:sub(1, 11800) garbage = nil
local collects = big:sub(1, 2000)
table.concat(digits)""" % ("0,1,2,3,4,5,6,7,8,9," * 350, "function()end," * 40)
# Without the script's garbage, this much more padding leaves room for one digit.
GARBAGE_BYTES = 11_803

_versions = itertools.count()


def fill_memory(objects, padding):
    # The script ends at the `false` after its last digit, unless a limit stops it.
    intended = f"-ERR.*invalid value|{OVER_BUDGET}|{REFUSED}.*memory"
    return redis("EVAL", FULL_MEMORY, 0, f"{objects:05}", f"{padding:05}", intended=intended)


async def find_memory_limit(tenant):
    """Returns the arguments with which `FULL_MEMORY` just fits. They depend on the build."""
    connection = tenant.connect(Redis)

    async def fits(objects, padding=100):
        request = fill_memory(objects, padding)
        # Earlier calls may have used up the tenant's CPU time.
        for _ in range(10):
            if re.match(request.intended, outcome := await connection.send(request)):
                return "memory" not in outcome
        raise AssertionError(f"the search for the memory limit got {outcome}")

    async def bisect(holds, low, high):
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (middle, high) if await holds(middle) else (low, middle)
        return low

    objects = await bisect(fits, 0, 300)
    assert 0 < objects < 299, "the script did not find the memory limit\nhint: adapt FULL_MEMORY to the limits"
    # The timing of collections can make a smaller number fail too.
    smaller = [count - 1 for count in range(max(1, objects - 7), objects) if not await fits(count)]
    objects = min([objects, *smaller])
    padding = await bisect(lambda padding: fits(objects, padding), 100, 4500)
    connection.close()
    return objects, padding


@dialogue(Redis, 12, "EVAL")
async def memory_limit(connection, tenant, number):
    objects, padding = tenant.memory_arguments
    # Each node gets the call that just fits, and three calls with room for only a few digits.
    extra = [0, GARBAGE_BYTES, GARBAGE_BYTES - 24, GARBAGE_BYTES - 48][number // 3]
    await connection.send(fill_memory(objects, padding + extra))


@dialogue(Redis, 12, "SCRIPT LOAD", "EVALSHA")
async def new_scripts(connection, *_):
    """Each source is compiled and sent to all nodes, and evicts another script."""
    source = f"local a = {next(_versions)} {'a=1;' * 1900} {MANY_KEYS}"
    call = redis("EVALSHA", hashlib.sha1(source.encode()).hexdigest(), 0, tolerated="-NOSCRIPT")
    await connection.send(redis("SCRIPT LOAD", source), call)


def script(name, connections, source, intended):
    return pipeline(name, Redis, connections, [redis("EVAL", source, 0, intended=intended)])


def unknown_scripts(number):
    """Each unknown SHA-1 makes a node ask the others, so the longest list may outlast a phase."""
    count = [1, 8, 64, 510][number // 3]
    return [redis("EVALSHA", "0" * 40, 0, intended="-NOSCRIPT"), redis("SCRIPT EXISTS", *["0" * 40] * count)]


SCRIPTS = [
    new_scripts,
    pipeline("unknown-scripts", Redis, 12, unknown_scripts),
    script("scripts-of-many-keys", 12, MANY_KEYS, "ok"),
    # The error is in the last token, so no cache saves the work.
    script("compiles", 12, "a=1;" * 2000 + ")", f"{REFUSED}.*does not compile"),
    # So much memory stays in use that the interpreter is dropped.
    script("new-interpreters", 12, f"{ZEROS} return #s", "ok"),
    script("searches", 12, SEARCH, OVER_BUDGET),
]
SLOW = f"{ZEROS} while s <= s do end"
ENDLESS = [
    script("endless-loops", 60, "while true do end", OVER_BUDGET),
    script("slow-instructions", 600, SLOW, OVER_BUDGET),
]
# One key keeps the licence beyond its share, so that the large calls of another key time out.
LARGE_CALL = redis("EVAL", SLOW, 0, *["x" * 120] * 500, intended=f"{OVER_BUDGET}|-TRYAGAIN")
TIMEOUTS = [
    script("busy-key", 60, SLOW, OVER_BUDGET)._replace(key_number=0),
    pipeline("large-calls", Redis, 1200, [LARGE_CALL], key_number=1),
]
