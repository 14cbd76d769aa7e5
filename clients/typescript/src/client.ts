/// <reference lib="esnext.disposable" preserve="true" />

import { type BrokerAddress, urlsOf } from "./address.js";
import type { Dial } from "./conn.js";
import { Connection } from "./connection.js";
import { RequestError, SubscribeError } from "./errors.js";
import type { ClientEvent, PublishReceipt } from "./events.js";
import { connectAny, type Established } from "./handshake.js";
import { encodeHeaders, type HeadersInit } from "./headers.js";
import { Inbox } from "./inbox.js";
import type { Message } from "./message.js";
import { atLeast, type ConnectOptions, type Settings, settingsOf } from "./options.js";
import { Outbox, receiptOf } from "./outbox.js";
import { reconnect } from "./reconnect.js";
import { Replies } from "./replies.js";
import { type SubscribeOptions, Subscription } from "./subscription.js";
import { Subscriptions } from "./subscriptions.js";
import { checkName, checkTopicName, isPattern, joinNames } from "./topic-name.js";
import type { Outgoing, Report } from "./topic-queue.js";
import type { BrokerFrame, Refused } from "./wire/broker-frame.js";
import { resumeAt } from "./wire/client-frame.js";

/** The options of a message. */
export interface PublishOptions {
  /** They count for the longest message that a topic accepts. */
  readonly headers?: HeadersInit;
  /** The topic to which subscribers may reply. */
  readonly replyTo?: string;
  /** Ends the wait for room in the buffer. A message that was accepted is sent anyway. */
  readonly signal?: AbortSignal;
}

/** The options of a request. */
export interface RequestOptions {
  readonly headers?: HeadersInit;
  /** How long replies may take, in milliseconds; 10 s by default. */
  readonly timeout?: number;
  /** Ends the wait. The request may be published anyway. */
  readonly signal?: AbortSignal;
}

/** What a client has left behind when it was closed. */
export interface CloseReport {
  /** Messages that were never sent. */
  readonly unsent: number;
  /** Messages that were sent and may be lost, since the client was created, or for which a full topic had no room. */
  readonly uncertain: number;
  /** Messages that the broker has refused, since the client was created. It is missing if there are none. */
  readonly refused?: number;
}

/** A client of a broker. It reconnects when its conn is lost, until it is closed. */
export class Client {
  readonly #connect: () => Promise<Established>;
  readonly #settings: Settings;
  readonly #outbox: Outbox;
  readonly #subscriptions: Subscriptions;
  readonly #replies = new Replies((pattern) => this.subscribe(pattern));
  readonly #ended = new AbortController();
  #established: Established | undefined;
  #connection: Connection | undefined;
  #conns = 0;
  #failed = 0;
  #pingTimer: ReturnType<typeof setTimeout> | undefined;
  #report: Promise<CloseReport> | undefined;
  /** Called when something has changed that a closing client may wait for. */
  #onProgress: (isRead: boolean) => void = () => {};

  private constructor(dial: Dial, address: BrokerAddress, settings: Settings) {
    this.#settings = settings;
    this.#outbox = new Outbox(settings.buffer, () => this.#onProgress(false));
    this.#subscriptions = new Subscriptions(settings.maxFrame, (frame) => this.#established?.conn.send(frame));
    this.#connect = async () => connectAny(dial, await urlsOf(address), settings, this.#ended.signal);
  }

  /** @internal `connect` of each platform calls this with its transport. */
  static async connect(dial: Dial, address: BrokerAddress, options: ConnectOptions = {}): Promise<Client> {
    const { signal } = options;
    signal?.throwIfAborted();
    const client = new Client(dial, address, settingsOf(options));
    const onAbort = () => client.#end();
    signal?.addEventListener("abort", onAbort, { once: true });
    client.#ended.signal.addEventListener("abort", () => signal?.removeEventListener("abort", onAbort));
    try {
      client.#open(await client.#connect());
      return client;
    } catch (thrown) {
      client.#end();
      signal?.throwIfAborted();
      throw thrown;
    }
  }

  /**
   * Publishes a message without a receipt. Resolves when the client has accepted it, which takes as long as the buffer
   * is full. It is sent as soon as possible, and lost if the conn is lost with it.
   *
   * Rejects with a `PublishError`. An unknown topic shows with the next message, and as an event.
   */
  async publish(topic: string, message: string | Uint8Array, options: PublishOptions = {}): Promise<void> {
    await this.#outbox.publish(topic, outgoing(topic, message, options, undefined), options.signal);
  }

  /**
   * Publishes a message and waits for its receipt: the broker has queued it in memory for all subscribers.
   *
   * Rejects with a `PublishError`. Only if its code is `uncertain`, the broker may have the message.
   */
  async publishAcknowledged(
    topic: string,
    message: string | Uint8Array,
    options: PublishOptions = {},
  ): Promise<PublishReceipt> {
    const { receipt, report } = receiptOf();
    await this.#outbox.publish(topic, outgoing(topic, message, options, report), options.signal);
    return receipt;
  }

