// The messages that are published to one topic.

import { PublishError } from "./errors.js";
import type { PublishReceipt } from "./events.js";
import { Fifo } from "./fifo.js";
import { MAX_TOPIC_LENGTH } from "./topic-name.js";
import type { Receipt, Refused } from "./wire/broker-frame.js";
import { LENGTH_PREFIX, PUBLISH_HEADER_LENGTH, publish } from "./wire/client-frame.js";

/** What is told to the publisher who waits for a receipt. */
export type Report = (outcome: PublishReceipt | PublishError) => void;

/** A message that waits to be sent. */
export interface Outgoing {
  readonly data: Uint8Array;
  readonly report: Report | undefined;
  /** With headers or a topic for replies, a message has a frame of its own, with this name. */
  readonly envelope: { readonly name: string; readonly headers: Uint8Array } | undefined;
}

/** Returns the bytes of a message, with its headers. */
export const lengthOf = ({ data, envelope }: Outgoing): number =>
  data.length + (envelope ? LENGTH_PREFIX + envelope.headers.length : 0);

/** The limits for publishing over a conn. */
export interface PublishLimits {
  readonly maxFrame: number;
  /** Bytes of blocks that may be sent to each topic before the first Credit. */
  readonly publishWindow: number;
}

/** A block that was sent, and of which more may be reported. */
interface SentBlock {
  /** The value of `sentBytes` after this block. */
  readonly end: number;
  readonly reports: readonly (Report | undefined)[];
  readonly longest: number;
  /** When it was sent, or last known to wait at the broker. */
  at: number;
}

/** Sends messages in their order, as blocks, as far as the broker grants credit. */
export class TopicQueue {
  readonly #topic: string;
  readonly #waiting = new Fifo<Outgoing>();
  /** Blocks without a receipt, of which the broker has not shown yet that it has accepted them. */
  readonly #unread = new Fifo<SentBlock>();
  /** Blocks that wait for their receipt. */
  readonly #unconfirmed = new Map<number, SentBlock>();
  #sentBytes = 0;
  #credit = 0;
  /** What the last Credit has said. */
  #lastCredit: number | undefined;
  /** Whether the broker has said since its last Pong that messages wait for room in the topic. */
  #isFull = false;
  #limits: PublishLimits = { maxFrame: 0, publishWindow: 0 };
  /**
   * The length of the longest message that the topic is known to accept. Longer ones are sent in blocks of their own,
   * since a broker refuses blocks as a whole.
   */
  #longestAccepted = 0;
  #refusal: { readonly error: PublishError; readonly until: number } | undefined;
  #waitsForCredit = false;
  /** Messages that were sent and may be lost. */
  uncertain = 0;
  /** What its messages take of the client's buffer. The outbox counts them. */
  bufferedBytes = 0;

