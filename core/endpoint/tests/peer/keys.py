"""The key schedule, and the session keys that it makes."""

import hmac
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from itertools import count

from ciphers import aes_gcm, chacha20, ghash, poly1305, xor

from .messages import require


class Side(StrEnum):
    DIALER = "dialer"
    LISTENER = "listener"


class Cipher(IntEnum):
    AES_128_GCM = 1
    CHACHA20_POLY1305 = 2


# The length of the key, what encrypts, and what makes the tag.
ALGORITHMS = {
    Cipher.AES_128_GCM: (16, aes_gcm, ghash),
    Cipher.CHACHA20_POLY1305: (32, chacha20, poly1305),
}
AEAD_TAG_LENGTH = 16


@dataclass(frozen=True)
class Secrets:
    """What follows from a transcript, and from the result of X25519 or the resumption of a known key."""

    transcript: bytes
    shared: bytes

    def expand(self, name: str, length: int) -> bytes:
        """HKDF-Extract and HKDF-Expand, for up to 32 bytes."""
        secret = hmac.digest(self.transcript, self.shared, "sha256")
        return hmac.digest(secret, f"rumormill 1 {name}\1".encode(), "sha256")[:length]

    def proof(self, side: Side, signature: bytes) -> bytes:
        return hmac.digest(self.expand(f"{side} proof", 32), self.transcript + signature, "sha256")


class Half:
    """What encrypts the frames of one side. It XORs each nonce with its iv."""

    def __init__(self, secrets: Secrets, cipher: Cipher, side: Side) -> None:
        length, self.apply_stream, self.make_tag = ALGORITHMS[cipher]
        self.key = secrets.expand(f"{side} key", length)
        self.iv = secrets.expand(f"{side} iv", 12)

    def encrypt(self, nonce: bytes, associated: bytes, text: bytes) -> bytes:
        nonce = xor(self.iv, nonce)
        encrypted = self.apply_stream(self.key, nonce, text)
        return encrypted + self.make_tag(self.key, nonce, associated, encrypted)

    def decrypt(self, nonce: bytes, associated: bytes, body: bytes) -> bytes:
        nonce = xor(self.iv, nonce)
        encrypted = body[:-AEAD_TAG_LENGTH]
        tag = self.make_tag(self.key, nonce, associated, encrypted)
        require(hmac.compare_digest(tag, body[-AEAD_TAG_LENGTH:]), "the frame is forged")
        return self.apply_stream(self.key, nonce, encrypted)


class SessionKey:
    """A key keeps the sides of the exchange that has made it, whichever node dials later."""

    def __init__(self, secrets: Secrets, cipher: Cipher, side: Side) -> None:
        opposite = Side.LISTENER if side is Side.DIALER else Side.DIALER
        self.cipher = cipher
        self.tag = secrets.expand("key tag", 8)
        self.resumption = secrets.expand("resumption", 32)
        self.sealing = Half(secrets, cipher, side)
        self.opening = Half(secrets, cipher, opposite)
        self.numbers = count()
