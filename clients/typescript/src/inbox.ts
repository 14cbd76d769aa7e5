// What has arrived for a subscription, and what its consumer has acked.

import { Backlog, type Item, NOTHING, type Waiting } from "./backlog.js";
import type { Gap } from "./events.js";
import { Prefetch } from "./prefetch.js";
import { isPattern } from "./topic-name.js";
import type { Deliver, Matched, Routing, Subscribed } from "./wire/broker-frame.js";
import * as frames from "./wire/client-frame.js";

/** How a subscription pulls over one conn. */
export interface PullSettings {
  readonly holdMs: number;
  /** Returns whether the client also pulls from other queues. */
  readonly hasOtherQueues: () => boolean;
}

/** The broker has sent more than the window. */
export class OverrunError extends Error {
  override readonly name = "OverrunError";
}

/**
 * What has arrived for a subscription, in order. Its size is bounded by the window, which the broker knows. It is
 * filled by the conn and emptied by the consumer, and survives the loss of the conn.
 */
export class Inbox {
  /** What frames name: the topic or the pattern, and the group after a space. */
  readonly name: string;
  /** Whether it covers several topics, or is shared with other clients. Then its frames come in a Matched. */
  readonly isMatched: boolean;
  readonly #topic: string;
  readonly #start: frames.Resume | undefined;
  readonly #window: number;
  readonly #send: (frame: Uint8Array<ArrayBuffer>) => void;
  #backlog = new Backlog();
  /** The gap after everything in the backlog. */
  #lastGap: { readonly gap: Gap; readonly topic: string } | undefined;
  #conn = 0;
  #epoch: bigint | undefined;
  #routing: Routing = "fanout";
  /** The number of the next message. Only for fanout topics. */
  #expected = 0;
  /** Bytes of fanout messages that the consumer has not acked, over all conns. */
  #unackedBytes = 0;
  #connWindow = 0;
  /** Bytes that the consumer has acked, and that were not reported to the broker yet. */
  #unreportedBytes = 0;
  #seen: number | undefined;
  /** The bytes that the consumer has acked over this conn in all, which a matched subscription reports. */
  #seenBytes = 0;
  #acked: frames.Run[] = [];
  readonly #nacked = new Set<number>();
  /**
   * The redeliveries that the program has taken and not settled, by their numbers. Frames name only the job, so a nack
   * for a delivery that has timed out would hit the next one.
   */
  readonly #redeliveries = new Map<number, Waiting>();
  #ackTimer: ReturnType<typeof setTimeout> | undefined;
  /** When the Subscribe for this conn was made. */
  #requestedAt = 0;
  /** Only for a queue, and only if the broker lets its consumers pull. */
  #prefetch: Prefetch | undefined;
  #isLeaving = false;
  #hasLoggedNack = false;

  constructor(name: string, window: number, send: (frame: Uint8Array<ArrayBuffer>) => void, start?: frames.Resume) {
    this.name = name;
    this.#topic = name.split(" ")[0] ?? name;
    this.isMatched = this.#topic !== name || isPattern(name);
    this.#start = start;
    this.#window = window;
    this.#send = send;
  }

  get routing(): Routing {
    return this.#routing;
  }

  /** Whether the broker has never accepted the subscription. */
  get isNew(): boolean {
    return this.#epoch === undefined;
  }