  constructor(topic: string, limits: PublishLimits | undefined) {
    this.#topic = topic;
    if (limits) {
      this.onOpened(limits);
    }
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  /** Whether the next block waits for a Credit, however many messages come. */
  get waitsForCredit(): boolean {
    return this.#waitsForCredit;
  }

  /** Whether it has more than the broker accepts for now. Before its first conn, that is not known. */
  get isBlocked(): boolean {
    return this.#credit > 0 && this.bufferedBytes > Math.max(0, this.#credit - this.#sentBytes);
  }

  /** Whether no message waits, and no receipt is missing. */
  get isSettled(): boolean {
    return this.waiting === 0 && this.#unconfirmed.size === 0;
  }

  /** Whether nothing more will be reported of any message. */
  get isIdle(): boolean {
    return this.isSettled && this.#unread.length === 0;
  }

  /** Returns why the topic accepts no messages, if the broker has said so recently. */
  refusal(now: number): PublishError | undefined {
    return this.#refusal && now < this.#refusal.until ? this.#refusal.error : undefined;
  }

  push(message: Outgoing): void {
    this.#waiting.push(message);
  }

  /** Returns the first message if it is too long for this conn, and takes it out. */
  takeTooLong(): Outgoing | undefined {
    const first = this.#waiting.at(0);
    const isTooLong = first && lengthOf(first) > maxMessage(this.#limits);
    return isTooLong ? this.#waiting.shift() : undefined;
  }

  /** Takes out the messages of the next block, if there is credit for it. */
  takeBlock(): readonly Outgoing[] {
    const { count, length } = this.#nextBlock();
    const left = this.#credit - this.#sentBytes;
    // The broker grants more when half of the window is used. So a block that is longer than half the window could wait
    // for ever behind a short one, unless it may exceed the credit while more than half the window is left.
    this.#waitsForCredit = length > left && left * 2 <= this.#limits.publishWindow;
    if (this.#waitsForCredit) {
      return [];
    }
    this.#sentBytes += length;
    const block = [];
    for (let index = 0; index < count; index += 1) {
      const message = this.#waiting.shift();
      if (message) {
        block.push(message);
      }
    }
    return block;
  }

  /** Returns whether the broker has to confirm a block, so that the client learns what the topic accepts. */
  wantsReceipt(block: readonly Outgoing[]): boolean {
    return block.some(({ data, report }) => report || data.length > this.#longestAccepted);
  }

  /** Encodes a block, and remembers it. */
  send(block: readonly Outgoing[], receipt: number | undefined, at: number): Uint8Array<ArrayBuffer> {
    const reports = block.map(({ report }) => report);
    const longest = block.reduce((length, { data }) => Math.max(length, data.length), 0);
    const sent = { end: this.#sentBytes, reports, longest, at };
    if (receipt === undefined) {
      this.#unread.push(sent);
    } else {
      this.#unconfirmed.set(receipt, sent);
    }
    const [envelope, messages] = [block[0]?.envelope, block.map(({ data }) => data)];
    return envelope
      ? publish(envelope.name, receipt, [envelope.headers, ...messages])
      : publish(this.#topic, receipt, messages);
  }

  /** Handles a Credit. The broker has accepted all but one window of it. */
  onCredit(through: number): void {
    this.#credit = Math.max(this.#credit, through);
    this.#isFull ||= through === this.#lastCredit;
    this.#lastCredit = through;
    this.#onRead(({ end }) => end <= through - this.#limits.publishWindow);
  }

  /**
   * Handles a Pong: the broker has read everything that was sent before its Ping. Returns whether some of that still
   * waits for room.
   */
  onPong(before: number): boolean {
    if (!this.#isFull) {
      this.#onRead(({ at }) => at < before);
      return false;
    }
    this.#isFull = false;
    for (let index = 0, sent = this.#unread.at(0); sent; index += 1, sent = this.#unread.at(index)) {
      // The broker still has the block, so it does not expire.
      sent.at = Math.max(sent.at, before);
    }
    return this.#unread.length !== 0;
  }

  onReceipt({ receipt, first, subscribers }: Receipt): void {
    const sent = this.#take(receipt);
    if (sent) {
      this.#onRead(({ end }) => end < sent.end);
      this.#longestAccepted = Math.max(this.#longestAccepted, sent.longest);
      sent.reports.forEach((report, index) => {
        report?.({ seq: first + index, subscribers });
      });
    }
  }

  /** Handles a refusal: of the last messages of the block with this receipt, or of some without a receipt. */
  onRefused({ reason, text, receipt, messages }: Refused, now: number): void {
    const error = PublishError.refused(reason, text);
    const reports = (receipt !== undefined && this.#take(receipt)?.reports) || [];
    const accepted = Math.max(0, reports.length - messages);
    this.uncertain += accepted;
    reports.forEach((report, index) => {
      report?.(index < accepted ? new PublishError("uncertain") : error);
    });
    if (reason === "unknown-topic" || reason === "not-allowed") {
      this.#refusal = { error, until: now + REFUSAL_MS };
    } else if (reason === "too-large" && messages > 1) {
      this.#longestAccepted = 0;
    }
  }

  onOpened(limits: PublishLimits): void {
    this.#limits = limits;
    this.#credit = limits.publishWindow;
    this.#sentBytes = 0;
    this.#lastCredit = undefined;
    this.#isFull = false;
  }

  /** Handles the loss of the conn, or receipts that did not come: what was sent before a time is uncertain. */
  expire(before: number): void {
    for (const [receipt, sent] of this.#unconfirmed) {
      if (sent.at < before) {
        this.#unconfirmed.delete(receipt);
        this.#onUncertain(sent);
      }
    }
    for (let sent = this.#unread.at(0); sent && sent.at < before; sent = this.#unread.at(0)) {
      this.#unread.shift();
      this.#onUncertain(sent);
    }
  }

  /** Drops the messages that wait. Returns how many there were. */
  abandon(): number {
    const count = this.waiting;
    for (let message = this.#waiting.shift(); message; message = this.#waiting.shift()) {
      message.report?.(new PublishError("unsent"));
    }
    return count;
  }

  #take(receipt: number): SentBlock | undefined {
    const sent = this.#unconfirmed.get(receipt);
    this.#unconfirmed.delete(receipt);
    return sent;
  }

  #onRead(isRead: (sent: SentBlock) => boolean): void {
    for (let sent = this.#unread.at(0); sent && isRead(sent); sent = this.#unread.at(0)) {
      this.#unread.shift();
    }
  }

  #onUncertain({ reports }: SentBlock): void {
    this.uncertain += reports.length;
    for (const report of reports) {
      report?.(new PublishError("uncertain"));
    }
  }

  /** Returns how many messages the next block has, and its length. */
  #nextBlock(): { readonly count: number; readonly length: number } {
    const maxLength = Math.min(MAX_BLOCK_LENGTH, maxMessage(this.#limits) + LENGTH_PREFIX);
    let [count, length] = [0, 0];
    for (let next = this.#waiting.at(0); next; next = this.#waiting.at(count)) {
      const isAlone = next.envelope !== undefined || next.data.length > this.#longestAccepted;
      const longer = length + LENGTH_PREFIX + lengthOf(next);
      if (count > 0 && (isAlone || longer > maxLength)) {
        break;
      }
      [count, length] = [count + 1, longer];
      if (isAlone) {
        break;
      }
    }
    return { count, length };
  }
}

/** Returns the length of the longest message that may be published over a conn. */
export function maxMessage({ maxFrame, publishWindow }: PublishLimits): number {
  const maxBlock = Math.min(maxFrame - PUBLISH_HEADER_LENGTH - MAX_TOPIC_LENGTH, publishWindow);
  return Math.max(0, maxBlock - LENGTH_PREFIX);
}

/** The maximum length of a block with more than one message. */
const MAX_BLOCK_LENGTH = 64 << 10;
/** How long messages are refused locally after the broker has refused the whole topic. */
const REFUSAL_MS = 1000;
