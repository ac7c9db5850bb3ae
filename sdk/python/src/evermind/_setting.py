"""Settings from the environment, and from files that may change while the client runs."""

import contextlib
import os
from collections.abc import Callable
from typing import Any

from evermind._time import now

type FilePath = str | os.PathLike[str] | None

# The least time between two checks of the source, so that most requests read no file.
_CHECK_INTERVAL = 1.0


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


def variable(name: str) -> str | None:
    """Return an environment variable. An empty variable counts as unset."""
    return os.environ.get(name, "").strip() or None
