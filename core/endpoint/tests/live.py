"""Runs one case of the peer in Python against an endpoint of the cluster "test", which replies to pings.

python_interop/live.rs starts that endpoint. To make it dial, this script prints a command and an address, and later
reads the line "done".
"""

import argparse
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from peer.conn import Conn, Frame
from peer.faults import FAULTS
from peer.handshake import Peer, send_hello
from peer.keys import Cipher
from peer.memory import Handshake
from peer.messages import NO_CHANNEL, Class, KeyAnswer, Lane, Payload, PayloadKind, RefusedError
from peer.transports import Listener, Transport, connect


@dataclass(frozen=True)
class Setup:
    """The peer, the id and address of the endpoint, and the reason to refuse the peer if it has a fault."""

    peer: Peer
    node: bytes
    addr: str
    refusal: str

    def dial(self, *, channel_id: bytes = NO_CHANNEL, renew: bool = False) -> Conn:
        return self.peer.dial(connect(self.addr), self.node, Lane.BULK, channel_id=channel_id, renew=renew)

    @contextmanager
    def command(self, name: str) -> Iterator[Transport]:
        """Makes the endpoint dial, and yields its connection."""
        listener = Listener(urlsplit(self.addr).scheme)
        print(name, listener.addr, flush=True)
        yield listener.accept()
        assert input() == "done"

    def serve_ping(self) -> Conn:
        with self.command("request") as transport:
            conn = self.peer.accept(transport)
            _, request = wait_for(conn, PayloadKind.REQUEST)
            assert request.contents == b"ping"
            conn.send(Lane.BULK, replace(request, kind=PayloadKind.REPLY, contents=b"pong"))
        return conn

    def expected_cipher(self) -> Cipher:
        """Asks the endpoint whether its machine has instructions for AES."""
        answer = KeyAnswer.parse(send_hello(connect(self.addr), correct_peer().new_hello()))
        return Cipher.AES_128_GCM if answer.has_aes and self.peer.has_aes else Cipher.CHACHA20_POLY1305


def dial(setup: Setup) -> None:
    conn = setup.dial()
    # With the 17 bytes before them, some of these end around a block of either cipher.
    for length in (0, 46, 47, 48, 1000):
        ping(conn, os.urandom(length))
    assert conn.key.cipher is setup.expected_cipher()


def listen(setup: Setup) -> None:
    conn = setup.serve_ping()
    ping(conn)
    assert conn.key.cipher is setup.expected_cipher()


def known_key(setup: Setup) -> None:
    first = setup.dial()
    ping(first)
    assert ping(setup.dial()).key is first.key


def dial_back(setup: Setup) -> None:
    first = setup.serve_ping()
    first.transport.close()
    assert ping(setup.dial()).key is first.key


def listen_back(setup: Setup) -> None:
    first = setup.dial()
    ping(first)
    first.transport.close()
    assert setup.serve_ping().key is first.key


def renewal(setup: Setup) -> None:
    first = setup.dial()
    before = ping(first)
    second = setup.dial(renew=True)
    after = ping(second)
    assert after.key.tag == second.key.tag != first.key.tag
    assert after.counter > before.counter, "counters belong to the parties, not to the key"
    second.key = first.key
    assert ping(second).key is after.key


def dial_channel(setup: Setup) -> None:
    main = setup.dial()
    ping(main)
    conn = setup.dial(channel_id=os.urandom(8))
    # This frame has the counter 1 again. Outside of a channel, the endpoint would drop it as a replay.
    conn.send(Lane.BULK, Payload(PayloadKind.REQUEST, Class.BULK, b"ping again", os.urandom(8)))
    # A reply goes to the node, and so takes the main connection.
    _, reply = wait_for(main, PayloadKind.REPLY)
    assert reply.contents == b"pong again"
    _, ack = wait_for(conn, PayloadKind.ACK)
    expected = conn.ack(Lane.BULK, 1)
    # Both formats begin with the lane and the counter. Only the bitmap is followed by its time.
    assert ack.contents[:9] == expected[:9]
    assert len(ack.contents) == len(expected) + (4 if conn.transport.is_stream else 0)


def accept_channel(setup: Setup) -> None:
    main = setup.dial()
    ping(main)
    with setup.command("send-to") as transport:
        conn = setup.peer.accept(transport)
        _, message = wait_for(conn, PayloadKind.MESSAGE)
    assert message.contents == b"rumor"
    assert conn.channel is not main.channel


def faulty_dialer(setup: Setup) -> None:
    with raises(ConnectionError):
        setup.dial()
    with raises(RefusedError, setup.refusal):
        Handshake(setup.peer, correct_peer()).accepted.result()


def faulty_listener(setup: Setup) -> None:
    # The endpoint hangs up before its Confirm if it refuses the KeyAnswer.
    with setup.command("fail-to-connect") as transport, suppress(ConnectionError):
        setup.peer.accept(transport)
    with raises(RefusedError, setup.refusal):
        Handshake(correct_peer(), setup.peer).dialled.result()


def other_node(setup: Setup) -> None:
    with raises(RefusedError, "another node has answered"):
        replace(setup, node=correct_peer().party.node).dial()


def correct_peer() -> Peer:
    return Peer("test", os.urandom(32), has_aes=False)


def ping(conn: Conn, text: bytes = b"") -> Frame:
    """Returns the frame with the endpoint's reply."""
    request_id = os.urandom(8)
    conn.send(Lane.BULK, Payload(PayloadKind.REQUEST, Class.BULK, b"ping" + text, request_id))
    frame, reply = wait_for(conn, PayloadKind.REPLY)
    assert reply == Payload(PayloadKind.REPLY, Class.BULK, b"pong" + text, request_id), reply
    return frame


def wait_for(conn: Conn, kind: PayloadKind) -> tuple[Frame, Payload]:
    while True:
        frame = conn.recv()
        for payload in frame.payloads:
            if payload.kind is kind:
                return frame, payload


@contextmanager
def raises(kind: type[Exception], text: str = "") -> Iterator[None]:
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError("the handshake has succeeded")


CASES: dict[str, Callable[[Setup], None]] = {
    "dial": dial,
    "listen": listen,
    "known-key": known_key,
    "dial-back": dial_back,
    "listen-back": listen_back,
    "renewal": renewal,
    "dial-channel": dial_channel,
    "accept-channel": accept_channel,
    "faulty-dialer": faulty_dialer,
    "faulty-listener": faulty_listener,
    "other-node": other_node,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=CASES)
    parser.add_argument("node", type=bytes.fromhex, help="the id of the endpoint, in hexadecimal")
    parser.add_argument("addr", help="its address, such as tcp://127.0.0.1:7946")
    parser.add_argument("--aes", action="store_true", help="claim to have instructions for AES")
    parser.add_argument("--fault", choices=FAULTS)
    arguments = parser.parse_args()
    peer_type, refusal = FAULTS.get(arguments.fault, (Peer, ""))
    peer = peer_type("test", bytes([1]) * 32, has_aes=arguments.aes)
    CASES[arguments.case](Setup(peer, arguments.node, arguments.addr, refusal))


if __name__ == "__main__":
    main()
