// The frames of a broker, as docs/reference/wire.md has them.

import { Block } from "./block.js";
import { NONCE_LENGTH } from "./client-frame.js";
import { FrameReader, MalformedFrameError } from "./frame-reader.js";
import { type EndReason, endOf, type GapReason, gapOf, type RefusalReason, refusalOf } from "./reasons.js";

/** Whether a message goes to all subscribers of its topic, or to one of them. */
export type Routing = "fanout" | "queue";

export interface Welcome {
  readonly kind: "welcome";
  readonly nonce: Uint8Array;
  readonly maxFrame: number;
  readonly publishWindow: number;
  readonly idleMs: number;
  readonly broker: { readonly node: Uint8Array; readonly signature: Uint8Array } | undefined;
}

export interface Deliver {
  readonly kind: "deliver";
  readonly topic: string;
  readonly first: number;
  readonly redelivered: number;
  readonly block: Block;
  /** Only a single message has these. The topic for replies may be empty. */
  readonly replyTo?: string;
  readonly headers?: Uint8Array;
}

/** A frame of a topic for a subscription to a pattern or of a group. */
export interface Matched {
  readonly kind: "matched";
  readonly subscription: string;
  readonly frame: Deliver | GapFrame;
  /** The bytes of that frame. Those of a Deliver count for the window. */
  readonly length: number;
}

export interface Receipt {
  readonly kind: "receipt";
  readonly receipt: number;
  readonly first: number;
  readonly count: number;
  readonly subscribers: number;
}

export interface Refused {
  readonly kind: "refused";
  readonly reason: RefusalReason;
  readonly topic: string;
  readonly receipt: number | undefined;
  readonly messages: number;
  readonly text: string;
}

export interface GapFrame {
  readonly kind: "gap";
  readonly topic: string;
  readonly from: number;
  readonly to: number;
  readonly reason: GapReason;
}

export interface Subscribed {
  readonly kind: "subscribed";
  readonly topic: string;
  readonly routing: Routing;
  readonly epoch: bigint;
  readonly next: number;
  readonly maxMessage: number;
}

export interface Ended {
  readonly kind: "ended";
  readonly topic: string;
  readonly reason: EndReason;
}

export interface Credit {
  readonly kind: "credit";
  readonly topic: string;
  readonly through: number;
}

export interface Pong {
  readonly kind: "pong";
  readonly token: number;
}

/** The broker has no message in flight to a consumer of a queue, and waits for its Pull. */
export interface PullStart {
  readonly kind: "pull-start";
  readonly topic: string;
  readonly holdMs: number;
}

export type BrokerFrame =
  Welcome | Deliver | Receipt | Refused | GapFrame | Subscribed | Ended | Credit | Pong | Matched | PullStart;

/** Decodes a frame. Messages are views of its bytes. Throws a {@link MalformedFrameError}. */
export function decode(bytes: Uint8Array): BrokerFrame {
  const reader = new FrameReader(bytes);
  const read = reader.known("the kind of a frame", (kind) => READERS[kind - 0x81]);
  const frame = read(reader);
  reader.end();
  return frame;
}

// In the order of their kinds, from 0x81.
const READERS: readonly ((reader: FrameReader) => BrokerFrame)[] = [
  readWelcome,
  readDeliver,
  (reader) => ({
    kind: "receipt",
    receipt: reader.u64("a receipt"),
    first: reader.u64("a sequence number"),
    count: reader.u32(),
    subscribers: reader.u32(),
  }),
  readRefused,
  readGap,
  (reader) => ({
    kind: "subscribed",
    routing: reader.known("the routing", (code) => (["fanout", "queue"] as const)[code]),
    topic: reader.name(),
    epoch: reader.bigU64(),
    next: reader.u64("a sequence number"),
    maxMessage: reader.u32(),
  }),
  (reader) => ({
    kind: "ended",
    topic: reader.name(),
    reason: reader.known("the reason of an end", endOf),
  }),
  (reader) => ({ kind: "credit", topic: reader.name(), through: reader.u64("a credit") }),
  (reader) => ({ kind: "pong", token: reader.u64("the token of a Pong") }),
  readMatched,
  (reader) => ({ kind: "pull-start", topic: reader.name(), holdMs: reader.u32() }),
];

function readWelcome(reader: FrameReader): Welcome {
  const hasBroker = reader.flag("the flag of a Welcome");
  return {
    kind: "welcome",
    nonce: reader.bytes(NONCE_LENGTH),
    maxFrame: reader.u32(),
    publishWindow: reader.u32(),
    idleMs: reader.u32(),
    broker: hasBroker ? { node: reader.bytes(32), signature: reader.bytes(64) } : undefined,
  };
}

function readDeliver(reader: FrameReader): Deliver {
  const redelivered = reader.u8();
  const [topic = "", replyTo] = reader.name().split(" ");
  const first = reader.u64("a sequence number");
  const block = new Block(reader.bytes(reader.left));
  if (!Number.isSafeInteger(first + block.count)) {
    throw new MalformedFrameError(`a sequence number is ${first}`);
  }
  if (replyTo === undefined) {
    return { kind: "deliver", topic, first, redelivered, block };
  }
  const headers = block.take();
  if (!headers || block.count !== 1) {
    throw new MalformedFrameError("a message with headers is not alone in its block");
  }
  return { kind: "deliver", topic, first, redelivered, block, replyTo, headers };
}

function readGap(reader: FrameReader): GapFrame {
  return {
    kind: "gap",
    topic: reader.name(),
    from: reader.u64("the start of a gap"),
    to: reader.u64("the end of a gap"),
    reason: reader.known("the reason of a gap", gapOf),
  };
}

function readMatched(reader: FrameReader): Matched {
  const subscription = reader.name();
  const length = reader.left;
  const read = reader.known("the kind of a frame in a Matched", (kind) =>
    [readDeliver, readGap].find((inner) => inner === READERS[kind - 0x81]),
  );
  return { kind: "matched", subscription, frame: read(reader), length };
}

function readRefused(reader: FrameReader): Refused {
  const reason = reader.known("the reason of a refusal", refusalOf);
  const topic = reader.name();
  const hasReceipt = reader.flag("the flag of a Refused");
  const receipt = reader.u64("a receipt");
  const messages = reader.u32();
  const text = reader.text();
  return { kind: "refused", reason, topic, receipt: hasReceipt ? receipt : undefined, messages, text };
}
