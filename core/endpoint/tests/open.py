"""Opens sealed frames as docs/reference/wire.md specifies them: a second implementation, to test the first.

Each input line has five fields, separated by spaces: the cluster, the session of the sender, the
receiver in hexadecimal, its session, and the frame in hexadecimal. Each output line is `opened` with
the payloads, or `refused` with the reason.
"""

import sys

from primitives import derive_key, keyed_hash, verifies

KINDS = ("message", "request", "reply", "confirm", "echo", "probe")


# Frames (docs/reference/wire.md).
def open_frame(name: str, from_session: bytes, to: bytes, frame: bytes) -> str:
    cluster = derive_key("rumormill 1 cluster", name.encode())
    if len(frame) < 51 + 64 or frame[:2] != b"\x01\x10" or frame[2] > 2:
        return "refused malformed"
    lane, tag, sender, signed = frame[2], frame[3:11], frame[11:43], frame[:-64]
    if tag != derive_key("rumormill 1 recipient", cluster + to)[:8]:
        return "refused elsewhere"
    key = derive_key("rumormill 1 frame", cluster + sender + from_session + to)
    if not verifies(sender, b"rumormill.frame" + keyed_hash(key, signed), frame[-64:]):
        return "refused forged"
    opened, rest = "opened", signed[51:]
    while rest:
        kind, message_class, number = rest[0] >> 4, rest[0] & 15, ""
        rest = rest[1:]
        if kind in (1, 2):
            number, rest = str(int.from_bytes(rest[:8], "big")), rest[8:]
        length = int.from_bytes(rest[:4], "big")
        if kind > 5 or (lane == 1) != (message_class == 2) or max(lane, message_class) > 2 or len(rest) < 4 + length:
            return "refused malformed"
        opened += f" {KINDS[kind]}{number}:{message_class}:{rest[4 : 4 + length].hex()}"
        rest = rest[4 + length :]
    return opened


for line in sys.stdin:
    cluster, from_number, to_node, to_number, frame = line.split()
    from_session, to_session = (int(number).to_bytes(8, "big") for number in (from_number, to_number))
    print(open_frame(cluster, from_session, bytes.fromhex(to_node) + to_session, bytes.fromhex(frame)))
