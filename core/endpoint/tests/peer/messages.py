"""The fields of handshake messages, and the payloads of frames."""

from dataclasses import dataclass
from enum import IntEnum
from typing import Self

VERSION = 1
MARK = b"rmk1"
ASKS_FOR_OFFER = b"offr"
NO_CHANNEL = bytes(8)
MAX_TICKET = 512
REQUIRED_FEATURES = 0x7FEEFEFFF


class RefusedError(Exception):
    """A message has failed a check."""


def require(condition: bool, problem: str) -> None:
    if not condition:
        raise RefusedError(problem)


class Kind(IntEnum):
    HELLO = 0x01
    CHALLENGE = 0x02
    KEY_ANSWER = 0x07
    CONFIRM = 0x08
    CONFIRMED = 0x09
    ENCRYPTED_FRAME = 0x12

    @property
    def prefix(self) -> bytes:
        return bytes([VERSION, self])


class Lane(IntEnum):
    URGENT = 0
    BULK = 1
    HEAVY = 2


class Class(IntEnum):
    CONTROL = 0
    GOSSIP = 1
    BULK = 2


CLASSES = {
    Lane.URGENT: [Class.CONTROL, Class.GOSSIP],
    Lane.BULK: [Class.BULK],
    Lane.HEAVY: [Class.CONTROL, Class.GOSSIP],
}


class PayloadKind(IntEnum):
    MESSAGE = 0
    REQUEST = 1
    REPLY = 2
    CONFIRM = 3
    ACK = 4
    PROBE = 5


class Reader:
    """Reads the fields of a message in their order."""

    def __init__(self, message: bytes) -> None:
        self.taken = b""
        self.rest = message

    @classmethod
    def of(cls, kind: Kind, message: bytes) -> Self:
        reader = cls(message)
        require(reader.take(2) == kind.prefix, f"the message is no {kind.name}")
        return reader

    def take(self, length: int) -> bytes:
        require(len(self.rest) >= length, "the message is cut short")
        field = self.rest[:length]
        self.rest = self.rest[length:]
        self.taken += field
        return field

    def number(self, length: int) -> int:
        return int.from_bytes(self.take(length))

    def flag(self) -> bool:
        value = self.number(1)
        require(value <= 1, "a flag is neither 0 nor 1")
        return value == 1

    def lane(self) -> Lane:
        value = self.number(1)
        require(value <= Lane.HEAVY, "the lane is undefined")
        return Lane(value)

    def end(self) -> None:
        require(not self.rest, "the message is longer than its fields")


@dataclass(frozen=True)
class Party:
    node: bytes
    session: bytes


@dataclass(frozen=True)
class Claims:
    """The fields with which a Hello and a KeyAnswer begin."""

    cluster_prefix: bytes
    party: Party
    max_frame: int
    nonce: bytes
    ticket: bytes = b""

    @classmethod
    def read(cls, reader: Reader) -> Self:
        claims = cls(
            cluster_prefix=reader.take(8),
            party=Party(node=reader.take(32), session=reader.take(8)),
            max_frame=reader.number(4),
            nonce=reader.take(16),
            ticket=reader.take(reader.number(2)),
        )
        require(len(claims.ticket) <= MAX_TICKET, "the ticket is too long")
        return claims

    def encode(self) -> bytes:
        party = self.party.node + self.party.session
        ticket = len(self.ticket).to_bytes(2) + self.ticket
        return self.cluster_prefix + party + self.max_frame.to_bytes(4) + self.nonce + ticket


@dataclass(frozen=True)
class Offer:
    features: int = REQUIRED_FEATURES
    max_message: int = 10 << 20
    channel: bytes = NO_CHANNEL

    @classmethod
    def read(cls, reader: Reader) -> Self:
        offer = Reader(reader.take(reader.number(1)))
        max_message = offer.number(4)
        features = int.from_bytes(offer.rest[:8], "little")
        channel = offer.rest[8:16] if len(offer.rest) >= 16 else NO_CHANNEL
        return cls(features, max_message, channel)

    def encode(self) -> bytes:
        padded = self.features.to_bytes(8, "little")
        features = padded.rstrip(b"\0") if self.channel == NO_CHANNEL else padded + self.channel
        body = self.max_message.to_bytes(4) + features
        return bytes([len(body)]) + body


@dataclass(frozen=True)
class Hello:
    claims: Claims
    cookie: bytes = b""

    @classmethod
    def parse(cls, message: bytes) -> Self:
        reader = Reader.of(Kind.HELLO, message)
        claims = Claims.read(reader)
        cookie = reader.take(16) if reader.flag() else b""
        require(not any(reader.rest), "the padding is not zero")
        return cls(claims, cookie)

    def core(self) -> bytes:
        """Returns the part that the transcript covers."""
        return Kind.HELLO.prefix + self.claims.encode()

    def encode(self) -> bytes:
        return self.core() + bytes([bool(self.cookie)]) + self.cookie


@dataclass(frozen=True)
class KeyAnswer:
    claims: Claims
    has_aes: bool
    known_tag: bytes
    share: bytes
    offer: Offer

    @classmethod
    def parse(cls, message: bytes) -> Self:
        reader = Reader.of(Kind.KEY_ANSWER, message)
        claims = Claims.read(reader)
        has_aes = reader.flag()
        known_tag = reader.take(8)
        share = reader.take(32)
        offer = Offer.read(reader)
        reader.end()
        return cls(claims, has_aes, known_tag, share, offer)

    def encode(self) -> bytes:
        fields = self.claims.encode() + bytes([self.has_aes]) + self.known_tag + self.share
        return Kind.KEY_ANSWER.prefix + fields + self.offer.encode()


@dataclass(frozen=True)
class Payload:
    kind: PayloadKind
    message_class: Class
    contents: bytes
    request_id: bytes = b""

    @classmethod
    def read(cls, reader: Reader, lane: Lane) -> Self:
        kind, message_class = divmod(reader.number(1), 16)
        require(kind <= PayloadKind.PROBE, "the kind of a payload is unknown")
        require(message_class in CLASSES[lane], "the class does not belong to the lane")
        request_id = reader.take(8) if kind in (PayloadKind.REQUEST, PayloadKind.REPLY) else b""
        contents = reader.take(reader.number(4))
        return cls(PayloadKind(kind), Class(message_class), contents, request_id)

    def encode(self) -> bytes:
        head = bytes([self.kind << 4 | self.message_class]) + self.request_id
        return head + len(self.contents).to_bytes(4) + self.contents