  /** Begins a conn. Returns the Subscribe for it, which resumes the subscription of an earlier conn. */
  open(conn: number): Uint8Array<ArrayBuffer> {
    this.lose();
    this.#conn = conn;
    this.#requestedAt = performance.now();
    // A queue still has all unacked messages, so there is nothing to resume.
    const epoch = this.#routing === "fanout" && !this.isMatched ? this.#epoch : undefined;
    const resume = epoch === undefined ? undefined : { epoch, after: this.#expected - 1 };
    // The broker does not know of unacked messages of earlier conns. The window is valid as long as the conn, even
    // after the consumer has caught up, so it must not be too small.
    const least = Math.max(1, Math.floor(this.#window / MAX_WINDOW_DIVISOR));
    this.#connWindow = Math.max(this.#window - this.#unackedBytes, least);
    return frames.subscribe(this.name, this.#connWindow, this.isNew ? this.#start : resume);
  }

  /** Forgets what is only valid for one conn. */
  lose(): void {
    clearTimeout(this.#ackTimer);
    this.#ackTimer = undefined;
    this.#conn = 0;
    this.#prefetch = undefined;
    this.#unreportedBytes = 0;
    this.#seen = undefined;
    this.#seenBytes = 0;
    this.#acked = [];
    this.#nacked.clear();
    this.#redeliveries.clear();
    if (this.#routing === "queue") {
      // The broker redelivers them.
      this.#backlog.clear();
    }
  }

  onSubscribed({ epoch, next, routing }: Subscribed): void {
    const isAgain = this.#epoch === epoch;
    if (!this.isNew && this.isMatched) {
      this.#addGap(UNKNOWN_GAP);
    } else if (!this.isNew && !isAgain && routing === "fanout") {
      this.#addGap({ from: Math.min(1, next - 1), to: next - 1, reason: "restarted" });
    }
    if (!isAgain) {
      this.#expected = next;
    }
    this.#epoch = epoch;
    this.#routing = routing;
  }

  onPullStart({ holdMs, hasOtherQueues }: PullSettings): void {
    if (!this.#isLeaving && this.#routing === "queue") {
      this.#prefetch ??= new Prefetch(performance.now() - this.#requestedAt, holdMs, hasOtherQueues);
      this.#prefetch.onStart();
    }
  }

  /** Sends the acks, returns prefetched messages to their queue, and asks for no more. */
  stopPulling(): void {
    this.#isLeaving = true;
    this.#returnPrefetched();
    this.flush();
  }

  /** Takes a Deliver in. Throws an {@link OverrunError}. */
  onDeliver(deliver: Deliver): void {
    const { first, block } = deliver;
    const isQueue = this.#routing === "queue";
    this.#checkWindow();
    if (this.#backlog.bytes > this.#maxBytes) {
      // A consumer that pulls cannot skip messages, since it reports them by their count.
      this.#returnPrefetched();
    }
    if (this.#prefetch?.isReturning) {
      return;
    }
    while (isQueue && this.#backlog.bytes > this.#maxBytes) {
      // The oldest messages have been here for longer than the broker waits for acks. Others get them.
      this.#backlog.shift();
    }
    if (!isQueue && first > this.#expected) {
      this.#addGap({ from: this.#expected, to: first - 1, reason: "dropped" });
    }
    let seq = first;
    for (let data = block.take(); data; data = block.take()) {
      // After a reconnect, the first ones may be known already.
      if (isQueue || seq >= this.#expected) {
        this.#addMessage(deliver, seq, data, deliver.headers ? frames.LENGTH_PREFIX + deliver.headers.length : 0);
      }
      seq += 1;
    }
    this.#expected = Math.max(this.#expected, seq);
    if (this.#prefetch) {
      this.#prefetch.onReceived(seq - first, performance.now());
      this.#flushSoon();
    }
  }

  /** Takes a frame of one of the topics in. The broker reports all gaps. Throws an {@link OverrunError}. */
  onMatched({ frame, length }: Matched): void {
    if (frame.kind === "gap") {
      this.#addGap({ from: frame.from, to: frame.to, reason: frame.reason }, frame.topic);
      return;
    }
    this.#checkWindow();
    const { block, headers } = frame;
    // All bytes of the frame count for the window.
    let extra = length - block.length + (headers ? frames.LENGTH_PREFIX + headers.length : 0);
    for (let seq = frame.first, data = block.take(); data; seq += 1, data = block.take()) {
      this.#addMessage(frame, seq, data, extra);
      extra = 0;
    }
  }

  /** Takes a Gap in. It begins at the expected number, whatever the broker says. */
  onGap({ from, to, reason }: Gap): void {
    if (reason === "restarted" && from === 0 && to === 0) {
      // The broker has lost its uplink.
      this.#addGap(UNKNOWN_GAP);
    }
    // `onSubscribed` has already shown a restart.
    if (reason !== "restarted" && this.#routing === "fanout" && this.#expected <= to) {
      this.#addGap({ from: this.#expected, to, reason });
      this.#expected = to + 1;
    }
  }

  /** Takes out the next message, or the gap before it. */
  take(): Item | undefined {
    const item = this.#prefetch ? this.#takePrefetched(this.#prefetch) : this.#shift();
    if (item) {
      return item;
    }
    const gap = this.#lastGap;
    this.#lastGap = undefined;
    return gap;
  }

  /** Notes that the consumer is done with a message of a fanout topic. */
  seen({ seq, conn, cost }: Waiting): void {
    this.#unackedBytes -= cost;
    if (conn === this.#conn) {
      this.#seenBytes += cost;
      this.#seen = this.isMatched ? this.#seenBytes : seq;
      this.#report(cost);
    }
  }

  /** Acks or nacks a message of a queue. */
  settle(message: Waiting, verdict: "ack" | "nack"): void {
    const { seq, conn, cost } = message;
    if (conn !== this.#conn || (verdict === "nack" && this.#hasLater(message))) {
      return;
    }
    this.#redeliveries.delete(seq);
    if (verdict === "ack") {
      addToRuns(this.#acked, seq);
    } else {
      this.#nacked.add(seq);
    }
    this.#report(cost);
  }

  /** Warns of the first nack that comes after the automatic ack of its message. */
  onIgnoredNack(): void {
    if (!this.#hasLoggedNack) {
      this.#hasLoggedNack = true;
      // biome-ignore lint/suspicious/noConsole: The program loses jobs, and an exception would break it.
      console.warn(`a nack in "${this.name}" has no effect, since its message is acked; subscribe with ack: "manual"`);
    }
  }

  /** Starts the ack timeout of a queue's message again. */
  inProgress(message: Waiting): void {
    const { seq, conn } = message;
    if (conn === this.#conn && this.#prefetch && !this.#hasLater(message)) {
      // The Pull comes first, since only messages that were taken have an ack timeout.
      this.flush();
      this.#send(frames.inProgress(this.name, [[seq, 1]]));
    }
  }

  /** Sends the acks of a queue and asks for a message, before its consumer waits. */
  flushQueue(): void {
    if (this.#routing === "queue") {
      this.#prefetch?.onWait(performance.now());
      this.flush();
    }
  }

  /** Drops what has arrived. Later acks have no effect. */
  close(): void {
    this.lose();
    this.#backlog.clear();
    this.#lastGap = undefined;
  }

  /** Sends the acks that wait for others. */
  flush(): void {
    clearTimeout(this.#ackTimer);
    this.#ackTimer = undefined;
    this.#unreportedBytes = 0;
    if (this.#seen !== undefined) {
      this.#send(frames.seen(this.name, this.#seen));
      this.#seen = undefined;
    }
    if (this.#acked.length !== 0) {
      this.#send(frames.settle(this.name, "ack", this.#acked));
      this.#acked = [];
    }
    const hasNacks = this.#nacked.size !== 0;
    if (hasNacks) {
      this.#send(frames.settle(this.name, "nack", [...this.#nacked].reduce(addToRuns, [])));
      this.#nacked.clear();
    }
    const pull = this.#prefetch?.nextPull(hasNacks);
    if (pull) {
      this.#send(frames.pull(this.name, pull));
    }
    if (this.#prefetch?.isHolding) {
      this.#flushSoon();
    }
  }

  /** The same timer watches how long prefetched messages stay. */
  #flushSoon(): void {
    this.#ackTimer ??= setTimeout(() => {
      if (this.#prefetch?.isOverdue(performance.now())) {
        this.#returnPrefetched();
      }
      this.flush();
    }, MAX_ACK_DELAY_MS);
  }

  #takePrefetched(prefetch: Prefetch): Item | undefined {
    const now = performance.now();
    // The timer does not run while a program works without waiting for anything.
    if (prefetch.isOverdue(now)) {
      this.#returnPrefetched();
    }
    const item = this.#shift();
    if (item?.message?.routing === "queue") {
      prefetch.onTake(now);
      if (prefetch.isUrgent) {
        this.flush();
      }
    }
    return item;
  }

  #shift(): Item | undefined {
    const item = this.#backlog.shift();
    const message = item?.message;
    if (message && message.redelivered > 0) {
      // An unsent nack is meant for an earlier delivery, which has timed out.
      this.#nacked.delete(message.seq);
      this.#redeliveries.set(message.seq, message);
      if (this.#redeliveries.size > MAX_REDELIVERIES) {
        this.#redeliveries.delete(this.#redeliveries.keys().next().value ?? 0);
      }
    }
    return item;
  }

  /** Returns whether the program has a later delivery of this message. */
  #hasLater(message: Waiting): boolean {
    return (this.#redeliveries.get(message.seq) ?? message) !== message;
  }

  /** The next flush tells the broker. */
  #returnPrefetched(): void {
    if (this.#prefetch) {
      this.#prefetch.returnAll();
      this.#backlog.clear();
    }
  }

  get #maxBytes(): number {
    return 2 * this.#window + MAX_EXCESS_BYTES;
  }

