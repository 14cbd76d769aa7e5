"""The encrypted frames of a connection after its handshake."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count

from .keys import SessionKey
from .messages import CLASSES, Kind, Lane, Payload, PayloadKind, Reader, require
from .transports import Transport

NONCE_PREFIX = bytes([1, 0, 0, 0])
ACK_WITH_RANGES = 128


@dataclass
class Channel:
    """What the connections of two parties share. Those that name no channel share one, too."""

    keys: dict[bytes, SessionKey] = field(default_factory=dict)
    counters: Counter[Lane] = field(default_factory=Counter)
    # Tests are short, so a set of all lanes and counters serves as the replay window.
    opened: set[tuple[Lane, int]] = field(default_factory=set)


@dataclass(frozen=True)
class Frame:
    lane: Lane
    key: SessionKey
    counter: int
    payloads: list[Payload]


@dataclass
class Conn:
    transport: Transport
    channel: Channel
    key: SessionKey
    transcript: bytes
    send_indexes: Iterator[int] = field(default_factory=count)
    recv_indexes: Iterator[int] = field(default_factory=count)

    def send(self, lane: Lane, payload: Payload) -> int:
        """Sends a frame, and returns its counter."""
        self.channel.counters[lane] += 1
        counter = self.channel.counters[lane]
        head = Kind.ENCRYPTED_FRAME.prefix + bytes([lane]) + self.key.tag + counter.to_bytes(8)
        number = next(self.key.numbers).to_bytes(8)
        associated = head + number + self.position(next(self.send_indexes))
        body = self.key.sealing.encrypt(NONCE_PREFIX + number, associated, payload.encode())
        self.transport.send(head + number + body)
        return counter

    def recv(self) -> Frame:
        """Returns the next frame that is no replay. Replays are acked, too."""
        while True:
            frame = self.open(self.transport.recv(Kind.ENCRYPTED_FRAME))
            if any(payload.kind is not PayloadKind.ACK for payload in frame.payloads):
                ack = self.ack(frame.lane, frame.counter)
                self.send(frame.lane, Payload(PayloadKind.ACK, CLASSES[frame.lane][0], ack))
            if (frame.lane, frame.counter) not in self.channel.opened:
                self.channel.opened.add((frame.lane, frame.counter))
                return frame

    def open(self, message: bytes) -> Frame:
        reader = Reader.of(Kind.ENCRYPTED_FRAME, message)
        lane = reader.lane()
        tag = reader.take(8)
        counter = reader.number(8)
        number = reader.take(8)
        require(tag in self.channel.keys, "the key is unknown")
        key = self.channel.keys[tag]
        associated = reader.taken + self.position(next(self.recv_indexes))
        body = Reader(key.opening.decrypt(NONCE_PREFIX + number, associated, reader.rest))
        payloads = [Payload.read(body, lane)]
        while body.rest:
            payloads.append(Payload.read(body, lane))
        return Frame(lane, key, counter, payloads)

    def ack(self, lane: Lane, counter: int) -> bytes:
        """Returns an ack of one frame: a bitmap over a stream, and over datagrams a range with the time 0."""
        if self.transport.is_stream:
            return bytes([lane]) + counter.to_bytes(8) + bytes(8)
        return bytes([ACK_WITH_RANGES + lane]) + counter.to_bytes(8) + bytes(6)

    def position(self, index: int) -> bytes:
        return self.transcript[:16] + index.to_bytes(8) if self.transport.is_stream else bytes(24)
