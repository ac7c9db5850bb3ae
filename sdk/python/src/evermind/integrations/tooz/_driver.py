"""The coordinator that tooz loads for an `evermind://` URL."""

import math
from typing import Any, NoReturn

import tooz
from oslo_utils import netutils
from tooz import coordination, utils

import evermind
from evermind.integrations.tooz._lock import EvermindLock, tooz_errors

_TLS_OPTIONS = ("ca_file", "cert_file", "key_file")
_OPTIONS = (*_TLS_OPTIONS, "lock_timeout", "prefix", "timeout")


class EvermindDriver(coordination.CoordinationDriver):
    """Provides tooz locks. Groups and their leaders raise `tooz.NotImplemented`.

    The URL is `evermind://[:API_KEY@][HOST:PORT,...][?OPTION=VALUE&...]`, or `evermind+https://`
    for TLS. The API key, the nodes and the CA default to the `EVERMIND_*` variables. Options:

    - `lock_timeout`: the lease in seconds (30). Others wait this long if the holder dies.
    - `timeout`: the seconds that `start()`, or a call after its wait, waits for the cluster (5).
    - `ca_file`: the CA certificate, in PEM.
    - `cert_file` and `key_file`: a client certificate and its private key, in PEM.
    - `prefix`: added to every key; at most 256 bytes.

    Locks renew themselves until they are released or `stop()` is called, so no heartbeat is needed.
    `stop()` waits up to `timeout` for their release. The lock of a `with` block then stays renewed
    until the block ends, and any other lock is left to expire.
    """

    CHARACTERISTICS = (
        coordination.Characteristics.DISTRIBUTED_ACROSS_THREADS,
        coordination.Characteristics.DISTRIBUTED_ACROSS_PROCESSES,
        coordination.Characteristics.DISTRIBUTED_ACROSS_HOSTS,
        coordination.Characteristics.LINEARIZABLE,
    )

    def __init__(
        self, member_id: bytes, parsed_url: netutils.SplitResult, options: dict[str, Any]
    ) -> None:
        super().__init__(member_id, parsed_url, options)
        options = utils.collapse(options)
        # An ignored `ssl=true`, which other drivers take, would send the API key unencrypted.
        if unknown := sorted(options.keys() - _OPTIONS):
            raise ValueError(f"unknown option {unknown[0]!r}: use {', '.join(_OPTIONS)}")
        scheme = "https" if parsed_url.scheme.endswith("+https") else "http"
        hosts = parsed_url.netloc.rpartition("@")[2]
        if scheme == "https" and not hosts:
            raise ValueError("evermind+https:// names no node: add HOST:PORT")
        self._tls_files = {name: options[name] for name in _TLS_OPTIONS if name in options}
        if scheme == "http" and hosts and self._tls_files:
            raise ValueError(f"{min(self._tls_files)} needs TLS: use evermind+https://")
        names = hosts.replace(",", " ").split()
        self._endpoints = [f"{scheme}://{host}" for host in names] if hosts else None
        self._api_key = parsed_url.password or parsed_url.username or None
        self._prefix = options.get("prefix", "")
        self._lease = _seconds(options, "lock_timeout")
        self._timeout = _seconds(options, "timeout") or 5
        self._client: evermind.Client | None = None

    def get_lock(self, name: bytes) -> EvermindLock:
        """Return a lock that is not acquired yet. The name may have any content and length."""
        return EvermindLock(name, self._started_client, self._lease)

    def _start(self) -> None:
        client = evermind.Client(
            self._endpoints,
            api_key=self._api_key,
            prefix=self._prefix,
            timeout=self._timeout,
            **self._tls_files,
        )
        # tooz expects `start` to report a wrong address.
        try:
            with tooz_errors():
                _probe(client)
        except BaseException:
            client.close()
            raise
        self._client = client

    def _stop(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.close()

    def _started_client(self) -> evermind.Client:
        if self._client is None:
            raise tooz.ToozError("the coordinator is not started: call start()")
        return self._client

    def _watch(self, group_id: bytes, callback: object) -> NoReturn:
        # The base class would accept the callback, and never call it.
        raise tooz.NotImplemented("the Evermind driver has no groups")

    watch_join_group = watch_leave_group = watch_elected_as_leader = _watch


def _seconds(options: dict[str, Any], name: str) -> float | None:
    if name not in options:
        return None
    try:
        seconds = float(options[name])
    except ValueError:
        seconds = math.nan
    if not 0 < seconds <= 86_400:
        raise ValueError(f"{name} is invalid: give seconds, above 0 and up to 86400")
    return seconds


def _probe(client: evermind.Client) -> None:
    try:
        client.get("tooz")
    except evermind.EvermindError as error:
        # The API key is valid then, and locks do not need the permission `read`.
        if error.code != "forbidden":
            raise
