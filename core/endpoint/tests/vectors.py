"""Makes the vectors of key exchanges and encrypted frames in docs/reference/wire.md with the peer in Python.

It reads the page on standard input, and prints each row that the page lacks.
"""

import sys
from dataclasses import replace

from peer.conn import Conn
from peer.handshake import Ephemeral, Peer
from peer.memory import Handshake
from peer.messages import Class, Hello, Kind, Lane, Payload, PayloadKind

Rows = dict[str, bytes]


class FixedPeer(Peer):
    """Node 1 or 2 of the page, with its values in place of random ones."""

    def __init__(self, number: int, *, has_aes: bool) -> None:
        super().__init__("test", bytes([number]) * 32, has_aes=has_aes)
        self.party = replace(self.party, session=(11 * number).to_bytes(8))
        self.x25519_key = bytes([5 + number]) * 32

    def random(self, length: int) -> bytes:
        return bytes([3]) * length

    def new_ephemeral(self) -> Ephemeral:
        return Ephemeral(self.x25519_key)


def exchanges(prefix: str, *, has_aes: bool) -> Rows:
    one = FixedPeer(1, has_aes=has_aes)
    two = FixedPeer(2, has_aes=has_aes)
    first = Handshake(one, two)
    sender = first.dialled.result()
    receiver = first.accepted.result()
    rows = messages(prefix, first)
    rows["marked Hello"] = rows.pop(f"{prefix}Hello")
    rows[f"{prefix}transcript"] = sender.transcript
    rows[f"{prefix}key tag"] = sender.key.tag
    sender.channel.counters[Lane.URGENT] = 4
    rows[f"{prefix}first frame"] = frame(sender, receiver)
    rows[f"{prefix}second frame"] = frame(sender, receiver)
    sender.transport.is_stream = False
    receiver.transport.is_stream = False
    rows[f"{prefix}encrypted datagram"] = frame(sender, receiver)

    if not has_aes:
        second = Handshake(two, one)
        rows |= messages("known-key ", second)
        rows["known-key frame"] = frame(second.dialled.result(), second.accepted.result())
    return rows


def messages(prefix: str, handshake: Handshake) -> Rows:
    hello, confirm = handshake.dialer_end.sent
    answer, confirmed = handshake.listener_end.sent
    return {
        f"{prefix}Hello": Hello.parse(hello).core(),
        f"{prefix}KeyAnswer": answer,
        f"{prefix}Confirm": confirm,
        f"{prefix}Confirmed": confirmed,
    }


def frame(sender: Conn, receiver: Conn) -> bytes:
    rumor = Payload(PayloadKind.MESSAGE, Class.GOSSIP, b"rumor")
    sender.send(Lane.URGENT, rumor)
    message = receiver.transport.recv(Kind.ENCRYPTED_FRAME)
    assert receiver.open(message).payloads == [rumor]
    return message


def main() -> None:
    page = sys.stdin.buffer.read().decode().splitlines()
    rows = exchanges("", has_aes=False) | exchanges("AES ", has_aes=True)
    for name, value in rows.items():
        row = f"{name}: {value.hex()}"
        if row not in page:
            print(row)


if __name__ == "__main__":
    main()
