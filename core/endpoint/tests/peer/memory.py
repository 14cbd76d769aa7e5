"""A handshake between two peers in one process."""

from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from queue import SimpleQueue

from .conn import Conn
from .handshake import Peer
from .messages import Kind, Lane
from .transports import TIMEOUT_SECONDS, Transport


@dataclass
class Memory(Transport):
    """One end of a connection. It records what it sends."""

    incoming: SimpleQueue[bytes | None]
    outgoing: SimpleQueue[bytes | None]
    is_stream: bool = True
    sent: list[bytes] = field(default_factory=list)

    def send(self, message: bytes) -> None:
        self.sent.append(message)
        self.outgoing.put(message)

    def recv(self, kind: Kind) -> bytes:
        message = self.incoming.get(timeout=TIMEOUT_SECONDS)
        if message is None:
            raise ConnectionError("the peer has closed the connection")
        return message

    def close(self) -> None:
        self.outgoing.put(None)

    def close_if_failed(self, outcome: Future[Conn]) -> None:
        if outcome.exception():
            self.close()


class Handshake:
    """A handshake that has ended, with the outcome of each side."""

    def __init__(self, dialer: Peer, listener: Peer) -> None:
        self.dialer_end = Memory(SimpleQueue(), SimpleQueue())
        self.listener_end = Memory(self.dialer_end.outgoing, self.dialer_end.incoming)
        with ThreadPoolExecutor() as threads:
            self.dialled = threads.submit(dialer.dial, self.dialer_end, listener.party.node, Lane.URGENT)
            self.accepted = threads.submit(listener.accept, self.listener_end)
            self.dialled.add_done_callback(self.dialer_end.close_if_failed)
            self.accepted.add_done_callback(self.listener_end.close_if_failed)
