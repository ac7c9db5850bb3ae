"""Threads that neither delay the interpreter's exit nor become greenlets."""

import sys
import threading
from collections.abc import Callable


def start_thread(name: str, target: Callable[[], object]) -> Callable[[float], object]:
    """Run `target` on a daemon thread. Return a function that joins it, with a timeout."""
    monkey = sys.modules.get("gevent.monkey")
    if not (monkey and monkey.is_module_patched("threading")):
        thread = threading.Thread(target=target, name=name, daemon=True)
        thread.start()
        return lambda timeout: (
            None if thread is threading.current_thread() else thread.join(timeout)
        )

    # In a greenlet, the event loop would appear to run in every other greenlet too, and a busy
    # greenlet would stop the renewals.
    done = threading.Event()
    idents = []

    def run() -> None:
        idents.append(threading.get_ident())
        try:
            target()
        finally:
            done.set()

    monkey.get_original("_thread", "start_new_thread")(run, ())
    return lambda timeout: threading.get_ident() in idents or done.wait(timeout)
