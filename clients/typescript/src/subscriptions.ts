// The subscriptions of a client, by the names in frames.

import { SubscribeError } from "./errors.js";
import type { Inbox } from "./inbox.js";
import type { Subscription } from "./subscription.js";
import { MAX_TOPIC_LENGTH } from "./topic-name.js";
import type { Deliver, Ended, GapFrame, Matched, PullStart, Refused, Subscribed } from "./wire/broker-frame.js";
import { unsubscribe } from "./wire/client-frame.js";
import type { RefusalReason } from "./wire/reasons.js";

interface Entry {
  readonly subscription: Subscription;
  readonly inbox: Inbox;
}

interface Topic {
  entry: Entry | undefined;
  /**
   * How many subscriptions the broker was asked to end, and has not ended yet. Until then, its frames about the topic
   * belong to these.
   */
  unsubscribing: number;
}

/** A broker has at most one subscription for each topic and conn. */
export class Subscriptions {
  readonly #topics = new Map<string, Topic>();
  /** The names of the subscriptions that pull over this conn. */
  readonly #queues = new Set<string>();
  readonly #maxFrame: number;
  readonly #send: (frame: Uint8Array<ArrayBuffer>) => void;
  /** The number of the conn, or 0. */
  #conn = 0;

  /** `send` does nothing while there is no conn. */
  constructor(maxFrame: number, send: (frame: Uint8Array<ArrayBuffer>) => void) {
    this.#maxFrame = maxFrame;
    this.#send = send;
  }

  has(topic: string): boolean {
    return this.#topics.get(topic)?.entry !== undefined;
  }

  add(entry: Entry): void {
    const name = entry.inbox.name;
    const topic = this.#topics.get(name) ?? { entry: undefined, unsubscribing: 0 };
    topic.entry = entry;
    this.#topics.set(name, topic);
    if (this.#conn !== 0) {
      this.#send(entry.inbox.open(this.#conn));
    }
  }

  /** Takes a subscription out, and tells the broker if it knows of it. */
  remove(inbox: Inbox): void {
    const topic = this.#topics.get(inbox.name);
    if (topic?.entry?.inbox !== inbox) {
      return;
    }
    inbox.stopPulling();
    this.#queues.delete(inbox.name);
    topic.entry = undefined;
    if (this.#conn !== 0) {
      topic.unsubscribing += 1;
      this.#send(unsubscribe(inbox.name));
    } else {
      this.#topics.delete(inbox.name);
    }
  }

  /** Subscribes to all topics over a new conn. */
  onOpened(conn: number): void {
    this.#conn = conn;
    for (const { entry } of this.#topics.values()) {
      if (entry) {
        this.#send(entry.inbox.open(conn));
      }
    }
  }

  onLost(): void {
    this.#queues.clear();
    this.#conn = 0;
    for (const [name, topic] of this.#topics) {
      topic.unsubscribing = 0;
      topic.entry?.inbox.lose();
      this.#forgetIfEmpty(name, topic);
    }
  }

  /** Sends all acks that wait for others. */
  flush(): void {
    for (const { entry } of this.#topics.values()) {
      entry?.inbox.flush();
    }
  }

  /** Returns all prefetched messages to their queues, and asks for no more. */
  stopPulling(): void {
    for (const { entry } of this.#topics.values()) {
      entry?.inbox.stopPulling();
    }
  }

  /** Ends all subscriptions of a closed client. */
  end(): void {
    this.onLost();
    for (const { entry } of this.#topics.values()) {
      entry?.subscription.end(undefined);
    }
    this.#topics.clear();
  }

  onSubscribed(frame: Subscribed): void {
    const { topic, maxMessage } = frame;
    const entry = this.#current(topic);
    const names = new TextEncoder().encode(topic).length + (entry?.inbox.isMatched ? 2 + MAX_TOPIC_LENGTH : 0);
    const needed = maxMessage + DELIVER_HEADER_LENGTH + names;
    if (entry && needed > this.#maxFrame) {
      // The first such message would end the conn.
      this.remove(entry.inbox);
      const text = `its messages have up to ${maxMessage} bytes; connect with a maxFrame of at least ${needed}`;
      entry.subscription.end(new SubscribeError(topic, "too-large", text));
      return;
    }
    if (entry && frame.routing === "queue" && !entry.subscription.hasAckPolicy) {
      this.remove(entry.inbox);
      const text =
        'it is a queue; subscribe with ack: "manual" and ack each job, ' +
        'or with ack: "auto" if the program finishes each job before it asks for the next';
      entry.subscription.end(new SubscribeError(topic, "no-ack-policy", text));
      return;
    }
    entry?.inbox.onSubscribed(frame);
    entry?.subscription.accept();
    entry?.subscription.notify();
  }

  onPullStart({ topic, holdMs }: PullStart): void {
    const entry = this.#current(topic);
    if (entry) {
      this.#queues.add(topic);
      entry.inbox.onPullStart({ holdMs, hasOtherQueues: () => this.#queues.size > 1 });
      entry.subscription.notify();
    }
  }

  onDeliver(frame: Deliver): void {
    const entry = this.#current(frame.topic);
    entry?.inbox.onDeliver(frame);
    entry?.subscription.notify();
  }

  onMatched(frame: Matched): void {
    const entry = this.#current(frame.subscription);
    entry?.inbox.onMatched(frame);
    entry?.subscription.notify();
  }

  onGap(frame: GapFrame): void {
    const entry = this.#current(frame.topic);
    entry?.inbox.onGap(frame);
    entry?.subscription.notify();
  }

  onEnded({ topic, reason }: Ended): void {
    const entry = this.#current(topic);
    if (!entry && reason === "unsubscribed") {
      this.#onUnsubscribed(topic);
    } else if (entry && reason !== "stopping") {
      // After a stop, the subscription continues with the next conn.
      this.#finish(entry, SubscribeError.ended(topic, reason));
    }
  }

  /** Handles a refusal to subscribe or unsubscribe. */
  onRefused({ topic, reason, text }: Refused): void {
    const entry = this.#current(topic);
    if (!entry && ENDED_ALREADY.includes(reason)) {
      this.#onUnsubscribed(topic);
    } else if (entry && (reason !== "stopping" || entry.inbox.isNew)) {
      this.#finish(entry, SubscribeError.refused(topic, reason, text));
    }
  }

  /** Returns the subscription that the broker's frames about a topic belong to. */
  #current(name: string): Entry | undefined {
    const topic = this.#topics.get(name);
    return topic?.unsubscribing === 0 ? topic.entry : undefined;
  }

  #finish({ subscription, inbox }: Entry, error: SubscribeError): void {
    inbox.lose();
    this.#queues.delete(inbox.name);
    this.#topics.delete(inbox.name);
    subscription.end(error);
  }

  #onUnsubscribed(name: string): void {
    const topic = this.#topics.get(name);
    if (topic && topic.unsubscribing > 0) {
      topic.unsubscribing -= 1;
      this.#forgetIfEmpty(name, topic);
    }
  }

  #forgetIfEmpty(name: string, { entry, unsubscribing }: Topic): void {
    if (!entry && unsubscribing === 0) {
      this.#topics.delete(name);
    }
  }
}

/** With these, an Unsubscribe is refused because the subscription had ended before the broker read the frame. */
const ENDED_ALREADY: readonly RefusalReason[] = ["not-subscribed", "unknown-topic", "stopping"];
/** A Deliver with one message has so many bytes more than its topic and the message. */
const DELIVER_HEADER_LENGTH = 15;
