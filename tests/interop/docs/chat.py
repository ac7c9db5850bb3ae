"""A stand-in for the incoming webhook of a chat."""

import html
import json
import re
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ..support.process import TIMEOUT_S, until

GUIDE = "docs/guides/notifications.md"
# Text that a chat would turn into a mention or a link, or that a shell would run.
MARKUP = "<!channel> @here ``` [a](https://example.com) &lt; $(touch ran) '\""
ACTIVE = re.compile(r"[<>`]|@\w|://|\.com")


class Chat:
    """Records the messages that it accepts. While `is_down`, it responds with 503."""

    def __init__(self, stack: ExitStack) -> None:
        self.is_down = False
        self.refusals = 0
        self._texts: list[str] = []
        chat = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response(chat._receive(body))
                self.send_header("Content-Length", "2")
                self.end_headers()
                self.wfile.write(b"ok")

            def log_message(self, *_: object) -> None:
                pass

        server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}/"

    def _receive(self, body: dict) -> int:
        if self.is_down:
            self.refusals += 1
            return 503
        (part,) = body.get("attachments", [body])
        self._texts.append(f"{part.get('title', '')}\n{part['text']}")
        # A chat shows the fallback too, so it must not say more than the title.
        if part.get("fallback") != part.get("title"):
            self._texts.append(part["fallback"])
        return 200

    def messages(self) -> list[str]:
        """Returns each message as a reader sees it. Fails if one has active markup."""
        shown = []
        for text in list(self._texts):
            parts = re.fullmatch(r"(.*)\n```\n((?s:.*))\n```", text)
            assert parts, f"not a code block: {text!r}"
            line = " ".join(parts.groups()).strip()
            assert not ACTIVE.search(line), f"active markup: {text!r}"
            shown.append(html.unescape(line.replace("\u200b", "")))
        return shown

    def await_message(self, *parts: str, timeout_s: float = TIMEOUT_S) -> None:
        """Waits for a message that contains all `parts`."""
        wanted = [part.replace("`", "'") for part in parts]
        try:
            until(
                f"a message has {parts}",
                lambda: any(all(p in it for p in wanted) for it in self.messages()),
                timeout_s,
                interval_s=0.2,
            )
        except AssertionError as error:
            raise AssertionError(f"{error}; received {self._texts}") from None
