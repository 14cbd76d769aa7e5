// What is published: a bounded buffer, and what happens to each message.

import type { Conn } from "./conn.js";
import { PublishError } from "./errors.js";
import type { PublishReceipt } from "./events.js";
import { Fifo } from "./fifo.js";
import { lengthOf, maxMessage, type Outgoing, type PublishLimits, type Report, TopicQueue } from "./topic-queue.js";
import type { Credit, Receipt, Refused } from "./wire/broker-frame.js";

/** A publisher that waits for room. */
interface Publisher {
  readonly message: Outgoing;
  readonly accepted: () => void;
  readonly refused: (error: Error) => void;
}

/** The publishers that wait for one topic, and the bytes of their messages. */
interface Waiting {
  readonly publishers: Fifo<Publisher>;
  bytes: number;
}

/** The messages of all topics that wait to be sent, and that were sent. */
export class Outbox {
  readonly #maxBytes: number;
  readonly #onSent: () => void;
  readonly #queues = new Map<string, TopicQueue>();
  /** Queues with something to send, in turn. */
  readonly #ready = new Set<TopicQueue>();
  readonly #receipts = new Map<number, TopicQueue>();
  #lastReceipt = 0;
  /** The topics with publishers that wait for room, in turn. */
  readonly #waiting = new Map<TopicQueue, Waiting>();
  #publisherBytes = 0;
  #bytes = 0;
  #conn: Conn | undefined;
  #limits: PublishLimits | undefined;
  #isOpen = true;
  #isScheduled = false;
  /** With so many queues, the idle ones are forgotten. */
  #maxQueues = MIN_QUEUES;
  /** The uncertain messages of those. */
  #forgottenUncertain = 0;
  /** Messages that were never sent. */
  unsent = 0;
  /** Messages that the broker has refused. */
  refused = 0;

  /** `onSent` is called whenever the outbox has sent what it could. */
  constructor(maxBytes: number, onSent: () => void = () => {}) {
    this.#maxBytes = maxBytes;
    this.#onSent = onSent;
  }

  /** Messages that were sent and may be lost. */
  get uncertain(): number {
    return this.#forgottenUncertain + sum([...this.#queues.values()].map((queue) => queue.uncertain));
  }

  /** Whether no message waits. */
  get isEmpty(): boolean {
    return this.#bytes === 0 && this.#waiting.size === 0;
  }

