import asyncio
import math
import pickle
from collections.abc import Iterator
from typing import Any

import pytest

import evermind
import evermind.aio


@pytest.mark.parametrize(
    ("key", "options", "error", "hint"),
    [
        ("", {}, ValueError, "1 to 512 bytes"),
        ("€" * 171, {}, ValueError, "1 to 512 bytes"),
        ("a\n", {}, ValueError, "control"),
        (b"k", {}, TypeError, "must be a str"),
        (7, {}, TypeError, "must be a str"),
        ([], {}, ValueError, "1 to 64 keys"),
        ("k", {"timeout": 5}, TypeError, "unknown option 'timeout'.*lease"),
        ("k", {"lease": 0}, ValueError, "seconds"),
        ("k", {"lease": "10"}, TypeError, "seconds or a timedelta"),
        ("k", {"wait": math.nan}, ValueError, "seconds"),
        ("k", {"wait": True}, TypeError, "math.inf"),
        ("k", {"permits": 2}, ValueError, "needs limit"),
        ("k", {"limit": 2, "permits": 3}, ValueError, "1 to 2"),
        (["a", "b"], {"shared": True}, ValueError, "exclude"),
        (evermind.AnyOf(["a", "b"]), {"limit": 2}, ValueError, "exclude"),
        (evermind.AnyOf([]), {}, ValueError, "1 to 64 keys"),
        ("k", {"lease": 4e7}, ValueError, "to 31622400 seconds"),
        ("k", {"metadata": {"a": "x" * 1024}}, ValueError, "1024 bytes"),
        ("k", {"uuid": "x" * 96}, ValueError, "1 to 95"),
        ("k", {"on_lost": 1}, TypeError, "callable"),
    ],
)
def test_a_wrong_lock(key: Any, options: Any, error: type[Exception], hint: str) -> None:
    with pytest.raises(error, match=hint):
        evermind.Client("http://a", api_key="k").lock(key, **options)


@pytest.mark.parametrize(
    ("options", "hint"),
    [
        ({"api_key": None}, "EVERMIND_API_KEY"),
        ({"api_key": "secret\n"}, "malformed"),
        ({"api_key": ""}, "empty"),
        ({"endpoints": []}, "empty"),
        ({"endpoints": "host:7601"}, "http"),
        ({"endpoints": "http://ann:secret@host"}, "password"),
        ({"endpoints": "http://host:secret"}, "port"),
        ({"endpoints": "https://host", "ca_file": "/missing"}, "ca_file"),
        ({"cert_file": "a.crt"}, "both cert_file and key_file"),
        ({"key_file": "a.key"}, "both cert_file and key_file"),
        ({"endpoints": "https://host", "cert_file": "/a", "key_file": "/b"}, "use cert_file"),
    ],
)
def test_a_wrong_client(options: Any, hint: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("EVERMIND_API_KEY", raising=False)
    with pytest.raises(ValueError, match=hint) as caught:
        evermind.Client(**{"api_key": "k", **options})
    assert "secret" not in str(caught.value)


def test_a_wrong_use_of_a_lock() -> None:
    async def coroutine() -> None: ...

    def generator() -> Iterator[None]:
        yield

    lock: Any = evermind.Client("http://a", api_key="k").lock("k")
    aio_lock: Any = evermind.aio.Client("http://a", api_key="k").lock("k")
    for decorator, function in ((lock, coroutine), (lock, generator), (aio_lock, print)):
        with pytest.raises(TypeError):
            decorator(function)
    with pytest.raises(TypeError, match="timeout="):
        lock.acquire(5)
    with pytest.raises(ValueError, match="blocking=False"):
        lock.acquire(blocking=False, timeout=1)


@pytest.mark.parametrize("kind", [evermind.LockNotAcquired, evermind.InvalidRequest])
def test_errors_can_be_sent_between_processes(kind: type[evermind.EvermindError]) -> None:
    error = pickle.loads(pickle.dumps(kind("no", "code", 423, {"requestId": "r"})))
    assert (type(error), str(error), error.code, error.request_id) == (kind, "no", "code", "r")


def test_the_wrong_kind_of_with_names_the_right_client() -> None:
    async def enter(manager: Any) -> None:
        async with manager:
            pass

    blocking = evermind.Client(api_key="k")
    for manager in (blocking, blocking.lock("k")):
        with pytest.raises(TypeError, match=r"hint: use evermind\.aio\.Client"):
            asyncio.run(enter(manager))
    client: Any = evermind.aio.Client(api_key="k")
    for other in (client, client.lock("k")):
        with pytest.raises(TypeError, match=r"hint: use evermind\.Client"), other:
            pass
