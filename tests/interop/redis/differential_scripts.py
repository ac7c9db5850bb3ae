"""Random calls of scripts: generated ones, and the kinds that lock libraries have."""

import hashlib

from .differential_commands import error_code
from .differential_grammar import Grammar

# Each script gets a holder and a time in ms. Its positive integers are remaining times if it calls `PTTL`.
ON_ONE_KEY = {
    "acquire in two steps": """
        if redis.call('setnx', KEYS[1], ARGV[1]) == 0 then return false end
        return redis.call('pexpire', KEYS[1], ARGV[2])""",
    "acquire or renew": """
        local holder = redis.call('get', KEYS[1])
        if holder and holder ~= ARGV[1] then return {redis.call('pttl', KEYS[1])} end
        return redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2])""",
    "add to the lease": """
        local left_ms = redis.call('pttl', KEYS[1])
        if left_ms < 0 or redis.call('get', KEYS[1]) ~= ARGV[1] then return 'lost' end
        redis.call('pexpire', KEYS[1], left_ms + ARGV[2])
        return redis.call('pttl', KEYS[1])""",
    "release": "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])",
    "release and publish": """
        if redis.call('get', KEYS[1]) ~= ARGV[1] then return -1 end
        redis.call('del', KEYS[1])
        return redis.call('publish', 'released:' .. KEYS[1], 1)""",
    "enter": """
        local lock, thread = KEYS[1], ARGV[1]:sub(1, 40)
        if redis.call('exists', lock) > redis.call('hexists', lock, thread) then return 0 end
        local count = redis.call('hincrby', lock, thread, 1)
        redis.call('pexpire', lock, ARGV[2])
        return count""",
    "leave": """
        local lock, thread = KEYS[1], ARGV[1]:sub(1, 40)
        if not redis.call('hget', lock, thread) then return -1 end
        local count = redis.call('hincrby', lock, thread, -1)
        if count <= 0 then redis.call('del', lock) end
        return count""",
}
ON_SEVERAL_KEYS = {
    "acquire all or none": """
        if redis.call('exists', unpack(KEYS)) > 0 then return 0 end
        for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1]:sub(1, 40), 'px', ARGV[2]) end
        return #KEYS""",
    "renew each": """
        local renewed = {}
        for nth, key in ipairs(KEYS) do
          renewed[nth] = redis.pcall('get', key) == ARGV[1]:sub(1, 40) and redis.call('pexpire', key, ARGV[2])
        end
        return renewed[1] and renewed or 0""",
    "release each": """
        local count = 0
        for nth = 1, #KEYS do
          if redis.pcall('get', KEYS[nth]) == ARGV[1]:sub(1, 40) then count = count + redis.call('del', KEYS[nth]) end
        end
        return count""",
}
LOCK_SCRIPTS = {**ON_ONE_KEY, **ON_SEVERAL_KEYS}


def sha1(source):
    return hashlib.sha1(source.encode()).hexdigest()


def call(r, label, source, keys, args, **options):
    """Returns the commands that call a script, in one of the ways in which clients do."""
    words = [len(keys), *keys, *args]
    # The text of an error names the script and the line.
    options["view"] = error_code
    if r.chance(0.7):
        return [r.command(label, "EVAL", source, *words, **options)]
    name = r.random.choice([sha1(source), sha1(source).upper()])
    return [r.command("SCRIPT LOAD", "SCRIPT", "LOAD", source), r.command(label, "EVALSHA", name, *words, **options)]


def lock_script(r):
    name, source = r.random.choice(list(LOCK_SCRIPTS.items()))
    keys = [r.key()] if name in ON_ONE_KEY else r.random.choice([r.group, r.some_keys])()
    # A script that adds to a lease would make a short one long, or not.
    lease_ms = r.long_time() if "pttl" in source else r.lease(keys)
    return call(r, f"script: {name}", source, keys, [r.value(*keys), lease_ms], time_unit_ms=int("pttl" in source))


def generated_script(r):
    keys = r.singles(r.random.choice([1, 1, 2, 3]))
    keys += keys[:1] * r.chance(0.1)
    args = [r.value(keys[0]), r.value(keys[-1]), r.random.randint(-5, 20), r.long_time()]
    commands = call(r, "script: generated", Grammar(r).script(), keys, args)
    return commands + r.reads(keys[:1], "after a script")


def about_scripts(r):
    source = f"return {r.random.randrange(10)}"
    unknown = r.random.randbytes(20).hex()
    label, *words = r.random.choice(
        [
            ["SCRIPT EXISTS", "SCRIPT", r.any_case("EXISTS"), *r.random.choices([sha1(source), unknown], k=3)],
            ["EVALSHA of an unknown script", "EVALSHA", r.random.choice([unknown, "abc"]), 1, r.key()],
            ["EVALSHA of a script that EVAL has sent", "EVALSHA", sha1(source), 0],
            ["EVAL with an invalid key count", "EVAL", source, r.random.choice([-1, 2, r.not_an_integer()]), r.key()],
        ]
    )
    return [r.command("EVAL without keys", "EVAL", source, 0), r.command(label, *words)]
