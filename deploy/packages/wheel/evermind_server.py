"""Finds the Evermind binary. `python -m evermind_server ARGS` runs it."""

import os
import sys
from importlib.metadata import files


def find_binary() -> str:
    """Return the absolute path of `evermind`, even if its directory is not in PATH.

    Raises FileNotFoundError if the binary has been removed.
    """
    for file in files("evermind-server") or ():
        if file.name == "evermind" and os.path.isfile(file.locate()):
            return os.path.realpath(file.locate())
    raise FileNotFoundError("the evermind binary is missing: install the wheel again")


if __name__ == "__main__":
    os.execv(find_binary(), ["evermind", *sys.argv[1:]])
