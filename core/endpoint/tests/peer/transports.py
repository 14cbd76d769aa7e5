"""Whole messages over tcp and udp."""

import socket
import time
from abc import ABC, abstractmethod
from contextlib import suppress
from urllib.parse import urlsplit

from .messages import Kind, require

MAX_FRAME = 65_507
TIMEOUT_SECONDS = 30
MIN_RETRANSMIT_SECONDS = 0.2


class Transport(ABC):
    """One connection of a transport."""

    is_stream: bool

    @abstractmethod
    def send(self, message: bytes) -> None: ...

    @abstractmethod
    def recv(self, kind: Kind) -> bytes:
        """Returns the next message. Over datagrams, it skips those of other kinds, which may be late."""

    @abstractmethod
    def close(self) -> None: ...

    def request(self, message: bytes, kind: Kind) -> bytes:
        """Sends a handshake message of a dialer, and returns the reply."""
        self.send(message)
        return self.recv(kind)

    def reply(self, request: bytes, message: bytes) -> None:
        """Sends a handshake message of a listener."""
        self.send(message)


class Tcp(Transport):
    is_stream = True

    def __init__(self, connected: socket.socket) -> None:
        connected.settimeout(TIMEOUT_SECONDS)
        self.socket = connected
        self.input = connected.makefile("rb")

    def send(self, message: bytes) -> None:
        self.socket.sendall(len(message).to_bytes(4) + message)

    def recv(self, kind: Kind) -> bytes:
        length = int.from_bytes(self.read(4))
        require(length <= MAX_FRAME, "the message is too long")
        return self.read(length)

    def read(self, length: int) -> bytes:
        data = self.input.read(length)
        if len(data) < length:
            raise ConnectionError("the peer has closed the stream")
        return data

    def close(self) -> None:
        """Ends this direction, and waits for the end of the other one."""
        self.socket.shutdown(socket.SHUT_WR)
        self.input.read()
        self.input.close()
        self.socket.close()


class Udp(Transport):
    """A dialer repeats its handshake message until a reply arrives, and a listener repeats its replies."""

    is_stream = False

    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        self.replies: dict[bytes, bytes] = {}

    def send(self, message: bytes) -> None:
        self.socket.send(message)

    def recv(self, kind: Kind, seconds: float = TIMEOUT_SECONDS) -> bytes:
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            self.socket.settimeout(remaining)
            message = self.socket.recv(MAX_FRAME)
            if message in self.replies:
                self.send(self.replies[message])
            elif message.startswith(kind.prefix):
                return message
        raise TimeoutError(f"no {kind.name} has arrived")

    def close(self) -> None:
        self.socket.close()

    def request(self, message: bytes, kind: Kind) -> bytes:
        seconds = MIN_RETRANSMIT_SECONDS
        while seconds < TIMEOUT_SECONDS / 2:
            self.send(message)
            with suppress(TimeoutError):
                return self.recv(kind, seconds)
            seconds *= 2
        raise TimeoutError(f"no {kind.name} has arrived")

    def reply(self, request: bytes, message: bytes) -> None:
        self.replies[request] = message
        self.send(message)


class Listener:
    """Accepts one connection at a free port of the loopback."""

    def __init__(self, scheme: str) -> None:
        self.socket = open_socket(scheme)
        self.socket.bind(("127.0.0.1", 0))
        self.addr = f"{scheme}://127.0.0.1:{self.socket.getsockname()[1]}"
        if self.socket.type == socket.SOCK_STREAM:
            self.socket.listen()

    def accept(self) -> Transport:
        if self.socket.type == socket.SOCK_STREAM:
            with self.socket:
                return Tcp(self.socket.accept()[0])
        _, source = self.socket.recvfrom(MAX_FRAME, socket.MSG_PEEK)
        self.socket.connect(source)
        return Udp(self.socket)


def connect(addr: str) -> Transport:
    parts = urlsplit(addr)
    opened = open_socket(parts.scheme)
    opened.connect((parts.hostname, parts.port))
    return Tcp(opened) if parts.scheme == "tcp" else Udp(opened)


def open_socket(scheme: str) -> socket.socket:
    opened = socket.socket(type={"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}[scheme])
    opened.settimeout(TIMEOUT_SECONDS)
    return opened
