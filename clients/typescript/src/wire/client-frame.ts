// The frames of a client, as docs/reference/wire.md has them.

import { FrameWriter, nameCapacity } from "./frame-writer.js";

/** The bytes of a nonce. */
export const NONCE_LENGTH = 32;
/** A Publish has at most so many bytes more than its topic and its block. */
export const PUBLISH_HEADER_LENGTH = 11;
/** Each message of a block has so many bytes more than its payload. */
export const LENGTH_PREFIX = 4;
/** A Settle has at most so many runs. */
export const MAX_RUNS = 4096;

/** Consecutive sequence numbers: the first one, and how many. */
export type Run = readonly [first: number, count: number];

/** What a consumer of a queue does, how many messages its program has taken, and how many may be sent in all. */
export interface Pull {
  readonly state: (typeof PULL_STATES)[number];
  readonly taken: number;
  readonly limit: number;
}

/** Where a subscription goes on after a reconnect. */
export interface Resume {
  readonly epoch: bigint;
  readonly after: bigint | number;
}

/** Where a new subscription begins: with the last message, with a number, or so many milliseconds `ago`. */
export type Start = "last" | number | { readonly ago: number };

/** Returns a start in the place of an earlier subscription. Throws a `RangeError`. */
export function resumeAt(start: Start): Resume {
  if (start === "last") {
    return { epoch: 0n, after: 2n ** 64n - 1n };
  }
  const number = typeof start === "object" ? start.ago : start;
  if (!Number.isSafeInteger(number) || number < 0) {
    throw new RangeError('start is "last", the number of a message, or { ago } with whole milliseconds');
  }
  return { epoch: 0n, after: typeof start === "object" ? 2n ** 63n + BigInt(number) : Math.max(number - 1, 0) };
}

/** Makes a random nonce ask for headers in all subscriptions. */
export function withHeaders<T extends Uint8Array>(nonce: T): T {
  nonce.set(FEATURES);
  return nonce;
}

/** Makes a random nonce ask for headers, and that queues send only the messages that are pulled. */
export function withPulls<T extends Uint8Array>(nonce: T): T {
  withHeaders(nonce)[FEATURES.length - 1] = HEADERS_AND_PULLS;
  return nonce;
}

export function hello(nonce: Uint8Array, node: Uint8Array | undefined): Uint8Array<ArrayBuffer> {
  const frame = new FrameWriter(70)
    .u8(0x01)
    .bytes(MAGIC)
    .u8(node ? 1 : 0)
    .bytes(nonce);
  return (node ? frame.bytes(node) : frame).finish();
}

export function prove(signature: Uint8Array): Uint8Array<ArrayBuffer> {
  return new FrameWriter(65).u8(0x02).bytes(signature).finish();
}

/** Encodes messages as one block. */
export function publish(
  topic: string,
  receipt: number | undefined,
  messages: readonly Uint8Array[],
): Uint8Array<ArrayBuffer> {
  const block = messages.reduce((length, message) => length + LENGTH_PREFIX + message.length, 0);
  const frame = new FrameWriter(PUBLISH_HEADER_LENGTH + nameCapacity(topic) + block);
  frame
    .u8(0x03)
    .u8(receipt === undefined ? 0 : 1)
    .name(topic);
  if (receipt !== undefined) {
    frame.u64(receipt);
  }
  for (const message of messages) {
    frame.u32(message.length).bytes(message);
  }
  return frame.finish();
}

export function subscribe(topic: string, window: number, resume: Resume | undefined): Uint8Array<ArrayBuffer> {
  const frame = named(0x04, topic, 21, (head) => head.u8(resume ? 1 : 0)).u32(window);
  return (resume ? frame.u64(resume.epoch).u64(resume.after) : frame).finish();
}

export function unsubscribe(topic: string): Uint8Array<ArrayBuffer> {
  return named(0x05, topic, 0).finish();
}

export function seen(topic: string, through: number): Uint8Array<ArrayBuffer> {
  return named(0x06, topic, 8).u64(through).finish();
}

/** Encodes 1 to {@link MAX_RUNS} runs. */
export function settle(topic: string, verdict: "ack" | "nack", runs: readonly Run[]): Uint8Array<ArrayBuffer> {
  return withRuns(named(0x07, topic, 1 + runs.length * 12).u8(verdict === "ack" ? 0 : 1), runs);
}

/** Encodes 1 to {@link MAX_RUNS} runs. */
export function inProgress(topic: string, runs: readonly Run[]): Uint8Array<ArrayBuffer> {
  return withRuns(named(0x0a, topic, runs.length * 12), runs);
}

export function pull(topic: string, { state, taken, limit }: Pull): Uint8Array<ArrayBuffer> {
  return named(0x09, topic, 17).u8(PULL_STATES.indexOf(state)).u64(taken).u64(limit).finish();
}

export function ping(token: number): Uint8Array<ArrayBuffer> {
  return new FrameWriter(9).u8(0x08).u64(token).finish();
}

const MAGIC = new TextEncoder().encode("rmb1");
const FEATURES = new TextEncoder().encode("rmbfeat\x01");
const HEADERS_AND_PULLS = 0b11;
const PULL_STATES = ["working", "waiting", "returning"] as const;

/** Begins a frame: its kind, what `before` adds, and its topic. */
function named(
  kind: number,
  topic: string,
  rest: number,
  before: (head: FrameWriter) => FrameWriter = (head) => head,
): FrameWriter {
  return before(new FrameWriter(3 + nameCapacity(topic) + rest).u8(kind)).name(topic);
}

function withRuns(frame: FrameWriter, runs: readonly Run[]): Uint8Array<ArrayBuffer> {
  for (const [first, count] of runs) {
    frame.u64(first).u32(count);
  }
  return frame.finish();
}
