"""The parts of a JWT that a client reads. It verifies nothing."""

import base64
import json
import math
import time


def lifetime(token: str) -> float:
    """Return the seconds until the token's `exp`, or infinity for any other API key."""
    try:
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        return float(claims["exp"] - time.time())
    except ArithmeticError, LookupError, RecursionError, TypeError, ValueError:
        return math.inf


def is_truncated(text: str, previous: str) -> bool:
    """Return `True` if `text` is only the start of the successor of the JWT `previous`."""
    new, old = text.split("."), previous.split(".")
    if len(old) != 3:
        return False
    if len(new) < 3 or not new[2]:
        return "eyJ".startswith(text[:3])
    # Equal headers name the same signing key. If the key is shorter, the expiry ends the doubt.
    return new[0] == old[0] and len(new[2]) < len(old[2]) and lifetime(previous) > 0
