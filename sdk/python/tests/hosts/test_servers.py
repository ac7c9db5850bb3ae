import contextlib
import http.client
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from client.support import TEST_TIMEOUT, eventually

import evermind

from .conftest import Start

GUNICORN = "gunicorn --workers 2 --bind fd://{} wsgi_app"
UWSGI = (
    "uwsgi --master --processes 2 --enable-threads --http-socket fd://{} --module wsgi_app "
    "--hook-master-start"
)
SERVERS = {
    "gunicorn": f"{GUNICORN} --threads 4",
    "gunicorn-preload": f"{GUNICORN} --preload",
    "gunicorn-gevent": f"{GUNICORN} --worker-class gevent",
    "gunicorn-gevent-preload": f"{GUNICORN} --worker-class gevent --preload",
    "uwsgi": f"{UWSGI} 'unix_signal:15 gracefully_kill_them_all'",
    "fastapi": "uvicorn --fd {} fastapi_app:app",
}


@pytest.mark.parametrize("name", SERVERS)
def test_a_server(
    name: str, start: Start, evermind_client: evermind.Client, tmp_path: Path
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = start(SERVERS[name].format(listener.fileno()), pass_fds=[listener.fileno()])
        host, port = listener.getsockname()

    def get(path: str) -> int:
        with contextlib.closing(http.client.HTTPConnection(host, port, TEST_TIMEOUT)) as connection:
            connection.request("GET", path)
            with connection.getresponse() as response:
                return response.status

    (tmp_path / "count").touch()
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(get, ["/count"] * 40 + ["/keep"])) == {200}
        assert len((tmp_path / "count").read_text()) == 40
        assert evermind_client.get("kept")
        # The request outlasts its lease, so renewals must continue during the shutdown.
        slow = pool.submit(get, "/slow")
        eventually(lambda: evermind_client.get("slow"))
        server.terminate()
        assert slow.result() == 200
    assert server.wait(TEST_TIMEOUT) in (0, -signal.SIGTERM)
    assert not evermind_client.lock(["count", "slow"]).locked()
    # Only the blocking client releases a lock that its holder has left behind.
    assert evermind_client.lock("kept").locked() == (name == "fastapi")