  #checkWindow(): void {
    if (this.#routing === "fanout" && this.#unackedBytes > this.#maxBytes) {
      throw new OverrunError("the broker sent more than the window of a subscription");
    }
  }

  /** Appends a message, which takes `extra` bytes of the window beside its own. */
  #addMessage(deliver: Deliver, seq: number, data: Uint8Array, extra: number): void {
    this.#pushLastGap();
    const { redelivered, replyTo, headers = NOTHING } = deliver;
    const topic = this.isMatched ? deliver.topic : this.#topic;
    const names = replyTo ? `${topic} ${replyTo}` : topic;
    const [routing, conn, cost] = [this.#routing, this.#conn, frames.LENGTH_PREFIX + data.length + extra];
    this.#backlog.push({ seq, redelivered, routing, conn, names, headers, data, cost });
    if (routing === "fanout") {
      this.#unackedBytes += cost;
    }
  }

  /** Gaps do not count for the window, so they are merged: adjacent ones of a topic, and all if there are many. */
  #addGap(gap: Gap, topic = this.#topic): void {
    if (this.isMatched && this.#backlog.gaps >= MAX_GAPS) {
      this.#lastGap = { gap: UNKNOWN_GAP, topic: this.#topic };
      return;
    }
    if (this.isMatched) {
      this.#pushLastGap();
    }
    const last = this.#lastGap?.gap;
    // How many old messages are missing is not known, so an earlier gap adds nothing to a restart.
    const isMerged = last && gap.reason !== "restarted";
    this.#lastGap = { gap: isMerged ? { ...last, from: last.from || gap.from, to: gap.to } : gap, topic };
  }

  #pushLastGap(): void {
    if (this.#lastGap) {
      this.#backlog.pushGap(this.#lastGap.gap, this.#lastGap.topic);
      this.#lastGap = undefined;
    }
  }

  /** Acks wait a little for others, unless the broker may wait for them. */
  #report(cost: number): void {
    this.#unreportedBytes += cost;
    const runs = Math.max(this.#acked.length, this.#nacked.size);
    if (this.#unreportedBytes * 4 > this.#connWindow || runs === frames.MAX_RUNS) {
      this.flush();
    } else {
      this.#flushSoon();
    }
  }
}

function addToRuns(runs: frames.Run[], seq: number): frames.Run[] {
  const last = runs.at(-1);
  if (last && last[0] + last[1] === seq) {
    runs[runs.length - 1] = [last[0], last[1] + 1];
  } else {
    runs.push([seq, 1]);
  }
  return runs;
}

/** Beyond this, the oldest are forgotten. Nothing else removes those that have timed out and gone to others. */
const MAX_REDELIVERIES = 4096;
/** The bytes that may wait beyond twice the window, for messages that are longer than it. */
const MAX_EXCESS_BYTES = 1 << 20;
/** The window of a new conn is at least the whole one divided by this, however much is unacked. */
const MAX_WINDOW_DIVISOR = 16;
const MAX_ACK_DELAY_MS = 20;
/** The gap of a pattern or a group after its conn was lost. The broker does not know what it has missed. */
const UNKNOWN_GAP: Gap = Object.freeze({ from: 0, to: 0, reason: "restarted" });
const MAX_GAPS = 1024;