  /**
   * Publishes a request, and waits for the first reply. Any number of requests may wait at once. The broker needs a
   * topic that covers `_INBOX.>`.
   *
   * Rejects with a `RequestError`, at once if no subscriber can get the request, or with a `PublishError`.
   */
  async request(topic: string, message: string | Uint8Array, options: RequestOptions = {}): Promise<Message> {
    for await (const reply of this.requestMany(topic, message, options)) {
      return reply;
    }
    throw new RequestError("timeout");
  }

  /** Publishes a request when the loop begins, and yields all replies until the timeout. Throws as `request` does. */
  requestMany(topic: string, message: string | Uint8Array, options: RequestOptions = {}): AsyncIterable<Message> {
    checkTopicName(topic);
    if (this.#isClosed) {
      throw new RequestError("closed");
    }
    const [data, timeout] = [bytesOf(message), atLeast("timeout", options.timeout ?? DEFAULT_REQUEST_TIMEOUT_MS, 1)];
    const publish = async (replyTo: string, signal: AbortSignal) =>
      (await this.publishAcknowledged(topic, data, { ...options, replyTo, signal })).subscribers;
    return this.#replies.request(publish, timeout, options.signal);
  }

  /**
   * Subscribes to a topic, or to the fanout topics that a pattern such as `orders.*.new` or `orders.>` covers. The
   * subscription is an async iterator of messages, and begins when the broker has accepted it: see its `ready`. A
   * queue needs the option `ack`.
   *
   * Throws a `SubscribeError` if this client is closed, or subscribed to the topic already. Other errors are thrown by
   * the loop.
   */
  subscribe(topic: string, options: SubscribeOptions = {}): Subscription {
    const name = subscriptionName(topic, options);
    const start = options.start === undefined ? undefined : resumeAt(options.start);
    options.signal?.throwIfAborted();
    const window = atLeast("window", options.window ?? DEFAULT_WINDOW, 1);
    if (this.#isClosed) {
      throw new SubscribeError(topic, "closed", "the client is closed");
    }
    if (this.#subscriptions.has(name)) {
      const text = "this client has a subscription already; share it, or use another client";
      throw new SubscribeError(topic, "already", text);
    }
    const inbox = new Inbox(name, window, (frame) => this.#established?.conn.send(frame), start);
    const leave = () => this.#subscriptions.remove(inbox);
    const subscription = new Subscription(topic, inbox, options, leave);
    this.#subscriptions.add({ subscription, inbox });
    return subscription;
  }

  /** Whether there is a conn now. */
  get isConnected(): boolean {
    return this.#connection !== undefined;
  }

  /**
   * Closes the client. It accepts no more messages and sends those that wait, for up to `timeout` milliseconds (5 s).
   * Then its subscriptions end.
   */
  close(options: { readonly timeout?: number } = {}): Promise<CloseReport> {
    this.#report ??= this.#close(atLeast("timeout", options.timeout ?? DEFAULT_CLOSE_TIMEOUT_MS, 0));
    return this.#report;
  }

  /** Closes the client at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  get #isClosed(): boolean {
    return this.#report !== undefined || this.#ended.signal.aborted;
  }

  async #close(timeout: number): Promise<CloseReport> {
    this.#outbox.close();
    this.#subscriptions.stopPulling();
    let timer: ReturnType<typeof setTimeout> | undefined;
    await new Promise<void>((resolve) => {
      timer = setTimeout(resolve, timeout);
      this.#ended.signal.addEventListener("abort", () => resolve());
      let isAsked = false;
      this.#onProgress = (isRead) => {
        if (!this.#outbox.isSettled) {
          return;
        }
        if (!this.#connection || (isAsked && isRead)) {
          resolve();
        } else if (!isAsked) {
          // Its Pong shows that the broker has accepted everything.
          isAsked = true;
          this.#subscriptions.flush();
          this.#connection.ping();
        }
      };
      this.#onProgress(false);
    });
    clearTimeout(timer);
    this.#end();
    const { unsent, uncertain, refused } = this.#outbox;
    return refused === 0 ? { unsent, uncertain } : { unsent, uncertain, refused };
  }

  /** Ends everything at once. */
  #end(): void {
    this.#ended.abort();
    clearTimeout(this.#pingTimer);
    this.#connection?.close();
    this.#connection = undefined;
    this.#established = undefined;
    this.#outbox.end();
    this.#subscriptions.end();
  }

  #open(established: Established): void {
    const opened = performance.now();
    this.#conns += 1;
    this.#established = established;
    this.#connection = new Connection(established, {
      onFrame: (frame) => this.#onFrame(frame),
      onDrain: () => this.#outbox.send(),
      onPong: (before) => this.#onPong(before),
      onLost: (error) => {
        this.#failed = performance.now() - opened < MIN_CONN_LIFETIME_MS ? this.#failed + 1 : 0;
        this.#onLost(established.url, error);
      },
    });
    this.#subscriptions.onOpened(this.#conns);
    this.#outbox.onOpened(established.conn, established);
    this.#emit({ type: "connected", url: established.url });
  }

  #onLost(url: string, error: Error): void {
    this.#connection = undefined;
    this.#established = undefined;
    this.#subscriptions.onLost();
    this.#outbox.onLost();
    this.#emit({ type: "disconnected", url, error });
    this.#onProgress(false);
    void this.#reconnect();
  }

  async #reconnect(): Promise<void> {
    const established = await reconnect({
      connect: this.#connect,
      failed: this.#failed,
      maxBackoff: this.#settings.maxBackoff,
      onFailed: (error) => this.#emit({ type: "failed", error }),
      signal: this.#ended.signal,
    });
    if (this.#ended.signal.aborted) {
      established?.conn.close();
    } else if (established) {
      this.#open(established);
    }
  }

  #onPong(before: number): void {
    const isWaiting = this.#outbox.onPong(before);
    this.#outbox.expire(performance.now() - this.#settings.receiptTimeout);
    this.#onProgress(!isWaiting);
    if (isWaiting && this.#isClosed) {
      clearTimeout(this.#pingTimer);
      this.#pingTimer = setTimeout(() => this.#connection?.ping(), CLOSE_PING_INTERVAL_MS);
    }
  }

  #onFrame(frame: BrokerFrame): void {
    switch (frame.kind) {
      case "deliver":
        this.#subscriptions.onDeliver(frame);
        break;
      case "matched":
        this.#subscriptions.onMatched(frame);
        break;
      case "gap":
        this.#subscriptions.onGap(frame);
        break;
      case "subscribed":
        this.#subscriptions.onSubscribed(frame);
        break;
      case "pull-start":
        this.#subscriptions.onPullStart(frame);
        break;
      case "ended":
        this.#subscriptions.onEnded(frame);
        break;
      case "credit":
        this.#outbox.onCredit(frame);
        break;
      case "receipt":
        this.#outbox.onReceipt(frame);
        this.#onProgress(false);
        break;
      case "refused":
        this.#onRefused(frame);
        break;
      default:
        throw new Error("the broker sent a frame at the wrong moment");
    }
  }

  #onRefused(frame: Refused): void {
    const { reason, topic, messages, text } = frame;
    if (messages === 0 && frame.receipt === undefined) {
      this.#subscriptions.onRefused(frame);
    } else {
      this.#outbox.onRefused(frame);
    }
    this.#emit({ type: "refused", reason, topic, messages, text });
    this.#onProgress(false);
  }

  /** Errors of the user's function are not ours, so it runs by itself. */
  #emit(event: ClientEvent): void {
    queueMicrotask(() => this.#settings.onEvent(event));
  }
}

