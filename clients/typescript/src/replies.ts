// The subscription that the requests of a client share for their replies.

import { asError, RequestError } from "./errors.js";
import { Fifo } from "./fifo.js";
import type { Message } from "./message.js";
import type { Subscription } from "./subscription.js";

/** Gives each reply to its request. It subscribes with the first request, and again if the subscription has ended. */
export class Replies {
  readonly #subscribe: (pattern: string) => Subscription;
  readonly #prefix = `_INBOX.${crypto.getRandomValues(new BigUint64Array(1))[0]?.toString(16)}`;
  readonly #waiting = new Map<string, Request>();
  #subscription: Subscription | undefined;
  #last = 0;

  constructor(subscribe: (pattern: string) => Subscription) {
    this.#subscribe = subscribe;
  }

  /**
   * Has `publish` send a request, and yields its replies for `timeout` milliseconds. Throws if there is none.
   * `publish` gets the topic for replies, and returns the number of subscribers.
   */
  async *request(
    publish: (replyTo: string, signal: AbortSignal) => Promise<number>,
    timeout: number,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Message, void> {
    signal?.throwIfAborted();
    const { ready } = this.#open();
    this.#last += 1;
    const [topic, request] = [`${this.#prefix}.${this.#last}`, new Request()];
    const timer = setTimeout(() => request.end(new RequestError("timeout", `${timeout} ms`)), timeout);
    const onAbort = () => request.end(asError(signal?.reason));
    signal?.addEventListener("abort", onAbort);
    this.#waiting.set(topic, request);
    ready
      .then(() => publish(topic, request.signal))
      .then((subscribers) => subscribers === 0 && request.end(new RequestError("no-responders")))
      .catch((thrown) => request.end(asError(thrown)));
    try {
      yield* request.replies();
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", onAbort);
      this.#waiting.delete(topic);
    }
  }

  #open(): Subscription {
    if (!this.#subscription) {
      this.#subscription = this.#subscribe(`${this.#prefix}.*`);
      void this.#read(this.#subscription);
    }
    return this.#subscription;
  }

  async #read(subscription: Subscription): Promise<void> {
    let error: Error = new RequestError("closed");
    try {
      for await (const reply of subscription) {
        this.#waiting.get(reply.topic)?.push(reply);
      }
    } catch (cause) {
      error = new RequestError("no-inbox", asError(cause).message);
    }
    this.#subscription = undefined;
    for (const request of this.#waiting.values()) {
      request.end(error);
    }
  }
}

/** The replies to one request that were not taken yet. */
class Request {
  readonly #replies = new Fifo<Message>();
  readonly #ended = new AbortController();
  #hasReply = false;
  #wake: () => void = () => {};

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  push(reply: Message): void {
    if (this.#replies.length >= MAX_WAITING_REPLIES) {
      this.end(new RequestError("missed"));
    } else if (!this.signal.aborted) {
      this.#hasReply = true;
      this.#replies.push(reply);
      this.#wake();
    }
  }

  /** The first reason counts. */
  end(error: Error): void {
    this.#ended.abort(error);
    this.#wake();
  }

  async *replies(): AsyncGenerator<Message, void> {
    while (this.#replies.length !== 0 || !this.signal.aborted) {
      const reply = this.#replies.shift();
      if (reply) {
        yield reply;
      } else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
    const { reason } = this.signal;
    if (!(this.#hasReply && reason instanceof RequestError && reason.code === "timeout")) {
      throw reason;
    }
  }
}

/** With more replies that the caller has not taken, a request fails. */
const MAX_WAITING_REPLIES = 4096;
