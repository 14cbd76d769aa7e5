"""X25519, ChaCha20-Poly1305 and AES-128-GCM in plain Python, for the scripts beside it."""

from primitives import P


# X25519 (RFC 7748).
def x25519(scalar: bytes, point: bytes) -> bytes:
    k = int.from_bytes(scalar, "little") & 2**254 - 8 | 2**254
    u = int.from_bytes(point, "little") % 2**255
    a, b, c, d = 1, 0, u, 1
    for bit in reversed(range(255)):
        swap = k >> bit & 1
        if swap:
            a, b, c, d = c, d, a, b
        e, f, g, h = (a + b) ** 2, (a - b) ** 2, (c - d) * (a + b), (c + d) * (a - b)
        a, b, c, d = e * f % P, (e - f) * (e + 121665 * (e - f)) % P, (g + h) ** 2 % P, u * (g - h) ** 2 % P
        if swap:
            a, b, c, d = c, d, a, b
    return (a * pow(b, P - 2, P) % P).to_bytes(32, "little")


BASE_POINT = (9).to_bytes(32, "little")
ALICE, BOB = (
    bytes.fromhex("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a"),
    bytes.fromhex("de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f"),
)
assert x25519(ALICE, BOB).hex() == "4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742"


def pad(data: bytes) -> bytes:
    return data + bytes(-len(data) % 16)


def xor(text: bytes, stream: bytes) -> bytes:
    return bytes(i ^ j for i, j in zip(text, stream, strict=False))


# ChaCha20-Poly1305 (RFC 8439).
def chacha20_block(key: bytes, counter: int, nonce: bytes) -> bytes:
    words = b"expand 32-byte k" + key + counter.to_bytes(4, "little") + nonce
    start = [int.from_bytes(words[i : i + 4], "little") for i in range(0, 64, 4)]
    x = start[:]
    for _ in range(10):
        for a, b, c, d in [(i, i + 4, i + 8, i + 12) for i in range(4)] + [
            (i, (i + 1) % 4 + 4, (i + 2) % 4 + 8, (i + 3) % 4 + 12) for i in range(4)
        ]:
            for to, by, of, bits in ((a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)):
                x[to] = (x[to] + x[by]) % 2**32
                x[of] ^= x[to]
                x[of] = (x[of] << bits | x[of] >> 32 - bits) % 2**32
    return b"".join(((i + j) % 2**32).to_bytes(4, "little") for i, j in zip(x, start, strict=True))


def chacha20(key: bytes, nonce: bytes, text: bytes) -> bytes:
    return xor(text, b"".join(chacha20_block(key, i + 1, nonce) for i in range(len(text) // 64 + 1)))


def poly1305(key: bytes, nonce: bytes, head: bytes, text: bytes) -> bytes:
    once = chacha20_block(key, 0, nonce)
    r = int.from_bytes(once[:16], "little") & 0x0FFFFFFC0FFFFFFC0FFFFFFC0FFFFFFF
    message = pad(head) + pad(text) + len(head).to_bytes(8, "little") + len(text).to_bytes(8, "little")
    tag = 0
    for i in range(0, len(message), 16):
        tag = (tag + int.from_bytes(message[i : i + 16] + b"\1", "little")) * r % (2**130 - 5)
    return ((tag + int.from_bytes(once[16:32], "little")) % 2**128).to_bytes(16, "little")


# AES-128 (FIPS 197) in GCM (NIST SP 800-38D).
def double(a: int) -> int:
    return a << 1 ^ (0x11B if a & 0x80 else 0)


def s_box() -> list[int]:
    box, p, q = [0x63] * 256, 1, 1
    for _ in range(255):
        # Each p times its q is 1: one is multiplied by 3, the other one divided by it.
        p ^= double(p)
        for bits in (1, 2, 4):
            q ^= q << bits & 0xFF
        q ^= 0x09 if q & 0x80 else 0
        for bits in range(5):
            box[p] ^= (q << bits | q >> 8 - bits) & 0xFF
    return box


S_BOX = s_box()


def round_keys(key: bytes) -> list[bytes]:
    words, constant = [key[i : i + 4] for i in range(0, 16, 4)], 1
    while len(words) < 44:
        last = words[-1]
        if len(words) % 4 == 0:
            last = bytes(S_BOX[i] for i in last[1:] + last[:1])
            last, constant = bytes([last[0] ^ constant]) + last[1:], double(constant)
        words.append(xor(words[-4], last))
    return [b"".join(words[i : i + 4]) for i in range(0, 44, 4)]


def aes_block(keys: list[bytes], block: bytes) -> bytes:
    state = xor(block, keys[0])
    for key in keys[1:]:
        state = bytes(S_BOX[state[(i + i % 4 * 4) % 16]] for i in range(16))
        if key is not keys[-1]:
            columns = [state[i : i + 4] for i in range(0, 16, 4)]
            turned = [(c[i], c[(i + 1) % 4], c[(i + 2) % 4], c[(i + 3) % 4]) for c in columns for i in range(4)]
            state = bytes(double(a) ^ double(b) ^ b ^ c ^ d for a, b, c, d in turned)
        state = xor(state, key)
    return state


def aes_gcm(key: bytes, nonce: bytes, text: bytes) -> bytes:
    keys = round_keys(key)
    return xor(text, b"".join(aes_block(keys, nonce + (i + 2).to_bytes(4, "big")) for i in range(len(text) // 16 + 1)))


def ghash(key: bytes, nonce: bytes, head: bytes, text: bytes) -> bytes:
    keys = round_keys(key)
    factor = int.from_bytes(aes_block(keys, bytes(16)), "big")
    message = pad(head) + pad(text) + (8 * len(head)).to_bytes(8, "big") + (8 * len(text)).to_bytes(8, "big")
    tag = 0
    for i in range(0, len(message), 16):
        tag, left, product = tag ^ int.from_bytes(message[i : i + 16], "big"), factor, 0
        for bit in reversed(range(128)):
            product ^= left if tag >> bit & 1 else 0
            left = left >> 1 ^ (0xE1 << 120 if left & 1 else 0)
        tag = product
    return xor(tag.to_bytes(16, "big"), aes_block(keys, nonce + b"\0\0\0\1"))
