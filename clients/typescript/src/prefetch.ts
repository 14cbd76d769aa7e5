// How many messages a consumer of a queue asks for, and when it returns them.

import type { Pull } from "./wire/client-frame.js";

/** A number of messages at a time. */
interface Mark {
  readonly at: number;
  readonly count: number;
}

/**
 * The prefetching of one subscription over one conn. It asks for as many messages as the program takes in a short time,
 * the horizon, and for one more when the program waits. Times are in milliseconds.
 *
 * A promise of `next` cannot be cancelled, so in a `Promise.race` over several queues, one that waits for the broker
 * loses to any other. A client with several queues therefore keeps one message of each at hand, for a short time.
 */
export class Prefetch {
  readonly #horizon: number;
  /** Half of the time after which the broker takes messages back by itself. */
  readonly #maxHold: number;
  readonly #hasOtherQueues: () => boolean;
  /** How many messages should be here or in flight. */
  #target = 0;
  /** The messages that were taken, received and asked for, as a Pull counts them. */
  #taken = 0;
  #received = 0;
  #limit = 0;
  #isWaiting = false;
  #isReturning = false;
  /** Where the measurement of the program's speed began. Waits are left out. */
  #sample: Mark | undefined;
  /** The messages that have been here since a time. */
  #held: Mark | undefined;
  /** What the broker knows. */
  #reported: Pull = { state: "working", taken: 0, limit: 0 };

  constructor(roundTrip: number, holdTimeout: number, hasOtherQueues: () => boolean) {
    this.#hasOtherQueues = hasOtherQueues;
    this.#maxHold = holdTimeout / 2;
    const horizon = MIN_HORIZON_MS + roundTrip * HORIZON_ROUND_TRIPS;
    this.#horizon = Math.min(horizon, MAX_HORIZON_MS, this.#maxHold / HOLD_HORIZONS);
  }

  /** Whether messages that arrive now were returned while they were in flight. */
  get isReturning(): boolean {
    return this.#isReturning;
  }

  /** Whether there are messages that the program has not taken. */
  get isHolding(): boolean {
    return this.#taken < this.#received;
  }

  /** Whether the next Pull should not wait. A slow program reports each message, in case it crashes. */
  get isUrgent(): boolean {
    return this.#target < MAX_SAMPLE_LENGTH || this.#reported.limit <= this.#taken + this.#target / 2;
  }

  /** Notes that the broker has got the returned messages. */
  onStart(): void {
    this.#isReturning = false;
    this.#reported = { ...this.#reported, state: "working" };
  }

  onReceived(count: number, now: number): void {
    const held = this.isHolding ? this.#held : undefined;
    this.#received += count;
    this.#held = held ?? { at: now, count: this.#received };
  }

  /** Counts a message that the program takes. */
  onTake(now: number): void {
    this.#isWaiting = false;
    if (!this.#sample || this.#taken - this.#sample.count >= Math.min(this.#target / 4, MAX_SAMPLE_LENGTH)) {
      this.#endSample(now);
      this.#sample = { at: now, count: this.#taken };
    }
    this.#taken += 1;
    this.#raiseLimit();
  }

  /** Notes that the program has asked for a message, and there is none. */
  onWait(now: number): void {
    this.#endSample(now);
    this.#isWaiting = true;
    this.#held = undefined;
    this.#raiseLimit();
  }

  /** Returns whether messages have been here for too long. */
  isOverdue(now: number): boolean {
    if (!this.#held || this.#taken >= this.#held.count) {
      this.#held = this.isHolding ? { at: now, count: this.#received } : undefined;
      return false;
    }
    const minHold = this.#hasOtherQueues() ? MIN_RACE_HOLD_MS : MIN_HOLD_MS;
    return now - this.#held.at > Math.min(minHold + this.#horizon * HOLD_HORIZONS, this.#maxHold);
  }

  /** Returns all messages that the program has not taken to the broker. The caller drops them. */
  returnAll(): void {
    this.#isReturning = true;
    this.#received = this.#taken;
    this.#limit = this.#taken;
    this.#target = 0;
    this.#sample = undefined;
    this.#held = undefined;
  }

  /**
   * Returns the Pull to send, if anything has changed since the last one. After nacks, it also shows the broker that
   * they are not meant for redeliveries that the program has not taken.
   */
  nextPull(followsNacks: boolean): Pull | undefined {
    const activity = this.#isWaiting ? "waiting" : "working";
    const state = this.#isReturning ? "returning" : activity;
    const last = this.#reported;
    // Messages are returned only once, and the broker has sent none since.
    const isRepeated = followsNacks && !this.#isReturning;
    if (!isRepeated && state === last.state && this.#taken === last.taken && this.#limit === last.limit) {
      return undefined;
    }
    this.#reported = { state, taken: this.#taken, limit: this.#limit };
    return this.#reported;
  }

  #endSample(now: number): void {
    if (this.#sample) {
      const count = this.#taken - this.#sample.count;
      const elapsed = now - this.#sample.at;
      const inHorizon = elapsed > 0 ? Math.floor((count * this.#horizon) / elapsed) : MAX_TARGET;
      // It grows in steps: a program that takes a few messages at once may then work on them for long.
      this.#target = Math.min(inHorizon, this.#target + GROWTH * count, MAX_TARGET);
      this.#sample = undefined;
    }
  }

  #raiseLimit(): void {
    if (!this.#isReturning) {
      const wanted = Math.max(this.#target + Number(this.#isWaiting), Number(this.#hasOtherQueues()));
      this.#limit = Math.max(this.#limit, this.#taken + wanted);
    }
  }
}

/** A job may wait so long beside an idle worker. Longer jobs of several queues take turns in a race. */
const MIN_RACE_HOLD_MS = 750;

// The client in Rust has the same numbers, and the reasons for them: broker/src/client/prefetch.rs.
const MIN_HORIZON_MS = 10;
const MAX_HORIZON_MS = 2000;
const HORIZON_ROUND_TRIPS = 9;
const HOLD_HORIZONS = 3;
const MIN_HOLD_MS = 50;
const GROWTH = 3;
const MAX_TARGET = 1 << 20;
const MAX_SAMPLE_LENGTH = 16;
