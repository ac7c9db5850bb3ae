"""Why a request has had no response, and what the user can do about it."""

import re
import socket
import ssl

NAME_HINT = "; hint: check the name, and the name server"

# OpenSSL's reasons, some of which depend on its version.
_PLAINTEXT = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
_CERTIFICATE_ALERT = re.compile(r"ALERT_(\w*CERTIFICATE|UNKNOWN_CA|DECRYPT_ERROR)")


class NotSent(ConnectionError):
    """No connection could be opened, so the request had no effect."""


def refuses_certificate(cause: BaseException | None) -> bool:
    """Return `True` for an alert about a missing or unacceptable client certificate."""
    return bool(_CERTIFICATE_ALERT.search(_reason(cause)))


def tls_hint(failure: BaseException | None) -> str:
    """Return the end of the message for a TLS failure that looks permanent, or else nothing."""
    cause = failure.__cause__ if isinstance(failure, NotSent) else None
    if isinstance(cause, ssl.SSLCertVerificationError):
        return "; hint: check the endpoint's name, and ca_file or EVERMIND_CA_FILE"
    if _reason(cause) in _PLAINTEXT:
        return "; hint: if the cluster does not use TLS, use http://"
    # TLS 1.2 has no alert of its own for a missing certificate.
    if refuses_certificate(cause) or _reason(cause).endswith("ALERT_HANDSHAKE_FAILURE"):
        return "; hint: the endpoint may need a valid client certificate; see EVERMIND_CERT_FILE"
    return ""


def hint(failure: Exception) -> str:
    """Return the end of the message for a failure that a wrong endpoint usually causes."""
    if isinstance(failure.__cause__, ConnectionRefusedError):
        return "; hint: check that the cluster is running, and check EVERMIND_BASE_URL"
    return NAME_HINT if isinstance(failure.__cause__, socket.gaierror) else tls_hint(failure)


def _reason(cause: BaseException | None) -> str:
    return str(getattr(cause, "reason", ""))
