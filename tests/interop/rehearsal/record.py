"""The record of a run, and the threads that write it."""

import json
import threading
import time
import traceback


class Record:
    """Appends each observation to a file, as a line of JSON with its `kind` and its time `at_s`."""

    def __init__(self, stack, path):
        self.path = path
        self.failures = []
        self._file = stack.enter_context(open(path, "wb", buffering=0))
        self._began = time.monotonic()
        self._stopped = threading.Event()
        self._threads = []

    def start_clock(self):
        self._began = time.monotonic()

    def now_s(self):
        return round(time.monotonic() - self._began, 2)

    def add(self, kind, **fields):
        self._file.write(json.dumps({"kind": kind, "at_s": self.now_s(), **fields}).encode() + b"\n")

    def read(self, kind):
        return [row for row in map(json.loads, self.path.read_text().splitlines()) if row["kind"] == kind]

    def say(self, text):
        # The logs of the nodes have UTC.
        print(f"{time.strftime('%T', time.gmtime())} {self.now_s() / 60:5.1f} min  {text}")

    def fail(self, text):
        """Fails the run, but lets it continue, so that one run shows all problems."""
        self.failures.append(text)
        self.say(f"FAILED: {text}")

    def repeat(self, interval_s, function, *arguments):
        """Calls the function in a thread until `stop`, or until it raises an exception."""

        def loop():
            try:
                while not self._stopped.wait(interval_s):
                    function(*arguments)
            except Exception:
                self.fail(traceback.format_exc())

        self._threads.append(threading.Thread(target=loop, daemon=True))
        self._threads[-1].start()

    def stop(self):
        self._stopped.set()
        for thread in self._threads:
            thread.join()
