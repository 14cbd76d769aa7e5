"""Both sides of a key exchange, and their checks. A failed check ends the handshake, even over datagrams."""

import hmac
import os
from collections import defaultdict
from dataclasses import replace
from hashlib import sha256

from ciphers import BASE_POINT, x25519
from primitives import derive_key, public_key, sign, verifies

from .conn import Channel, Conn
from .keys import Cipher, Secrets, SessionKey, Side
from .messages import (
    ASKS_FOR_OFFER,
    MARK,
    NO_CHANNEL,
    REQUIRED_FEATURES,
    Claims,
    Hello,
    KeyAnswer,
    Kind,
    Lane,
    Offer,
    Party,
    Reader,
    require,
)
from .transports import MAX_FRAME, Transport

PURPOSES = {Side.DIALER: b"rumormill.dialr", Side.LISTENER: b"rumormill.listn"}
KNOWN_KEY = 0
NO_TAG = bytes(8)
PADDED_HELLO_LENGTH = 640


class Ephemeral:
    """An X25519 key for one exchange."""

    def __init__(self, private: bytes) -> None:
        self.private = private
        self.share = x25519(private, BASE_POINT)

    def agree(self, their_share: bytes) -> bytes:
        shared = x25519(self.private, their_share)
        require(any(shared), "the result of X25519 is zero")
        return shared


class Peer:
    """One session of a node."""

    def __init__(self, cluster_name: str, seed: bytes, *, has_aes: bool) -> None:
        self.cluster = derive_key("rumormill 1 cluster", cluster_name.encode())
        self.seed = seed
        self.party = Party(public_key(seed), os.urandom(8))
        self.offer = Offer()
        self.has_aes = has_aes
        self.channels: dict[tuple[Party, bytes], Channel] = defaultdict(Channel)

    def dial(
        self, transport: Transport, expected: bytes, lane: Lane, *, channel_id: bytes = NO_CHANNEL, renew: bool = False
    ) -> Conn:
        """Authenticates the node `expected`. With `renew`, it agrees on a new key even if it knows one."""
        hello = self.new_hello()
        answer_bytes = send_hello(transport, hello)
        answer = KeyAnswer.parse(answer_bytes)
        require(answer.claims.nonce == hello.claims.nonce, "the KeyAnswer is for another Hello")
        self.check(answer.claims)
        require(answer.claims.party.node == expected, "another node has answered")
        check_offer(answer.offer)

        offer = replace(self.offer, channel=channel_id)
        may_reuse = channel_id == NO_CHANNEL and not renew
        known = self.known_keys(answer.claims.party).get(answer.known_tag) if may_reuse else None
        if known:
            head = Kind.CONFIRM.prefix + bytes([KNOWN_KEY, lane]) + known.tag + offer.encode()
            secrets = Secrets(self.transcript(hello, answer_bytes, head), known.resumption)
            key = known
        else:
            cipher = Cipher.AES_128_GCM if self.has_aes and answer.has_aes else Cipher.CHACHA20_POLY1305
            own = self.new_ephemeral()
            head = Kind.CONFIRM.prefix + bytes([cipher, lane]) + own.share + offer.encode()
            secrets = Secrets(self.transcript(hello, answer_bytes, head), own.agree(answer.share))
            key = SessionKey(secrets, cipher, Side.DIALER)
        signature = b"" if known else self.sign(Side.DIALER, secrets.transcript)
        confirm = head + signature + self.prove(Side.DIALER, secrets, signature)

        confirmed = Reader.of(Kind.CONFIRMED, transport.request(confirm, Kind.CONFIRMED))
        their_signature = b"" if known else check_signature(confirmed, Side.LISTENER, expected, secrets.transcript)
        check_proof(confirmed, Side.LISTENER, secrets, their_signature)

        channel = self.channels[answer.claims.party, channel_id]
        channel.keys[key.tag] = key
        return Conn(transport, channel, key, secrets.transcript)

    def accept(self, transport: Transport) -> Conn:
        """Authenticates the node that has dialled."""
        hello_bytes = recv_hello(transport)
        hello = Hello.parse(hello_bytes)
        self.check(hello.claims)
        require(hello.claims.nonce.endswith(ASKS_FOR_OFFER + MARK), "the nonce lacks a mark")

        dialer = hello.claims.party
        known_keys = self.known_keys(dialer)
        newest_tag = next(reversed(known_keys), NO_TAG)
        own = self.new_ephemeral()
        answer = KeyAnswer(self.claims(hello.claims.nonce), self.has_aes, newest_tag, own.share, self.offer).encode()
        transport.reply(hello_bytes, answer)

        confirm = Reader.of(Kind.CONFIRM, transport.recv(Kind.CONFIRM))
        cipher = confirm.number(1)
        require(cipher in (KNOWN_KEY, *Cipher), "the cipher is undefined")
        confirm.lane()
        tag_or_share = confirm.take(8 if cipher == KNOWN_KEY else 32)
        their_offer = Offer.read(confirm)
        channel_id = their_offer.channel
        transcript = self.transcript(hello, answer, confirm.taken)
        if cipher == KNOWN_KEY:
            require(channel_id == NO_CHANNEL, "a channel needs a new key")
            require(tag_or_share in known_keys, "the key is unknown")
            their_signature = b""
            key = known_keys[tag_or_share]
            secrets = Secrets(transcript, key.resumption)
        else:
            their_signature = check_signature(confirm, Side.DIALER, dialer.node, transcript)
            secrets = Secrets(transcript, own.agree(tag_or_share))
            key = SessionKey(secrets, Cipher(cipher), Side.LISTENER)
        check_proof(confirm, Side.DIALER, secrets, their_signature)
        check_offer(their_offer)

        signature = b"" if cipher == KNOWN_KEY else self.sign(Side.LISTENER, transcript)
        confirmed = Kind.CONFIRMED.prefix + signature + self.prove(Side.LISTENER, secrets, signature)
        transport.reply(confirm.taken, confirmed)

        channel = self.channels[dialer, channel_id]
        channel.keys[key.tag] = key
        return Conn(transport, channel, key, transcript)

    def check(self, claims: Claims) -> None:
        require(claims.cluster_prefix == self.cluster[:8], "the peer is of another cluster")
        require(claims.party.node != self.party.node, "the peer claims the id of this node")

    def known_keys(self, party: Party) -> dict[bytes, SessionKey]:
        return self.channels.get((party, NO_CHANNEL), Channel()).keys

    def claims(self, nonce: bytes) -> Claims:
        return Claims(self.cluster[:8], self.party, MAX_FRAME, nonce)

    def transcript(self, hello: Hello, answer: bytes, confirm_head: bytes) -> bytes:
        return sha256(b"rumormill 1 session" + self.cluster + hello.core() + answer + confirm_head).digest()

    def new_hello(self) -> Hello:
        return Hello(self.claims(self.random(8) + ASKS_FOR_OFFER + MARK))

    def new_ephemeral(self) -> Ephemeral:
        return Ephemeral(self.random(32))

    def random(self, length: int) -> bytes:
        return os.urandom(length)

    def sign(self, side: Side, transcript: bytes) -> bytes:
        return sign(self.seed, PURPOSES[side] + transcript)

    def prove(self, side: Side, secrets: Secrets, signature: bytes) -> bytes:
        return secrets.proof(side, signature)


