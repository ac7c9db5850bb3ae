"""Keeps secrets out of errors. A proxy or another server may repeat the request in its response."""

import re
from typing import Any

# API keys, licence keys and session ids.
_SECRET = re.compile(r"ev[kls]_[0-9A-Za-z]{16,}")
# A pattern that requires the dots of a JWT would take quadratic time.
_JWT_LIKE = re.compile(r"eyJ[\w.-]{16,}", re.ASCII)
# No valid API key is shorter. Replacing a shorter text would garble error codes.
_SECRET_MIN = 16


def redact(value: object, api_key: str, depth: int = 64) -> Any:
    """Return a JSON value without secrets, cut off at `depth` to bound the recursion."""
    if not depth:
        return None
    if isinstance(value, dict):
        return {redact(k, api_key): redact(v, api_key, depth - 1) for k, v in value.items()}
    if isinstance(value, list):
        return [redact(item, api_key, depth - 1) for item in value]
    if not isinstance(value, str):
        return value
    # A key that an operator has chosen has no prefix.
    if len(api_key) >= _SECRET_MIN:
        value = value.replace(api_key, "[redacted]")
    value = _JWT_LIKE.sub(lambda match: "[redacted]" if ".eyJ" in match[0] else match[0], value)
    return _SECRET.sub("[redacted]", value)
