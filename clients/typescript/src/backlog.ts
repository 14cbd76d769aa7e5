// What waits for a consumer, in few large buffers: an object for each message would take many times the bytes that
// the window allows.

import type { Gap } from "./events.js";
import type { Routing } from "./wire/broker-frame.js";
import { GAP_REASONS } from "./wire/reasons.js";

/** A message with what its ack needs. */
export interface Waiting {
  readonly seq: number;
  readonly redelivered: number;
  readonly routing: Routing;
  /** The number of the conn that it came over. Acks are only valid there. */
  readonly conn: number;
  /** The topic, and after a space the topic for replies if there is one. */
  readonly names: string;
  readonly headers: Uint8Array;
  readonly data: Uint8Array<ArrayBuffer>;
  /** What it takes of the window, in bytes. */
  readonly cost: number;
}

/** The next item for a consumer. */
export type Item =
  | { readonly message: Waiting; readonly gap?: never }
  | { readonly gap: Gap; readonly topic: string; readonly message?: never };

/** An item as a chunk has it. */
interface Entry {
  readonly kind: number;
  /** How often a message was redelivered, or the reason of a gap. */
  readonly detail: number;
  /** The numbers of a message and its conn, or from where to where a gap goes. */
  readonly first: number;
  readonly second: number;
  readonly cost: number;
  /** Empty if they are those of the entry before. */
  readonly names: Uint8Array;
  readonly headers: Uint8Array;
  readonly data: Uint8Array;
}

/** Messages and gaps in the order in which they came. */
export class Backlog {
  #chunks: Chunk[] = [];
  #bytes = 0;
  #gaps = 0;
  #writtenNames = "";
  #readNames = "";

  /** The bytes of the messages, as the window counts them. */
  get bytes(): number {
    return this.#bytes;
  }

  get gaps(): number {
    return this.#gaps;
  }

  push(message: Omit<Waiting, "data"> & { readonly data: Uint8Array }): void {
    const { seq, conn, redelivered, routing, headers, data, cost } = message;
    const [kind, names] = [ROUTINGS.indexOf(routing), this.#encodeNames(message.names)];
    this.#write({ kind, detail: redelivered, first: seq, second: conn, cost, names, headers, data });
    this.#bytes += cost;
  }

  pushGap({ from, to, reason }: Gap, topic: string): void {
    const [detail, names] = [GAP_REASONS.indexOf(reason), this.#encodeNames(topic)];
    this.#write({ kind: GAP, detail, first: from, second: to, cost: 0, names, headers: NOTHING, data: NOTHING });
    this.#gaps += 1;
  }

  shift(): Item | undefined {
    const chunk = this.#chunks[0];
    const entry = chunk?.read();
    const item = entry && this.#itemOf(entry);
    if (chunk?.isRead && !(this.#chunks.length === 1 && chunk.reuse())) {
      this.#chunks.shift();
    }
    return item;
  }

  clear(): void {
    this.#chunks = [];
    this.#bytes = 0;
    this.#gaps = 0;
    this.#writtenNames = "";
  }

  #itemOf({ kind, detail, first, second, cost, names, headers, data }: Entry & Pick<Waiting, "data">): Item {
    if (names.length !== 0) {
      this.#readNames = DECODER.decode(names);
    }
    const routing = ROUTINGS[kind];
    if (routing === undefined) {
      this.#gaps -= 1;
      return { gap: { from: first, to: second, reason: GAP_REASONS[detail] ?? "dropped" }, topic: this.#readNames };
    }
    this.#bytes -= cost;
    const [seq, conn, redelivered] = [first, second, detail];
    return { message: { seq, conn, redelivered, routing, names: this.#readNames, headers, data, cost } };
  }

  #encodeNames(names: string): Uint8Array {
    const isSame = names === this.#writtenNames;
    this.#writtenNames = names;
    return isSame ? NOTHING : ENCODER.encode(names);
  }

  #write(entry: Entry): void {
    this.#chunk(entry.names.length + entry.headers.length + entry.data.length).write(entry);
  }

  /** Returns a chunk with room for an item with so much data. */
  #chunk(length: number): Chunk {
    const last = this.#chunks.at(-1);
    if (last?.hasRoom(HEAD_LENGTH + length)) {
      return last;
    }
    if (last?.isRead) {
      this.#chunks.pop();
    }
    const chunk = new Chunk(Math.max(HEAD_LENGTH + length, CHUNK_LENGTH));
    this.#chunks.push(chunk);
    return chunk;
  }
}

/** Entries one after the other. Each has a head with its numbers and lengths, and then its names, headers and data. */
class Chunk {
  readonly #bytes: Uint8Array<ArrayBuffer>;
  readonly #view: DataView;
  #written = 0;
  #read = 0;

  constructor(capacity: number) {
    this.#bytes = new Uint8Array(capacity);
    this.#view = new DataView(this.#bytes.buffer);
  }

  get isRead(): boolean {
    return this.#read === this.#written;
  }

  hasRoom(length: number): boolean {
    return this.#written + length <= this.#bytes.length;
  }

  /** Empties the chunk. Returns false if it is too large to be kept. */
  reuse(): boolean {
    this.#read = 0;
    this.#written = 0;
    return this.#bytes.length <= CHUNK_LENGTH;
  }

  write({ kind, detail, first, second, cost, names, headers, data }: Entry): void {
    const at = this.#written;
    this.#view.setUint8(at, kind);
    this.#view.setUint8(at + 1, detail);
    this.#view.setFloat64(at + 2, first);
    this.#view.setFloat64(at + 10, second);
    this.#view.setUint32(at + 18, cost);
    this.#view.setUint8(at + 22, names.length);
    this.#view.setUint32(at + 23, headers.length);
    this.#view.setUint32(at + 27, data.length);
    this.#written += HEAD_LENGTH;
    for (const part of [names, headers, data]) {
      this.#bytes.set(part, this.#written);
      this.#written += part.length;
    }
  }

  read(): (Entry & Pick<Waiting, "data">) | undefined {
    if (this.isRead) {
      return undefined;
    }
    const [at, view] = [this.#read, this.#view];
    this.#read += HEAD_LENGTH;
    const copyIfAny = (length: number) => (length === 0 ? NOTHING : this.#copy(length));
    return {
      kind: view.getUint8(at),
      detail: view.getUint8(at + 1),
      first: view.getFloat64(at + 2),
      second: view.getFloat64(at + 10),
      cost: view.getUint32(at + 18),
      names: copyIfAny(view.getUint8(at + 22)),
      headers: copyIfAny(view.getUint32(at + 23)),
      data: this.#copy(view.getUint32(at + 27)),
    };
  }

  #copy(length: number): Uint8Array<ArrayBuffer> {
    this.#read += length;
    return this.#bytes.slice(this.#read - length, this.#read);
  }
}

const HEAD_LENGTH = 31;
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
const CHUNK_LENGTH = 16 << 10;
/** No bytes. */
export const NOTHING = new Uint8Array(0);
const ROUTINGS: readonly Routing[] = ["fanout", "queue"];
/** The kind of a gap. Those of messages are indexes of `ROUTINGS`. */
const GAP = ROUTINGS.length;
