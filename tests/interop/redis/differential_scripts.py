"""Random calls of the scripts that Evermind knows: from libraries, and hand-written."""

import re
from typing import NamedTuple

from ..support.process import ROOT
from .differential_round import DATABASES
from .differential_sources import sha1

TABLE = ROOT / "api/redis/src/scripts/libraries.rs"
ROW = re.compile(r'((?: *//[^\n]*\n)+) *\(Script::new\((\w+)(.*?)\]\),', re.DOTALL)
# RubyGems, NuGet and Packagist have the only copies of these scripts.
NOT_DOWNLOADED = ("redlock-rb: ", "RedLock.net 2.3, ", "Laravel, ")
# For keys in different states, these scripts have the effects that differential_probes.py shows.
FOR_WHOLE_GROUPS = ("bsm/redislock 0.10: obtain", "bsm/redislock 0.10: release")


class Script(NamedTuple):
    name: str
    # The name of the action in the table. It only selects the arguments: Redis runs the source.
    action: str
    sources: list
    time_unit_ms: int = 1

    @property
    def is_multi_key(self):
        return b"ipairs(KEYS)" in self.sources[0]

    @property
    def has_database(self):
        return b'"SELECT"' in self.sources[0]


def library_scripts(sources):
    """Returns each row of Evermind's table that has a source, and the names of the other rows."""
    table = TABLE.read_text()
    rows = ROW.findall(table)
    assert len(rows) == table.count("(Script::new("), f"{TABLE} has a row without a comment"
    scripts = []
    for comment, action, rest in rows:
        name = " ".join(comment.replace("//", "").split()).rstrip(".")
        found = [sources[known] for known in re.findall(r'"([0-9a-f]{40})"', rest) if known in sources]
        assert found or name.startswith(NOT_DOWNLOADED), f"differential_sources.py lacks a release of {name}"
        scripts.append(Script(name, action, found, 1000 if action == "ExpireOrPersist" else 1))
    return [script for script in scripts if script.sources], [script.name for script in scripts if not script.sources]


def handwritten(r):
    """Returns one of the ways to write compare-and-delete or compare-and-expire."""
    choice = r.random.choice

    def call(name, *args):
        quote = choice("'\"")
        words = [quote + r.any_case(name) + quote, "KEYS[1]", *args]
        return f"redis.{choice(['call', 'pcall'])}({choice([',', ', ']).join(words)})"

    name = choice(["del", "unlink", "pexpire", "expire"])
    time = [choice(["ARGV[2]", "tonumber(ARGV[2])"])] * name.endswith("expire")
    change = call(name, *time)
    success = choice([f"return {change}", f"{change}{choice(['', ';'])} return {choice(['1', 'true'])}"])
    failure = f"return {choice(['0', '-1', 'false', 'nil'])}"
    local = choice(["", "", "current", "v"])
    operator, first, second = choice([("==", success, failure), ("~=", failure, success)])
    test = f" {operator} ".join(r.random.sample([local or call("get"), "ARGV[1]"], 2))
    lines = [f"local {local} = {call('get')}"] if local else []
    lines += [f"if {choice([test, f'({test})'])} then", first]
    lines += choice([["else", second, "end"], ["end", second], *[["end"]] * (operator == "==")])
    source = choice([" ", "\n", "\r\n\t", " -- a comment\n", " --[[ a comment ]] "]).join(lines).encode()
    action = "Expire" if time else "Release"
    return Script(f"hand-written, with {name.upper()}", action, [source], 1000 if name == "expire" else 1)


def arguments(r, script, keys):
    value = r.value(*keys)
    # Only some actions accept a time that is not positive. Redis deletes such a key, or keeps it.
    is_past = r.chance(0.1)
    # This releases, as the script in `FOR_WHOLE_GROUPS` does.
    if script.name.startswith("bsm/redislock 0.10: refresh") and not r.are_alike(keys):
        is_past = False
    match script.action:
        case "Read":
            return []
        case "Compare" | "Release":
            return [value]
        case "Expire" | "ExpireIfPositive" | "ExpireOrPersist":
            return [value, r.not_positive() if is_past else r.lease(keys, script.time_unit_ms)]
        case "Add":
            return [value, 0 if is_past else r.long_time()]
        case "AddOrReset" | "AddOrResetIfPositive" if r.chance(0.5):
            return [value, 0 if is_past else r.long_time(), "0"]
        case "AddOrReset" | "AddOrResetIfPositive":
            return [value, r.not_positive() if is_past and r.may_expire(keys) else r.lease(keys), "1"]
        case "Put":
            return [value, r.lease(keys)]
        case "PutIfAsked":
            return [value, r.lease(keys), r.random.choice(["yes", "no"])]
        case "PutByPrefix":
            value = value or b"token"
            return [value, min(len(value), r.random.choice([1, 16, 1024])), r.lease(keys)]
    raise AssertionError(f"the arguments of the action {script.action} are unknown")


def call(r, script):
    """Returns the commands that call `script`, in one of the ways in which clients do."""
    keys = [r.key()]
    if script.is_multi_key and r.chance(0.7):
        keys = r.group() if script.name.startswith(FOR_WHOLE_GROUPS) or r.chance(0.6) else r.some_keys()
    args = [r.random.choice(DATABASES)] * script.has_database + arguments(r, script, keys) + ["extra"] * r.chance(0.05)
    source = r.random.choice(script.sources)
    label = f"script: {script.name}"
    time_unit_ms = int(script.action in ("Compare", "Read"))
    if r.chance(0.3):
        # Evermind finds a changed layout by its tokens, not by its SHA-1.
        source += r.random.choice([b"", b"\n", b"\n-- a comment"])
        return [r.command(label, "EVAL", source, len(keys), *keys, *args, time_unit_ms=time_unit_ms)]
    # Redis has been given the scripts of libraries. Evermind must know those without `SCRIPT LOAD`.
    loads = [r.command("SCRIPT LOAD", "SCRIPT", "LOAD", source)] * script.name.startswith("hand-written")
    name = r.random.choice([sha1(source), sha1(source).upper()])
    return [*loads, r.command(label, "EVALSHA", name, len(keys), *keys, *args, time_unit_ms=time_unit_ms)]


def about_scripts(r, script):
    source = r.random.choice(script.sources)
    unknown = r.random.randbytes(20).hex()
    label, *words = r.random.choice(
        [
            ["SCRIPT EXISTS", "SCRIPT", r.any_case("EXISTS"), *r.random.choices([sha1(source), unknown], k=3)],
            ["EVALSHA of an unknown script", "EVALSHA", r.random.choice([unknown, "abc"]), 1, r.key()],
            ["EVAL with an invalid key count", "EVAL", source, r.random.choice([-1, 2, r.not_an_integer()]), r.key()],
        ]
    )
    return r.command(label, *words)
