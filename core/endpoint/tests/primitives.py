"""BLAKE3 and Ed25519 in plain Python, for the scripts beside it."""

import struct
from collections.abc import Sequence
from hashlib import sha512
from typing import cast

# BLAKE3 (https://github.com/BLAKE3-team/BLAKE3-specs), 32 bytes of output.
IV = struct.unpack(">8I", bytes.fromhex("6a09e667bb67ae853c6ef372a54ff53a510e527f9b05688c1f83d9ab5be0cd19"))
ORDER = (2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8)
COLUMNS = [(i, i + 4, i + 8, i + 12) for i in range(4)]
DIAGONALS = [(i, (i + 1) % 4 + 4, (i + 2) % 4 + 8, (i + 3) % 4 + 12) for i in range(4)]
START, END, PARENT, ROOT, KEYED, CONTEXT, MATERIAL = (1 << bit for bit in range(7))


def compress(cv: Sequence[int], block: bytes, counter: int, flags: int) -> list[int]:
    m = list(struct.unpack("<16I", block.ljust(64, b"\0")))
    v = [*cv, *IV[:4], counter & 0xFFFFFFFF, counter >> 32, len(block), flags]
    for _ in range(7):
        for n, (a, b, c, d) in enumerate(COLUMNS + DIAGONALS):
            for word, right, left in ((m[2 * n], 16, 12), (m[2 * n + 1], 8, 7)):
                v[a] = (v[a] + v[b] + word) & 0xFFFFFFFF
                v[d] = rotate(v[d] ^ v[a], right)
                v[c] = (v[c] + v[d]) & 0xFFFFFFFF
                v[b] = rotate(v[b] ^ v[c], left)
        m = [m[i] for i in ORDER]
    return [v[i] ^ v[i + 8] for i in range(8)]


def rotate(word: int, bits: int) -> int:
    return word >> bits | word << 32 - bits & 0xFFFFFFFF


def tree(data: bytes, first: int, key: Sequence[int], flags: int, root: int) -> list[int]:
    if len(data) > 1024:
        left = 1024 << ((len(data) - 1) // 1024).bit_length() - 1
        pair = tree(data[:left], first, key, flags, 0)
        pair += tree(data[left:], first + left // 1024, key, flags, 0)
        return compress(key, struct.pack("<16I", *pair), 0, flags | PARENT | root)
    cv, blocks = list(key), [data[i : i + 64] for i in range(0, len(data), 64)] or [b""]
    for n, block in enumerate(blocks):
        last = END | root if n == len(blocks) - 1 else 0
        cv = compress(cv, block, first, flags | last | (START if n == 0 else 0))
    return cv


def keyed_hash(key: bytes, data: bytes) -> bytes:
    return struct.pack("<8I", *tree(data, 0, struct.unpack("<8I", key), KEYED, ROOT))


def derive_key(context: str, data: bytes) -> bytes:
    key = tree(context.encode(), 0, IV, CONTEXT, ROOT)
    return struct.pack("<8I", *tree(data, 0, key, MATERIAL, ROOT))


# Ed25519 (RFC 8032), strict: canonical S, and no key or R of small order.
P, L = 2**255 - 19, 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, -1, P) % P
Point = tuple[int, int, int, int]


def add(p: Point, q: Point) -> Point:
    (x1, y1, z1, t1), (x2, y2, z2, t2) = p, q
    a, b = (y1 - x1) * (y2 - x2), (y1 + x1) * (y2 + x2)
    c, d = 2 * t1 * t2 * D, 2 * z1 * z2
    e, f, g, h = b - a, d - c, d + c, b + a
    return e * f % P, g * h % P, f * g % P, e * h % P


def times(n: int, p: Point) -> Point:
    q = (0, 1, 1, 0)
    while n:
        q, p, n = add(q, p) if n & 1 else q, add(p, p), n >> 1
    return q


def decode(raw: bytes) -> Point | None:
    y, sign = int.from_bytes(raw, "little") % 2**255, raw[31] >> 7
    square = (y * y - 1) * pow(D * y * y + 1, -1, P) % P
    x = pow(square, (P + 3) // 8, P)
    if (x * x - square) % P:
        x = x * pow(2, (P - 1) // 4, P) % P
    if (x * x - square) % P:
        return None
    x = P - x if x & 1 != sign else x
    return x, y, 1, x * y % P


def is_same(p: Point, q: Point) -> bool:
    return (p[0] * q[2] - q[0] * p[2]) % P == 0 and (p[1] * q[2] - q[1] * p[2]) % P == 0


BASE = cast(Point, decode((4 * pow(5, -1, P) % P).to_bytes(32, "little")))


def verifies(key: bytes, message: bytes, signature: bytes) -> bool:
    r, s = signature[:32], int.from_bytes(signature[32:], "little")
    points = [p for p in (decode(key), decode(r)) if p is not None]
    if s >= L or len(points) < 2 or any(is_same(times(8, p), (0, 1, 1, 0)) for p in points):
        return False
    k = int.from_bytes(sha512(r + key + message).digest(), "little") % L
    return is_same(times(s, BASE), add(points[1], times(k, points[0])))


def encode(p: Point) -> bytes:
    x, y = (c * pow(p[2], -1, P) % P for c in p[:2])
    return (y | (x & 1) << 255).to_bytes(32, "little")


def expand(seed: bytes) -> tuple[int, bytes]:
    digest = sha512(seed).digest()
    return int.from_bytes(digest[:32], "little") & 2**254 - 8 | 2**254, digest[32:]


def public_key(seed: bytes) -> bytes:
    return encode(times(expand(seed)[0], BASE))


def sign(seed: bytes, message: bytes) -> bytes:
    secret, prefix = expand(seed)
    r = int.from_bytes(sha512(prefix + message).digest(), "little") % L
    point = encode(times(r, BASE))
    k = int.from_bytes(sha512(point + public_key(seed) + message).digest(), "little") % L
    return point + ((r + k * secret) % L).to_bytes(32, "little")
