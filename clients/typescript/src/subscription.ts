import { asError, SubscribeError } from "./errors.js";
import type { Gap } from "./events.js";
import { Fifo } from "./fifo.js";
import type { Inbox } from "./inbox.js";
import { Message } from "./message.js";
import type { Routing } from "./wire/broker-frame.js";
import type { Start } from "./wire/client-frame.js";

/** The options of a subscription. */
export interface SubscribeOptions {
  /** Shares the messages with all subscribers that name the same group: each goes to one of them. Not for queues. */
  readonly group?: string;
  /**
   * Begins with messages that a fanout topic keeps. Those that it does not have any more show as a gap. Not for
   * patterns and groups, which begin with new messages.
   */
  readonly start?: Start;
  /**
   * Bytes that may be in flight or unacked, 1 MiB by default. With 1, each message is sent after the one before is
   * acked.
   */
  readonly window?: number;
  /**
   * How messages of a queue are acked. A subscription to a queue has to choose. With `manual`, `message.ack()` does
   * it. With `auto`, a message is acked when the next one is asked for, unless it was nacked, so a program that does
   * not await each job loses jobs.
   */
  readonly ack?: "auto" | "manual";
  /**
   * Called when the consumer comes to a gap, before the message behind it. After a lost conn, a pattern or a group has
   * one gap with the reason `restarted` for all of its topics.
   */
  readonly onGap?: (gap: Gap, topic: string) => void;
  /** Ends the subscription: the loop throws the reason. */
  readonly signal?: AbortSignal;
}

type Result = IteratorResult<Message, undefined>;

/** A loop over a subscription, or all direct calls of its `next`. */
interface Reader {
  /** The messages of a queue that the program has read here. It is done with them when it asks for the next one. */
  readonly jobs: Message[];
}

interface Consumer {
  readonly reader: Reader;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: Error) => void;
}

/**
 * The messages of a topic, as they arrive.
 *
 * A subscription survives the loss of its conn: the client subscribes again, and missed messages are shown as a gap.
 * Leaving the loop unsubscribes. Messages that were not acked are lost, or go to another consumer if the topic is a
 * queue.
 */
export class Subscription implements AsyncIterableIterator<Message> {
  /** The topic, or the pattern. */
  readonly topic: string;
  /** Resolves when the broker has accepted the subscription: what is published from then on arrives. */
  readonly ready: Promise<void>;

  readonly #inbox: Inbox;
  readonly #options: SubscribeOptions;
  readonly #leave: () => void;
  readonly #onAbort = () => this.#stop(asError(this.#options.signal?.reason));
  #resolveReady: () => void = () => {};
  #rejectReady: (error: Error) => void = () => {};
  readonly #consumers = new Fifo<Consumer>();
  /** The last message of a fanout topic that a consumer got. */
  #current: Message | undefined;
  readonly #direct: Reader = { jobs: [] };
  /** Without an error, the loop ends like any other. */
  #end: { readonly error: Error | undefined } | undefined;

  /** @internal `leave` takes the subscription out of the client. */
  constructor(topic: string, inbox: Inbox, options: SubscribeOptions, leave: () => void) {
    this.topic = topic;
    this.#inbox = inbox;
    this.#options = options;
    this.#leave = leave;
    this.ready = new Promise((resolve, reject) => {
      this.#resolveReady = resolve;
      this.#rejectReady = reject;
    });
    // The loop throws the same error, so it does not matter if nothing waits here.
    this.ready.catch(() => {});
    options.signal?.addEventListener("abort", this.#onAbort);
  }

  /** Whether a message goes to all subscribers or to one. Known when the subscription is ready. */
  get routing(): Routing {
    return this.#inbox.routing;
  }

  /** Several loops may share a subscription. Each acks only the messages that it has got itself. */
  [Symbol.asyncIterator](): AsyncIterableIterator<Message> {
    const reader: Reader = { jobs: [] };
    const iterator = {
      next: () => this.#next(reader),
      return: () => this.return(),
      [Symbol.asyncIterator]: () => iterator,
    };
    return iterator;
  }

  /** Returns the next message. With `ack: "auto"`, acks the one before unless it was nacked. */
  next(): Promise<Result> {
    return this.#next(this.#direct);
  }

  /** Unsubscribes. A loop that is left calls this by itself. */
  return(): Promise<Result> {
    this.unsubscribe();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Unsubscribes. The last message of a queue is redelivered, unless its `ack` was called. */
  unsubscribe(): void {
    this.#stop(undefined);
  }

  /** @internal Whether the program has said how messages of a queue are acked. */
  get hasAckPolicy(): boolean {
    return this.#options.ack === "auto" || this.#options.ack === "manual";
  }

  /** @internal The broker has accepted the subscription. */
  accept(): void {
    this.#resolveReady();
  }

  /** @internal Ends the subscription after what has arrived. The first reason counts. */
  end(error: Error | undefined): void {
    if (!this.#end) {
      this.#end = { error };
      this.#options.signal?.removeEventListener("abort", this.#onAbort);
      this.#rejectReady(error ?? new SubscribeError(this.topic, "closed", "it has ended"));
      this.notify();
    }
  }

  /** @internal Hands out what has arrived. */
  notify(): void {
    while (this.#consumers.length !== 0) {
      const item = this.#inbox.take();
      if (item?.gap) {
        const { gap, topic } = item;
        // It runs before the loop gets the next message, and its errors are not ours.
        queueMicrotask(() => this.#options.onGap?.(gap, topic));
      } else if (item?.message) {
        this.#finishCurrent();
        const message = new Message(item.message, this.#inbox);
        const consumer = this.#consumers.shift();
        if (item.message.routing === "fanout") {
          this.#current = message;
          consumer?.resolve({ done: false, value: message });
        } else {
          consumer?.resolve(jobResult(message, consumer.reader));
        }
      } else if (this.#end?.error) {
        this.#consumers.shift()?.reject(this.#end.error);
      } else if (this.#end) {
        this.#consumers.shift()?.resolve({ done: true, value: undefined });
      } else {
        this.#inbox.flushQueue();
        return;
      }
    }
  }

  #next(reader: Reader): Promise<Result> {
    this.#finishCurrent();
    this.#finishJobs(this.#direct);
    this.#finishJobs(reader);
    return new Promise((resolve, reject) => {
      this.#consumers.push({ reader, resolve, reject });
      this.notify();
    });
  }

  #finishJobs(reader: Reader): void {
    for (const job of reader.jobs.splice(0)) {
      job.done(this.#options.ack);
    }
  }

  #finishCurrent(): void {
    this.#current?.done(this.#options.ack);
    this.#current = undefined;
  }

  /** Ends the subscription at once, on this side's wish. */
  #stop(error: Error | undefined): void {
    if (!this.#end) {
      this.#leave();
      this.#inbox.close();
      this.end(error);
    }
  }
}

/**
 * A promise that has lost a race still gets a job, which the program never sees. So only a job that is read from its
 * result is acked automatically, and any other one is redelivered after its ack timeout.
 */
function jobResult(job: Message, reader: Reader): Result {
  let isRead = false;
  return {
    done: false,
    get value() {
      if (!isRead) {
        isRead = true;
        reader.jobs.push(job);
      }
      return job;
    },
  };
}
