// BLAKE3's key derivation for short inputs. WebCrypto has no BLAKE3, and the proofs of docs/reference/wire.md need it.

const CHUNK_START = 1;
const CHUNK_END = 2;
const ROOT = 8;
const DERIVE_KEY_CONTEXT = 32;
const DERIVE_KEY_MATERIAL = 64;

const BLOCK_LENGTH = 64;
const MAX_LENGTH = 1024;
const ROUNDS = 7;

// biome-ignore format: the words of the initial state, as in the specification
const IV = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
// Columns, then diagonals.
// biome-ignore format: one row for each quarter round
const QUARTERS = [
  [0, 4, 8, 12], [1, 5, 9, 13], [2, 6, 10, 14], [3, 7, 11, 15],
  [0, 5, 10, 15], [1, 6, 11, 12], [2, 7, 8, 13], [3, 4, 9, 14],
] as const;

/** Returns `derive(context, material)` of docs/reference/wire.md. Both have at most 1,024 bytes. */
export function deriveKey(context: string, material: Uint8Array): Uint8Array<ArrayBuffer> {
  const key = hashChunk(IV, new TextEncoder().encode(context), DERIVE_KEY_CONTEXT);
  const words = hashChunk(key, material, DERIVE_KEY_MATERIAL);
  const digest = new DataView(new ArrayBuffer(32));
  words.forEach((word, index) => {
    digest.setUint32(4 * index, word, true);
  });
  return new Uint8Array(digest.buffer);
}

/** Hashes an input that fits into one chunk. Returns the first 8 words of the output. */
function hashChunk(key: readonly number[], input: Uint8Array, mode: number): number[] {
  if (input.length > MAX_LENGTH) {
    throw new RangeError(`an input of ${input.length} bytes is longer than a chunk`);
  }
  const blocks = Math.max(1, Math.ceil(input.length / BLOCK_LENGTH));
  let chaining: readonly number[] = key;
  for (let index = 0; index < blocks; index += 1) {
    const block = input.subarray(index * BLOCK_LENGTH, (index + 1) * BLOCK_LENGTH);
    const start = index === 0 ? CHUNK_START : 0;
    const end = index === blocks - 1 ? CHUNK_END | ROOT : 0;
    chaining = compress(chaining, block, mode | start | end);
  }
  return [...chaining];
}

function compress(chaining: readonly number[], block: Uint8Array, flags: number): number[] {
  const padded = new DataView(new ArrayBuffer(BLOCK_LENGTH));
  new Uint8Array(padded.buffer).set(block);
  let message = Array.from({ length: 16 }, (_, index) => padded.getUint32(4 * index, true));
  const state = Uint32Array.from([...chaining, ...IV.slice(0, 4), 0, 0, block.length, flags]);
  for (let round = 0; round < ROUNDS; round += 1) {
    QUARTERS.forEach((quarter, index) => {
      mix(state, quarter, at(message, 2 * index), at(message, 2 * index + 1));
    });
    message = PERMUTATION.map((from) => at(message, from));
  }
  return Array.from({ length: 8 }, (_, index) => (at(state, index) ^ at(state, index + 8)) >>> 0);
}

function mix(state: Uint32Array, [a, b, c, d]: readonly [number, number, number, number], x: number, y: number): void {
  state[a] = at(state, a) + at(state, b) + x;
  state[d] = rotateRight(at(state, d) ^ at(state, a), 16);
  state[c] = at(state, c) + at(state, d);
  state[b] = rotateRight(at(state, b) ^ at(state, c), 12);
  state[a] = at(state, a) + at(state, b) + y;
  state[d] = rotateRight(at(state, d) ^ at(state, a), 8);
  state[c] = at(state, c) + at(state, d);
  state[b] = rotateRight(at(state, b) ^ at(state, c), 7);
}

const rotateRight = (word: number, bits: number): number => (word >>> bits) | (word << (32 - bits));

/** Indexes stay within 16 words, which the type system cannot see. */
const at = (words: ArrayLike<number>, index: number): number => words[index] ?? 0;
