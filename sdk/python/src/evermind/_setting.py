"""Settings from the environment, and from files that may change while the client runs."""

import contextlib
import os
import re
from collections.abc import Callable
from typing import Any

from evermind._time import now

type FilePath = str | os.PathLike[str] | None

# The least time between two checks of the source, so that most requests read no file.
_CHECK_INTERVAL = 1.0
_BYTES_MAX = 4 << 20


class FileSetting[T]:
    """The result of `load(*paths)`, and later of `load(*paths, previous)` unless that fails."""

    def __init__(self, load: Callable[..., T], *paths: FilePath) -> None:
        self._load = load
        self._paths = [os.path.abspath(path) if path else None for path in paths]
        self._files = [path for path in self._paths if path]
        self._checked = now()
        self._version = self._stat()
        self._value = load(*self._paths)

    def __reduce__(self) -> tuple[Any, ...]:
        return FileSetting, (self._load, *self._paths)

    def get(self, refresh: bool = False) -> T:
        """Return the value. Check the files at most once a second, or now with `refresh`."""
        if self._files and (refresh or now() - self._checked >= _CHECK_INTERVAL):
            self._checked = now()
            version = self._stat()
            # Opening a pipe again would block, and with it the signal of a loss.
            if version != self._version and all(map(os.path.isfile, self._files)):
                with contextlib.suppress(OSError, ValueError):
                    self._value = self._load(*self._paths, self._value)
                    self._version = version
        return self._value

    def _stat(self) -> list[tuple[int, ...]]:
        try:
            stats = list(map(os.stat, self._files))
        except OSError:
            # `load` knows the purpose of each file, and so has the better message.
            return []
        return [(each.st_ino, each.st_size, each.st_mtime_ns, each.st_ctime_ns) for each in stats]


def read_text(option: str, path: str) -> str:
    """Return the text of the file that `option` names, without byte order marks and indentation."""
    try:
        with open(path, "rb") as file:
            content = file.read(_BYTES_MAX + 1)
        if len(content) > _BYTES_MAX:
            raise unusable(option, "it is larger than 4 MiB")
        # A bundle that was joined from several files has a mark for each.
        if text := re.sub(r"(?m)^[\ufeff \t]+", "", content.decode()).strip():
            return text
        reason = "it is empty"
    except OSError as error:
        reason = error.strerror or type(error).__name__
    except UnicodeDecodeError:
        reason = "it is not UTF-8 text; hint: save it as UTF-8, not as UTF-16"
    # Raised without a context, which would hold the path or the content.
    raise unusable(option, reason)


def unusable(option: str, reason: object) -> ValueError:
    """Return the error for a file. It omits the path, which may be a secret in the wrong place."""
    return ValueError(f"cannot use {option} or EVERMIND_{option.upper()}: {reason}")


def variable(name: str) -> str | None:
    """Return an environment variable. An empty variable counts as unset."""
    return os.environ.get(name, "").strip() or None
