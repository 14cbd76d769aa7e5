"""Agrees on a session key as docs/reference/wire.md specifies it: a second implementation, to test the first.

It is the dialer. It gets the name of the cluster, its secret key in hexadecimal, its session and the number of
a cipher as arguments, and exchanges messages in hexadecimal, one a line: Hello, KeyAnswer, Confirm, Confirmed,
then frames with one message each. It replies to each frame with the same message.
"""

import hmac
import os
import sys
from hashlib import sha256

from ciphers import BASE_POINT, Half, expand, x25519
from primitives import derive_key, public_key, sign, verifies


def receive() -> bytes:
    return bytes.fromhex(sys.stdin.readline())


def send(message: bytes) -> None:
    print(message.hex(), flush=True)


name, seed, session, cipher = sys.argv[1], bytes.fromhex(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4])
cluster = derive_key("rumormill 1 cluster", name.encode())
hello = b"\1\1" + cluster[:8] + public_key(seed) + session.to_bytes(8, "big") + (65507).to_bytes(4, "big")
hello += os.urandom(12) + b"rmk1" + bytes(2)
send(hello + bytes(2))

answer = receive()
assert answer[:2] == b"\1\7" and answer[2:10] == cluster[:8] and answer[54:70] == hello[54:70]
its_node, its_key = answer[10:42], answer[-32:]

secret_key = os.urandom(32)
head = bytes([1, 8, cipher, 0]) + x25519(secret_key, BASE_POINT)
transcript = sha256(b"rumormill 1 session" + cluster + hello + answer + head).digest()
secret = hmac.digest(transcript, x25519(secret_key, its_key), "sha256")
signature = sign(seed, b"rumormill.dialr" + transcript)
send(head + signature + hmac.digest(expand(secret, b"dialer proof", 32), transcript + signature, "sha256"))

confirmed = receive()
signature, proof = confirmed[2:66], confirmed[66:]
assert confirmed[:2] == b"\1\x09" and verifies(its_node, b"rumormill.listn" + transcript, signature)
assert proof == hmac.digest(expand(secret, b"listener proof", 32), transcript + signature, "sha256")

dialer, listener = (Half(cipher, secret, side) for side in (b"dialer", b"listener"))
counter = 0
while frame := receive():
    assert frame[3:11] == expand(secret, b"key tag", 8)
    text = listener.open(frame)
    counter += 1
    send(dialer.seal(frame[:11] + counter.to_bytes(8, "big"), text))
