// What a user of the client sees: events, gaps, receipts.

import type { ConnectError } from "./errors.js";
import type { GapReason, RefusalReason } from "./wire/reasons.js";

/** An event of a client. */
export type ClientEvent =
  /** The client is connected to a broker. */
  | { readonly type: "connected"; readonly url: string }
  /** The conn was lost. The client reconnects. */
  | { readonly type: "disconnected"; readonly url: string; readonly error: Error }
  /** An attempt to reconnect failed. The next one follows. */
  | { readonly type: "failed"; readonly error: ConnectError }
  /** The broker has refused a request. If it was to publish, so many messages are lost. */
  | {
      readonly type: "refused";
      readonly reason: RefusalReason;
      readonly topic: string;
      readonly messages: number;
      /** The broker's explanation. It can be any text. */
      readonly text: string;
    };

/** Messages that a subscriber misses. */
export interface Gap {
  /** The sequence number of the first missing message. */
  readonly from: number;
  /** The sequence number of the last missing message. */
  readonly to: number;
  /**
   * After a restart of the topic, `from` and `to` are the new numbers that were missed, or 0 if there are none. How
   * many messages with old numbers are missing is not known.
   */
  readonly reason: GapReason;
}

/** A message is queued in the broker's memory for all subscribers. */
export interface PublishReceipt {
  /** The sequence number of the message in its topic. */
  readonly seq: number;
  /** For how many subscribers it is queued. In a queue, the number of consumers. At least 1 for a request that waits. */
  readonly subscribers: number;
}