  /** Whether no message waits, and no receipt is missing. */
  get isSettled(): boolean {
    return this.isEmpty && [...this.#queues.values()].every((queue) => queue.isSettled);
  }

  /** Accepts a message as soon as there is room. Rejects with a {@link PublishError}. */
  publish(topic: string, message: Outgoing, signal: AbortSignal | undefined): Promise<void> {
    const queue = this.#queue(topic);
    const error = this.#refusal(queue, lengthOf(message));
    if (error) {
      return Promise.reject(error);
    }
    if (!this.#waiting.has(queue) && this.#hasRoom(queue, message)) {
      this.#accept(queue, message);
      return Promise.resolve();
    }
    return this.#waitForRoom(queue, message, signal);
  }

  /** Handles a new conn. */
  onOpened(conn: Conn, limits: PublishLimits): void {
    this.#conn = conn;
    this.#limits = limits;
    for (const queue of this.#queues.values()) {
      queue.onOpened(limits);
      this.#ready.add(queue);
    }
    this.send();
  }

  /** Handles the loss of the conn. Messages that were sent are uncertain. */
  onLost(): void {
    this.#conn = undefined;
    this.#receipts.clear();
    this.expire(Number.POSITIVE_INFINITY);
  }

  onCredit({ topic, through }: Credit): void {
    const queue = this.#queues.get(topic);
    if (queue) {
      queue.onCredit(through);
      this.#ready.add(queue);
      this.send();
    }
  }

  onReceipt(frame: Receipt): void {
    this.#takeReceipt(frame.receipt)?.onReceipt(frame);
  }

  /** Handles the refusal of messages. */
  onRefused(frame: Refused): void {
    const queue = frame.receipt === undefined ? this.#queues.get(frame.topic) : this.#takeReceipt(frame.receipt);
    this.refused += frame.messages;
    queue?.onRefused(frame, performance.now());
  }

  /** The broker has read everything that was sent before a time. Returns whether some of that waits for room. */
  onPong(before: number): boolean {
    let isWaiting = false;
    for (const queue of this.#queues.values()) {
      isWaiting = queue.onPong(before) || isWaiting;
    }
    return isWaiting;
  }

  /** Gives up receipts of blocks that were sent before a time. */
  expire(before: number): void {
    for (const queue of this.#queues.values()) {
      queue.expire(before);
    }
  }

  /** Accepts the messages of waiting publishers, which take their memory already, and then no more. */
  close(): void {
    this.#isOpen = false;
    for (const [queue, { publishers }] of this.#waiting) {
      for (let next = publishers.shift(); next; next = publishers.shift()) {
        this.#accept(queue, next.message);
        next.accepted();
      }
    }
  }

  /** Drops everything. */
  end(): void {
    this.#isOpen = false;
    for (const { publishers } of this.#waiting.values()) {
      for (let next = publishers.shift(); next; next = publishers.shift()) {
        next.refused(new PublishError("closed"));
      }
    }
    this.onLost();
    for (const queue of this.#queues.values()) {
      this.unsent += queue.abandon();
    }
  }

  /** Sends what may be sent now, a block of each topic in turn. */
  send(): void {
    this.#isScheduled = false;
    for (const queue of this.#ready) {
      if (!this.#conn || this.#conn.isBusy) {
        break;
      }
      // At the end of the set, it comes again. It is added anew when there are more messages or more credit.
      this.#ready.delete(queue);
      if (this.#sendBlock(queue, this.#conn)) {
        this.#ready.add(queue);
      }
    }
    this.#admit();
    this.#onSent();
  }

  /** Each reply has a topic of its own, so their queues must not stay. The broker grants credit to a new one, too. */
  #forgetIdleQueues(): void {
    for (const [topic, queue] of this.#queues) {
      if (queue.isIdle && !this.#waiting.has(queue)) {
        this.#forgottenUncertain += queue.uncertain;
        this.#queues.delete(topic);
      }
    }
    this.#maxQueues = Math.max(2 * this.#queues.size, MIN_QUEUES);
  }

