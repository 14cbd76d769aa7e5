import type { Waiting } from "./backlog.js";
import { MessageHeaders } from "./headers.js";
import type { Inbox } from "./inbox.js";

/** A message of a topic. */
export class Message {
  readonly topic: string;
  /** The topic to which the publisher wants replies. */
  readonly replyTo: string | undefined;
  /** The sequence number of the message in its topic. In a fanout topic it grows by 1, except after a gap. */
  readonly seq: number;
  /**
   * How often the message was delivered before, to any consumer. A queue redelivers messages that were not acked.
   */
  readonly redelivered: number;
  readonly data: Uint8Array<ArrayBuffer>;

  readonly #waiting: Waiting;
  readonly #inbox: Inbox;
  #isSettled = false;
  #wasAckedAutomatically = false;

  /** @internal */
  constructor(waiting: Waiting, inbox: Inbox) {
    const [topic = "", replyTo] = waiting.names.split(" ");
    this.topic = topic;
    this.replyTo = replyTo;
    this.seq = waiting.seq;
    this.redelivered = waiting.redelivered;
    this.data = waiting.data;
    this.#waiting = waiting;
    this.#inbox = inbox;
  }

  get headers(): MessageHeaders {
    return new MessageHeaders(this.#waiting.headers);
  }

  /** The message as text. Bytes that are not UTF-8 become replacement characters. */
  get text(): string {
    return DECODER.decode(this.data);
  }

  /**
   * Acks a message of a queue: it is not redelivered. Without effect in other topics, after the first time, and if
   * the conn that it came over is lost: then the broker redelivers it. An ack after the ack timeout still completes
   * the job.
   */
  ack(): void {
    this.#settle("ack");
  }

  /**
   * Nacks a message of a queue, so that it is redelivered after its back-off, to another consumer if one is free.
   * It has no effect once this delivery has timed out. With `ack: "auto"`, it has none once the next message was asked
   * for, and the first such call warns.
   */
  nack(): void {
    if (this.#wasAckedAutomatically) {
      this.#inbox.onIgnoredNack();
    }
    this.#settle("nack");
  }

  /**
   * Says that the program still works on a message of a queue, so that its ack timeout starts again. Without effect
   * once the message is acked, is nacked or has timed out, and if its conn is lost.
   */
  inProgress(): void {
    if (!this.#isSettled) {
      this.#inbox.inProgress(this.#waiting);
    }
  }

  /** @internal The consumer asks for the next message. */
  done(ack: "auto" | "manual" | undefined): void {
    if (this.#waiting.routing === "fanout") {
      this.#inbox.seen(this.#waiting);
    } else if (ack === "auto" && !this.#isSettled) {
      this.#wasAckedAutomatically = true;
      this.ack();
    }
  }

  #settle(verdict: "ack" | "nack"): void {
    if (!this.#isSettled && this.#waiting.routing === "queue") {
      this.#isSettled = true;
      this.#inbox.settle(this.#waiting, verdict);
    }
  }
}

const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
