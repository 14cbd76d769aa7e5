"""Peers with one fault each. All else that they send is valid, so only one check can refuse them."""

from .handshake import Ephemeral, Peer
from .keys import Secrets, Side


class WrongSignature(Peer):
    def sign(self, side: Side, transcript: bytes) -> bytes:
        return super().sign(side, bytes(32))


class WrongProof(Peer):
    def prove(self, side: Side, secrets: Secrets, signature: bytes) -> bytes:
        return bytes(32)


class ZeroShare(Peer):
    def new_ephemeral(self) -> Ephemeral:
        return SmallOrderEphemeral()


class SmallOrderEphemeral(Ephemeral):
    """With this key, the result of X25519 is zero whatever key the other side has."""

    def __init__(self) -> None:
        self.share = bytes(32)

    def agree(self, their_share: bytes) -> bytes:
        return bytes(32)


# Each peer, and the reason for which a correct one refuses it.
FAULTS: dict[str, tuple[type[Peer], str]] = {
    "signature": (WrongSignature, "the signature is wrong"),
    "proof": (WrongProof, "the proof is wrong"),
    "zero-share": (ZeroShare, "the result of X25519 is zero"),
}
