"""Settings whose files may change while the client runs."""

import contextlib
import os
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from evermind._time import now

T = TypeVar("T")

# The least time between two checks of the source, so that most requests read no file.
_CHECK_INTERVAL = 1.0


class FileSetting(Generic[T]):
    """The result of `load(path)`, and later of `load(path, previous)` unless that fails."""

    def __init__(self, load: Callable[..., T], path: str | os.PathLike[str] | None) -> None:
        self._load = load
        self._path = os.path.abspath(path) if path else None
        self._checked = now()
        self._version = self._stat()
        self._value = load(self._path)

    def __reduce__(self) -> tuple[Any, ...]:
        return FileSetting, (self._load, self._path)

    def get(self, refresh: bool = False) -> T:
        """Return the value. Check the file at most once a second, or now with `refresh`."""
        if self._path and (refresh or now() - self._checked >= _CHECK_INTERVAL):
            self._checked = now()
            with contextlib.suppress(OSError, ValueError):
                # Opening a pipe again would block, and with it the signal of a loss.
                if (version := self._stat()) != self._version and os.path.isfile(self._path):
                    self._value, self._version = self._load(self._path, self._value), version
        return self._value

    def _stat(self) -> tuple[int, ...]:
        if not self._path:
            return ()
        stat = os.stat(self._path)
        return stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns
