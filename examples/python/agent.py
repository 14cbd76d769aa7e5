"""A service beside `rumormill node`, with only the standard library. It serves a protocol, and calls another one.

    rumormill node --tag role=quotes --health-ttl 10s --admin admin.sock …
    python3 agent.py admin.sock

It answers `quote/1` with a price that it gets from `price/1` of a member with the tag role=prices. Requests, replies
and errors are JSON, so a Rust service with `Codec::Json` can be on either side. docs/guide/agent.md has that side.

Several of these processes can share the calls. After SIGTERM or SIGINT, each finishes its own.
"""

import base64
import json
import signal
import socket
import sys
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import urlencode

# Takes a request and its metadata, and returns the reply.
Handler = Callable[[Any, dict[str, str]], Any]


class HandlerError(Exception):
    """The error of a handler: one that a call has got, or one that a handler returns by raising it."""

    def __init__(self, value: Any) -> None:
        super().__init__(value)
        self.value = value


class NodeError(Exception):
    """The node has refused a request, or a call has failed without an error of its handler."""


# What a request raises if the node is down, or ends in the middle of a line.
ERRORS = (OSError, HTTPException, NodeError, json.JSONDecodeError)


class Node:
    """A client of the admin API."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.stopping = threading.Event()

    def post(self, route: str, body: bytes = b"", **parameters: Any) -> HTTPResponse:
        conn = HTTPConnection("node")
        conn.sock = socket.socket(socket.AF_UNIX)
        conn.sock.connect(self.path)
        conn.request("POST", f"{route}?{urlencode(parameters)}", body)
        response = conn.getresponse()
        if response.status == 200:
            return response
        if response.getheader("content-type") != "application/json":
            raise NodeError(f"a proxy has answered with {response.status}")
        error = json.load(response)
        if "payload" in error:
            raise HandlerError(decode(error["payload"]))
        raise NodeError(error["error"])

    def call(self, protocol: str, request: Any, metadata: dict[str, str], **parameters: Any) -> Any:
        """Calls `to=` a member, any member `among=` a selector, or the owner of a `key=` in a `placement=`."""
        parameters |= {f"metadata.{key}": value for key, value in metadata.items()}
        return json.load(self.post("/call", json.dumps(request).encode(), protocol=protocol, **parameters))

    def serve(self, protocol: str, handler: Handler, on_start: Callable[[], None]) -> None:
        """Serves a protocol until this process or the node stops."""
        ended = threading.Event()
        worker = str(uuid.uuid4())
        lines = self.post("/serve", protocol=protocol, worker=worker, concurrency=8)
        with ThreadPoolExecutor(8) as threads, lines:
            on_start()
            threading.Thread(target=self.report_health, args=[protocol, worker, ended], daemon=True).start()
            print(f"serving {protocol}", file=sys.stderr)
            try:
                for event in map(json.loads, lines):
                    if event["event"] == "call":
                        threads.submit(self.handle, event, handler)
            finally:
                ended.set()

    def handle(self, call: dict[str, Any], handler: Handler) -> None:
        try:
            status, body = "ok", json.dumps(handler(decode(call["payload"]), call["metadata"]))
        except HandlerError as error:
            status, body = "error", json.dumps(error.value)
        except Exception as error:
            status, body = "aborted", repr(error)
        # The caller's deadline may have passed.
        with suppress(NodeError):
            self.post("/reply", body.encode(), id=call["id"], status=status).read()

    def report_health(self, protocol: str, worker: str, ended: threading.Event) -> None:
        while not ended.is_set() and not self.stopping.is_set():
            with suppress(*ERRORS):
                self.post("/health", protocol=protocol, ttl="10s").read()
            self.stopping.wait(2)
        # The stream ends once the calls that are on their way have their replies.
        with suppress(*ERRORS):
            self.post("/stop-serving", protocol=protocol, worker=worker).read()


def decode(payload: dict[str, str]) -> Any:
    return json.loads(base64.b64decode(payload["base64"]) if payload["text"] is None else payload["text"])


def main() -> None:
    node = Node(sys.argv[1])

    def quote(request: dict[str, Any], metadata: dict[str, str]) -> dict[str, int]:
        if request["count"] == 0:
            raise HandlerError("EmptyOrder")
        try:
            cents = node.call("price/1", {"item": request["item"]}, metadata, among="role=prices", idempotent=True)
        except HandlerError as error:
            raise HandlerError({"NoPrice": error.value}) from error
        return {"cents": cents * request["count"]}

    def set_state() -> None:
        # A restarted node has forgotten it.
        node.post("/state", json.dumps({"quotes/currency": "EUR"}).encode()).read()

    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: node.stopping.set())
    while not node.stopping.is_set():
        try:
            node.serve("quote/1", quote, set_state)
        except ERRORS as error:
            print(f"{error}; trying again", file=sys.stderr)
        time.sleep(0.5)


if __name__ == "__main__":
    main()
