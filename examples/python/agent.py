"""A service beside `rumormill node`, with only the standard library. It serves a protocol, and calls another one.

    rumormill node --tag role=quotes --health-ttl 10s --admin admin.sock …
    python3 agent.py admin.sock

It answers `quote/1` with a price that it gets from `price/1` of a member with the tag role=prices. Requests, replies
and errors are JSON, so a Rust service with `Codec::Json` can be on either side. docs/guide/agent.md has that side.
"""

import base64
import json
import socket
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import urlencode


class HandlerError(Exception):
    """The error of a handler: one that a call has got, or one that a handler returns by raising it."""

    def __init__(self, value: Any) -> None:
        super().__init__(value)
        self.value = value


class NodeError(Exception):
    """The node has refused a request, or a call has failed without an error of its handler."""


class Node:
    """A client of the admin API."""

    def __init__(self, path: str) -> None:
        self.path = path

    def post(self, route: str, body: bytes = b"", **parameters: Any) -> HTTPResponse:
        conn = HTTPConnection("node")
        conn.sock = socket.socket(socket.AF_UNIX)
        conn.sock.connect(self.path)
        conn.request("POST", f"{route}?{urlencode(parameters)}", body)
        response = conn.getresponse()
        if response.status == 200:
            return response
        error = json.load(response)
        if "payload" in error:
            raise HandlerError(decode(error["payload"]))
        raise NodeError(error["error"])

    def call(self, protocol: str, request: Any, **destination: str) -> Any:
        """Calls `to=` a member, any member `among=` a selector, or the owner of a `key=` in a `placement=`."""
        return json.load(self.post("/call", json.dumps(request).encode(), protocol=protocol, **destination))

    def serve(self, protocol: str, handler: Callable[[Any], Any], on_start: Callable[[], None]) -> None:
        """Serves a protocol until the node ends, and reports meanwhile that the service is healthy."""
        ended = threading.Event()
        with ThreadPoolExecutor(8) as threads, self.post("/serve", protocol=protocol, concurrency=8) as lines:
            on_start()
            threading.Thread(target=self.report_health, args=[ended], daemon=True).start()
            try:
                for event in map(json.loads, lines):
                    if event["event"] == "call":
                        threads.submit(self.handle, event, handler)
            finally:
                ended.set()

    def handle(self, call: dict[str, Any], handler: Callable[[Any], Any]) -> None:
        try:
            status, body = "ok", json.dumps(handler(decode(call["payload"])))
        except HandlerError as error:
            status, body = "error", json.dumps(error.value)
        except Exception as error:
            status, body = "aborted", repr(error)
        # The caller's deadline may have passed.
        with suppress(NodeError):
            self.post("/reply", body.encode(), id=call["id"], status=status).read()

    def report_health(self, ended: threading.Event) -> None:
        while not ended.is_set():
            with suppress(OSError, HTTPException, NodeError):
                self.post("/health", ttl="10s").read()
            ended.wait(2)


def decode(payload: dict[str, str]) -> Any:
    return json.loads(base64.b64decode(payload["base64"]) if payload["text"] is None else payload["text"])


def main() -> None:
    node = Node(sys.argv[1])

    def quote(request: dict[str, Any]) -> dict[str, int]:
        if request["count"] == 0:
            raise HandlerError("EmptyOrder")
        try:
            cents = node.call("price/1", {"item": request["item"]}, among="role=prices")
        except HandlerError as error:
            raise HandlerError({"NoPrice": error.value}) from error
        return {"cents": cents * request["count"]}

    def set_state() -> None:
        # A restarted node has forgotten it.
        node.post("/state", json.dumps({"quotes/currency": "EUR"}).encode()).read()

    while True:
        try:
            node.serve("quote/1", quote, set_state)
        except (OSError, HTTPException, NodeError) as error:
            print(f"{error}; trying again", file=sys.stderr)
        time.sleep(0.5)


if __name__ == "__main__":
    main()