  #queue(topic: string): TopicQueue {
    if (this.#queues.size >= this.#maxQueues) {
      this.#forgetIdleQueues();
    }
    const queue = this.#queues.get(topic) ?? new TopicQueue(topic, this.#conn && this.#limits);
    this.#queues.set(topic, queue);
    return queue;
  }

  #refusal(queue: TopicQueue, length: number): PublishError | undefined {
    const max = Math.min(this.#maxBytes - MESSAGE_OVERHEAD, this.#limits ? maxMessage(this.#limits) : length);
    if (!this.#isOpen) {
      return new PublishError("closed");
    }
    if (length > max) {
      return new PublishError("too-large", `it has ${length} bytes, and the limit is ${max}`);
    }
    return queue.refusal(performance.now());
  }

  /** Blocked topics leave half of the buffer to the others. */
  #hasRoom(queue: TopicQueue, message: Outgoing): boolean {
    if (queue.isBlocked && this.#bytes * 2 > this.#maxBytes) {
      return false;
    }
    return this.#bytes + bufferBytes(message) <= this.#maxBytes;
  }

  #count(queue: TopicQueue, bytes: number): void {
    this.#bytes += bytes;
    queue.bufferedBytes += bytes;
  }

  #accept(queue: TopicQueue, message: Outgoing): void {
    this.#count(queue, bufferBytes(message));
    queue.push(message);
    if (queue.waitsForCredit) {
      return;
    }
    this.#ready.add(queue);
    if (!this.#isScheduled) {
      // Messages that are published meanwhile are sent together.
      this.#isScheduled = true;
      queueMicrotask(() => this.send());
    }
  }

  #waitForRoom(queue: TopicQueue, message: Outgoing, signal: AbortSignal | undefined): Promise<void> {
    const bytes = bufferBytes(message);
    const waiting = this.#waiting.get(queue) ?? { publishers: new Fifo<Publisher>(), bytes: 0 };
    const isTopicFull = queue.bufferedBytes + waiting.bytes + bytes > MAX_TOPIC_BUFFERS * this.#maxBytes;
    if (isTopicFull || this.#bytes + this.#publisherBytes + bytes > MAX_BUFFERS * this.#maxBytes) {
      return Promise.reject(new PublishError("full"));
    }
    return new Promise((resolve, reject) => {
      const leave = () => {
        signal?.removeEventListener("abort", abort);
        this.#publisherBytes -= bytes;
        waiting.bytes -= bytes;
        if (waiting.bytes === 0) {
          this.#waiting.delete(queue);
        }
      };
      const accepted = () => {
        leave();
        resolve();
      };
      const refused = (error: Error) => {
        leave();
        reject(error);
      };
      const publisher = { message, accepted, refused };
      const abort = () => {
        waiting.publishers.remove(publisher);
        refused(signal?.reason);
        // The next one may be shorter.
        this.#admit();
      };
      signal?.addEventListener("abort", abort);
      this.#publisherBytes += bytes;
      waiting.bytes += bytes;
      waiting.publishers.push(publisher);
      this.#waiting.set(queue, waiting);
    });
  }

  /** Accepts the messages of waiting publishers, as far as there is room. */
  #admit(): void {
    for (const [queue, waiting] of this.#waiting) {
      const next = waiting.publishers.at(0);
      if (next && this.#hasRoom(queue, next.message)) {
        // At the end of the map, the topic comes again.
        this.#waiting.delete(queue);
        this.#waiting.set(queue, waiting);
        waiting.publishers.shift();
        this.#accept(queue, next.message);
        next.accepted();
      }
    }
  }

  /** Sends the next block of a topic. Returns false if there is none, or no credit for it. */
  #sendBlock(queue: TopicQueue, conn: Conn): boolean {
    for (let message = queue.takeTooLong(); message; message = queue.takeTooLong()) {
      this.#count(queue, -bufferBytes(message));
      this.unsent += 1;
      message.report?.(PublishError.refused("too-large"));
    }
    const block = queue.takeBlock();
    if (block.length !== 0) {
      const receipt = queue.wantsReceipt(block) ? this.#nextReceipt(queue) : undefined;
      conn.send(queue.send(block, receipt, performance.now()));
      this.#count(queue, -sum(block.map(bufferBytes)));
    }
    return block.length !== 0;
  }

  #nextReceipt(queue: TopicQueue): number {
    this.#lastReceipt += 1;
    this.#receipts.set(this.#lastReceipt, queue);
    return this.#lastReceipt;
  }

  #takeReceipt(receipt: number): TopicQueue | undefined {
    const queue = this.#receipts.get(receipt);
    this.#receipts.delete(receipt);
    return queue;
  }
}

/** Resolves with the receipt of a message, or rejects. The other half is told the outcome. */
export function receiptOf(): { readonly receipt: Promise<PublishReceipt>; readonly report: Report } {
  let report: Report = () => {};
  const receipt = new Promise<PublishReceipt>((resolve, reject) => {
    report = (outcome) => (outcome instanceof PublishError ? reject(outcome) : resolve(outcome));
  });
  return { receipt, report };
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);

/** What a message takes of the buffer: its objects need memory, too. */
const bufferBytes = (message: Outgoing): number => MESSAGE_OVERHEAD + lengthOf(message);

/** So many bytes count for a message beside its length. */
const MESSAGE_OVERHEAD = 256;
/** A publisher is refused if so many times the buffer waits for its topic, or for all topics. */
const MAX_TOPIC_BUFFERS = 2;
const MAX_BUFFERS = 4;
const MIN_QUEUES = 1024;
