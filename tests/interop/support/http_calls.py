"""Sends HTTP requests, never through a proxy."""

import json
import urllib.error
import urllib.parse
import urllib.request

from .process import TIMEOUT_S


def opener(tls=None):
    return urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))


def send(url, token, body=None, tls=None, timeout_s=TIMEOUT_S):
    """Sends a GET, or a POST if there is a body. Returns the open response, or raises `HTTPError`."""
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    request = urllib.request.Request(url, body and json.dumps(body).encode(), headers)
    return opener(tls).open(request, timeout=timeout_s)


def call(url, token, body=None, tls=None):
    """Returns the status and the JSON of the response, even if it is an error."""
    try:
        with send(url, token, body, tls) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def held_keys(url, token, prefix=None, **options):
    """Returns the keys of the locks that the node at `url` lists. `options` are passed to `send`."""
    keys = []
    query = {"limit": 1000, "prefix": prefix} if prefix else {"limit": 1000}
    while query.get("cursor", True):
        with send(f"{url}/v1/locks?{urllib.parse.urlencode(query)}", token, **options) as response:
            page = json.load(response)
        keys += [lock["key"] for lock in page["locks"]]
        query["cursor"] = page["cursor"]
    return keys
