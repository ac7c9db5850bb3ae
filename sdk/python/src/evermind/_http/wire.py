"""The formats of requests and batches."""

from collections.abc import Iterable
from typing import Any

from evermind._http.attempt import Attempt, parse
from evermind._http.cluster import COMMON_HEADERS
from evermind._http.node import Node
from evermind._http.spec import BATCH_OPERATIONS
from evermind._runtime.parser import Response

# The server's limits for one batch.
_OPERATIONS_MAX = 256
_BYTES_MAX = 65_536
# The bytes that an operation needs besides its body and its number.
_FRAMING = 100

PREFER_ASYNC = "Prefer: respond-async\r\n"


def fill_batch(queue: Iterable[Attempt]) -> list[Attempt]:
    """Return as many of the first attempts as fit into a batch, and at least one."""
    attempts: list[Attempt] = []
    size = 0
    for attempt in queue:
        size += len(attempt.body) + len(attempt.operation) + _FRAMING
        if len(attempts) == _OPERATIONS_MAX or (attempts and size > _BYTES_MAX):
            break
        attempts.append(attempt)
    return attempts


def encode(attempts: list[Attempt], headers: str) -> bytes:
    """Return an HTTP request. All its parts are validated or escaped ASCII."""
    first = attempts[0]
    spec, node = first.spec, first.node
    if len(attempts) > 1:
        path, body = "/v1/batch", f"[{','.join(map(_operation, attempts))}]"
    else:
        path, body = spec.path, first.body
        if first.client:
            headers += f"Evermind-Client: {first.client}\r\n"
            headers += f"Evermind-Operation: {first.operation}\r\n"
    if spec.traceparent:
        headers += f"traceparent: {spec.traceparent}\r\n"
    if body:
        headers += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    head = f"{spec.method} {node.base}{path} HTTP/1.1\r\n{node.headers}{headers}"
    return f"{head}\r\n{body}".encode()


def probe(node: Node) -> bytes:
    """Return a health check, which has no API key."""
    return f"GET {node.base}/readyz HTTP/1.1\r\n{node.headers}{COMMON_HEADERS}\r\n".encode()


def is_acceptance(head: Response) -> bool:
    """Return `True` if releases are ordered or an acquire is queued. The body has the outcome."""
    return head.status == 202 and head.headers.get(b"preference-applied") == b"respond-async"


def after_acceptance(response: Response) -> Response | Exception:
    """Return the response that the leader would have sent without `Prefer`."""
    # A proxy may end the body in good order after it has lost the leader.
    if not response.body.rstrip().endswith((b"}", b"]")):
        return ConnectionError("the response is incomplete")
    body = parse(response.body) if b'"code"' in response.body else None
    status = body.get("status") if isinstance(body, dict) and "code" in body else 200
    return Response(status if type(status) is int else 504, response.headers, response.body)


def split_batch(response: Response, count: int) -> list[dict[str, Any]] | None:
    """Return the results of a batch, or `None` unless there is one for each operation."""
    results = parse(response.body) if response.status == 200 else None
    if not isinstance(results, list) or len(results) != count:
        return None
    is_valid = all(type(each) is dict and type(each.get("status")) is int for each in results)
    return results if is_valid else None


def refuses_batch(response: Response) -> bool:
    """Return `True` if single requests may succeed after this response without results."""
    if response.status == 401:
        body = parse(response.body)
        return not (isinstance(body, dict) and "code" in body)
    return response.status < 500 and response.status != 421


def _operation(attempt: Attempt) -> str:
    number = attempt.client and f',"client":"{attempt.client}","operation":"{attempt.operation}"'
    return f'{{"op":"{BATCH_OPERATIONS[attempt.spec.path]}","body":{attempt.body}{number}}}'
