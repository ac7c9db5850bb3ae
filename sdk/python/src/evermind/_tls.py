"""The CA and the client certificate."""

import ssl
from pathlib import Path
from typing import NamedTuple

from evermind._setting import FilePath, FileSetting, read_text, unusable, variable


class TlsOptions(NamedTuple):
    """The arguments of a client that concern TLS."""

    ca_file: FilePath
    cert_file: FilePath
    key_file: FilePath
    ssl_context: ssl.SSLContext | None

    def load(self, is_needed: bool) -> ssl.SSLContext | FileSetting[ssl.SSLContext] | None:
        """Validate the options, and read their files if an endpoint uses TLS."""
        ca_file, cert_file, key_file, context = self
        if context is not None:
            # gevent and truststore replace the class, so `isinstance` would refuse valid contexts.
            if not hasattr(context, "wrap_bio"):
                raise TypeError(f"ssl_context must be an SSLContext, not {type(context).__name__}")
            if ca_file or cert_file or key_file:
                raise ValueError(
                    "ssl_context excludes ca_file, cert_file and key_file: use only the context"
                )
            return context
        if not cert_file and not key_file:
            cert_file = variable("EVERMIND_CERT_FILE")
            key_file = variable("EVERMIND_KEY_FILE")
        if bool(cert_file) != bool(key_file):
            raise ValueError(
                "a client certificate needs two files: pass both cert_file and key_file, "
                "or set both EVERMIND_CERT_FILE and EVERMIND_KEY_FILE"
            )
        ca_file = ca_file or variable("EVERMIND_CA_FILE")
        return FileSetting(_load, ca_file, cert_file, key_file) if is_needed else None


def _load(
    ca_file: str | None, cert_file: str | None, key_file: str | None, _previous: object = None
) -> ssl.SSLContext:
    """Create a new context, which cannot resume the TLS sessions of the old certificate."""
    # `ssl` takes only ASCII, but the comments of a bundle may have any letter.
    authorities = ca_file and read_text("ca_file", ca_file).encode("ascii", "replace").decode()
    try:
        context = ssl.create_default_context(cadata=authorities)
    except ssl.SSLError as error:
        raise unusable("ca_file", "it must contain complete PEM certificates") from error
    if cert_file and key_file:
        # `ssl` opens these files itself, reads without a bound, and does not say which is wrong.
        for option, path in (("cert_file", cert_file), ("key_file", key_file)):
            if not Path(path).is_fifo():  # A pipe can be read only once.
                read_text(option, path)
        try:
            # Without a password, OpenSSL would ask the terminal for that of an encrypted key.
            context.load_cert_chain(cert_file, key_file, password="")
        except OSError as error:
            raise ValueError(
                "cannot use cert_file or EVERMIND_CERT_FILE with key_file or EVERMIND_KEY_FILE: "
                f"{error}; hint: both must be PEM without indentation, "
                "and the key must match and have no password"
            ) from error
    return context