/** Checks a message and its options. Throws a `TypeError`, or the reason of the signal. */
function outgoing(topic: string, message: unknown, options: PublishOptions, report: Report | undefined): Outgoing {
  const { headers, replyTo, signal } = options;
  checkTopicName(topic);
  if (replyTo !== undefined) {
    checkTopicName(replyTo);
  }
  signal?.throwIfAborted();
  const lines = headers && encodeHeaders(headers);
  const hasEnvelope = replyTo !== undefined || (lines !== undefined && lines.length !== 0);
  const envelope = hasEnvelope
    ? { name: joinNames(topic, replyTo ?? ""), headers: lines ?? new Uint8Array() }
    : undefined;
  return { data: bytesOf(message), report, envelope };
}

/** Returns what frames call a subscription. Throws a `TypeError`. */
function subscriptionName(topic: string, { group, start }: SubscribeOptions): string {
  checkName(topic);
  if (start !== undefined && (group !== undefined || isPattern(topic))) {
    throw new TypeError("patterns and groups begin with new messages; a start needs one topic and no group");
  }
  if (group === undefined) {
    return topic;
  }
  checkName(group);
  return joinNames(topic, group);
}

/** Returns bytes that the caller cannot change any more. Throws a `TypeError` for other values. */
function bytesOf(message: unknown): Uint8Array {
  if (typeof message === "string") {
    return new TextEncoder().encode(message);
  }
  if (message instanceof Uint8Array) {
    // `slice` would not copy a Buffer of Node.js.
    return new Uint8Array(message);
  }
  throw new TypeError("a message is a string or a Uint8Array; JSON.stringify makes a string of other values");
}

const DEFAULT_WINDOW = 1 << 20;
const DEFAULT_CLOSE_TIMEOUT_MS = 5000;
/** How often a client that closes asks whether a full topic has accepted its messages. */
const CLOSE_PING_INTERVAL_MS = 100;
const DEFAULT_REQUEST_TIMEOUT_MS = 10_000;
/** A shorter conn counts as a failed attempt to connect. */
const MIN_CONN_LIFETIME_MS = 1000;
