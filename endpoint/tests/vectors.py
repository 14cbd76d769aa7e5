"""Opens the recorded exchanges and encrypted frames of docs/reference/wire.md with a second implementation.

It reads the page on standard input, and prints what the frame of each cipher holds.
"""

import hmac
import sys
from hashlib import sha256

from ciphers import Half, expand, x25519
from primitives import derive_key, verifies

vectors = dict(line.strip().split(": ", 1) for line in sys.stdin if ": " in line)
cluster = derive_key("rumormill 1 cluster", b"test")

for cipher, prefix in ((1, "AES "), (2, "")):
    hello, answer, confirm, confirmed, tag, frame = (
        bytes.fromhex(vectors[name])
        for name in (
            "marked Hello",
            *(prefix + row for row in ("KeyAnswer", "Confirm", "Confirmed", "key tag", "encrypted frame")),
        )
    )
    head, dialer_proof, listener_proof = confirm[:36], confirm[36:], confirmed[2:]
    assert head[:4] == bytes([1, 8, cipher, 0]) and answer[-41] == cipher % 2
    transcript = sha256(b"rumormill 1 session" + cluster + hello + answer + head).digest()
    assert transcript.hex() == vectors[prefix + "transcript"]
    shared = x25519(b"\6" * 32, answer[-32:])
    assert shared == x25519(b"\7" * 32, head[4:])
    secret = hmac.digest(transcript, shared, "sha256")
    for node, purpose, side, proof in (
        (hello[10:42], b"rumormill.dialr", b"dialer", dialer_proof),
        (answer[10:42], b"rumormill.listn", b"listener", listener_proof),
    ):
        assert verifies(node, purpose + transcript, proof[:64])
        assert proof[64:] == hmac.digest(expand(secret, side + b" proof", 32), transcript + proof[:64], "sha256")
    assert tag == expand(secret, b"key tag", 8) == frame[3:11]
    print(Half(cipher, secret, b"dialer").open(frame).hex())

hello, answer, confirm, *frames = (
    bytes.fromhex(vectors["offering " + row])
    for row in ("Hello", "KeyAnswer", "Confirm", "first frame", "second frame")
)
offer = b"\5" + (10 << 20).to_bytes(4, "big") + b"\3"
assert hello[62:70] == b"offrrmk1" and answer[-6:] == confirm[36:42] == offer
transcript = sha256(b"rumormill 1 session" + cluster + hello + answer + confirm[:42]).digest()
assert verifies(hello[10:42], b"rumormill.dialr" + transcript, confirm[42:106])
secret = hmac.digest(transcript, x25519(b"\6" * 32, answer[-38:-6]), "sha256")
for index, frame in enumerate(frames):
    print(Half(2, secret, b"dialer").open_at(frame, transcript[:16] + index.to_bytes(8, "big")).hex())