def send_hello(transport: Transport, hello: Hello) -> bytes:
    """Returns the KeyAnswer. Over datagrams, it gets a cookie first."""
    if transport.is_stream:
        return transport.request(hello.encode(), Kind.KEY_ANSWER)
    challenge = Reader.of(Kind.CHALLENGE, transport.request(padded(hello), Kind.CHALLENGE))
    require(challenge.take(16) == hello.claims.nonce, "the Challenge is for another Hello")
    cookie = challenge.take(16)
    challenge.end()
    return transport.request(padded(replace(hello, cookie=cookie)), Kind.KEY_ANSWER)


def recv_hello(transport: Transport) -> bytes:
    """Returns a Hello. Over datagrams, it has to be padded and to bring the cookie of this connection."""
    cookie = os.urandom(16)
    while True:
        message = transport.recv(Kind.HELLO)
        hello = Hello.parse(message)
        if transport.is_stream or (hello.cookie == cookie and len(message) == PADDED_HELLO_LENGTH):
            return message
        transport.send(Kind.CHALLENGE.prefix + hello.claims.nonce + cookie)


def padded(hello: Hello) -> bytes:
    return hello.encode().ljust(PADDED_HELLO_LENGTH, b"\0")


def check_offer(offer: Offer) -> None:
    require(offer.features & REQUIRED_FEATURES == REQUIRED_FEATURES, "the peer lacks a required feature")


def check_signature(reader: Reader, side: Side, node: bytes, transcript: bytes) -> bytes:
    """Reads the peer's signature, and returns it if it verifies."""
    signature = reader.take(64)
    require(verifies(node, PURPOSES[side] + transcript, signature), "the signature is wrong")
    return signature


def check_proof(reader: Reader, side: Side, secrets: Secrets, signature: bytes) -> None:
    """Reads the peer's proof, which ends its message."""
    require(hmac.compare_digest(reader.take(32), secrets.proof(side, signature)), "the proof is wrong")
    reader.end()
