#!/usr/bin/env python3
"""A client of a broker in Python, without a library: docs/reference/wire.md, section Broker, in code.

python3 broker_client.py tcp://127.0.0.1:4322 pub TOPIC MESSAGE...   each acknowledged
python3 broker_client.py unix:///run/b.sock sub TOPIC [COUNT]        of a queue, each acked when printed
"""

import os
import socket
import stat
import struct
import sys
import time

REASONS = dict(
    enumerate(
        [
            "subscribed already",
            "full",
            "malformed",
            "memory",
            "not allowed",
            "not subscribed",
            "overrun",
            "stopping",
            "too large",
            "too many subscriptions",
            "unknown topic",
            "unproven",
            "unexpected",
            "too many conns",
            "bad name",
        ],
        1,
    )
)
HELLO, PUBLISH, SUBSCRIBE, SEEN, SETTLE, PING = 1, 3, 4, 6, 7, 8
WELCOME, DELIVER, RECEIPT, REFUSED, GAP, SUBSCRIBED, ENDED, CREDIT, PONG = range(0x81, 0x8A)


class Broker:
    def __init__(self, addr: str, timeout: float = 10.0) -> None:
        scheme, rest = addr.split("://", 1)
        if scheme == "unix":
            self.conn = socket.socket(socket.AF_UNIX)
            self.conn.settimeout(timeout)
            self.conn.connect(rest)
        elif scheme == "tcp":
            host, port = rest.rsplit(":", 1)
            self.conn = socket.create_connection((host.strip("[]"), int(port)), timeout)
        else:
            sys.exit(f"{scheme}:// is not spoken here, but tcp:// and unix:// are")
        self.timeout, self.buffer = timeout, b""
        self.send(struct.pack(">B4sB32s", HELLO, b"rmb1", 0, os.urandom(32)))
        frame = self.receive()
        if frame[0] != WELCOME:
            sys.exit(refusal(frame))
        self.window, self.idle = struct.unpack(">II", frame[38:46])
        self.published, self.credit = 0, self.window

    def send(self, frame: bytes) -> None:
        self.conn.sendall(struct.pack(">I", len(frame)) + frame)

    def receive(self) -> bytes:
        return self.poll(self.timeout) or sys.exit("the broker does not answer")

    def poll(self, wait: float) -> bytes | None:
        """Returns the next frame; None if none arrives within `wait` seconds."""
        deadline = time.monotonic() + wait
        while len(self.buffer) < 4 or len(self.buffer) < 4 + self.length():
            self.conn.settimeout(max(0.001, deadline - time.monotonic()))
            try:
                data = self.conn.recv(65536)
            except TimeoutError:
                return None
            if not data:
                sys.exit("the broker has closed")
            self.buffer += data
        end = 4 + self.length()
        frame, self.buffer = self.buffer[4:end], self.buffer[end:]
        return frame

    def length(self) -> int:
        return struct.unpack(">I", self.buffer[:4])[0]

    def publish(self, topic: str, messages: list[bytes]) -> None:
        """Publishes one message after the other, and prints its sequence number."""
        for number, message in enumerate(messages):
            block = struct.pack(">I", len(message)) + message
            while self.published >= self.credit:
                self.handle(self.receive())
            self.published += len(block)
            self.send(struct.pack(">BB", PUBLISH, 1) + name(topic) + struct.pack(">Q", number) + block)
            while (frame := self.receive())[0] != RECEIPT:
                self.handle(frame)
            print(struct.unpack(">Q", frame[9:17])[0], flush=True)

    def handle(self, frame: bytes) -> None:
        if frame[0] == CREDIT:
            self.credit = struct.unpack(">Q", split_name(frame[1:])[1])[0]
        elif frame[0] in (REFUSED, ENDED):
            sys.exit(refusal(frame) if frame[0] == REFUSED else f"ended: {frame[-1]}")

    def subscribe(self, topic: str, count: int) -> None:
        """Prints messages as they arrive, `count` in all."""
        self.send(struct.pack(">BB", SUBSCRIBE, 0) + name(topic) + struct.pack(">I", 1 << 20))
        is_queue, last_received = False, time.monotonic()
        while count > 0:
            frame = self.poll(self.idle / 3000)
            if frame is None:
                if time.monotonic() - last_received > self.idle / 1000:
                    sys.exit("the broker is silent")
                self.send(struct.pack(">BQ", PING, 0))
                continue
            last_received = time.monotonic()
            if frame[0] == SUBSCRIBED:
                is_queue = frame[1] == 1
                if is_queue and count == sys.maxsize and is_piped():
                    sys.exit("jobs are acked when they are printed, so a pipe needs a COUNT")
                print(f"subscribed to {topic}", file=sys.stderr, flush=True)
            elif frame[0] == GAP:
                first, last = struct.unpack(">QQ", split_name(frame[1:])[1][:16])
                print(f"missing: {first} to {last}", file=sys.stderr, flush=True)
            elif frame[0] == DELIVER:
                rest = split_name(frame[2:])[1]
                (seq,), block = struct.unpack(">Q", rest[:8]), rest[8:]
                while block and count > 0:
                    (length,) = struct.unpack(">I", block[:4])
                    sys.stdout.buffer.write(block[4 : 4 + length] + b"\n")
                    sys.stdout.buffer.flush()
                    ack = struct.pack(">BQI", 0, seq, 1) if is_queue else struct.pack(">Q", seq)
                    self.send(bytes([SETTLE if is_queue else SEEN]) + name(topic) + ack)
                    block, seq, count = block[4 + length :], seq + 1, count - 1
            else:
                self.handle(frame)
        # The broker replies with a Pong after it has read all acks.
        self.send(struct.pack(">BQ", PING, 1))
        while self.receive()[0] != PONG:
            pass


def is_piped() -> bool:
    """A pipe does not show which jobs its reader has begun, so it could lose a whole backlog."""
    mode = os.fstat(1).st_mode
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)


def name(text: str) -> bytes:
    return bytes([len(text.encode())]) + text.encode()


def split_name(rest: bytes) -> tuple[str, bytes]:
    return rest[1 : 1 + rest[0]].decode(), rest[1 + rest[0] :]


def refusal(frame: bytes) -> str:
    if frame[0] != REFUSED:
        return "this is no broker"
    topic, rest = split_name(frame[2:])
    return f"refused: {REASONS.get(frame[1], frame[1])} {topic} {rest[15:].decode()!a}"


if __name__ == "__main__":
    if len(sys.argv) < 4 or sys.argv[2] not in ("pub", "sub"):
        sys.exit(__doc__)
    addr, command, topic, *rest = sys.argv[1:]
    if command == "pub":
        Broker(addr).publish(topic, [text.encode() for text in rest])
    else:
        Broker(addr).subscribe(topic, int(rest[0]) if rest else sys.maxsize)
