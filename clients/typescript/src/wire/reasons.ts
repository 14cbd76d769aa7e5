// The reasons for refusals, gaps and ends of subscriptions. Their codes on the wire count from 1.

const REFUSALS = [
  ["already-subscribed", "the conn is already subscribed to this topic"],
  ["full", "the topic is full"],
  ["malformed", "the frame is malformed"],
  ["memory", "the broker's memory for messages is full"],
  [
    "not-allowed",
    `the client has no access; set the topic's publish or subscribe to ["trusted", "ITS KEY"] or ["anybody"], ` +
      "or use broker --open",
  ],
  ["not-subscribed", "the conn is not subscribed to this topic"],
  ["overrun", "the client has published more than its credit"],
  ["stopping", "the broker is stopping"],
  ["too-large", "a message is longer than the topic or the transport allows"],
  ["too-many-subscriptions", "the conn has too many subscriptions"],
  ["unknown-topic", "there is no such topic"],
  ["unproven", "the signature does not prove the node that the Hello named"],
  ["unexpected", "the frame came at the wrong moment"],
  ["too-many-conns", "the broker has too many conns"],
  ["bad-name", "this is not a valid topic name"],
] as const;

const GAPS = [
  ["dropped", "the subscriber was too slow"],
  ["away", "the subscriber was not connected"],
  ["restarted", "the topic has restarted"],
] as const;

const ENDS = [
  ["unsubscribed", "unsubscribed"],
  ["removed", "the topic was removed"],
  ["lagging", "the subscriber was too slow"],
  ["blocking", "the subscriber blocked publishers for too long"],
  ["stopping", "the broker is stopping"],
  ["not-allowed", "the client has no access any more"],
] as const;

/** Why a broker has refused a request. */
export type RefusalReason = (typeof REFUSALS)[number][0];

/** Why a subscriber misses messages. */
export type GapReason = (typeof GAPS)[number][0];

/** Why a broker has ended a subscription. */
export type EndReason = (typeof ENDS)[number][0];

/** All reasons of gaps. */
export const GAP_REASONS: readonly GapReason[] = GAPS.map(([reason]) => reason);

/** Returns the refusal with this code, if there is one. */
export const refusalOf = (code: number): RefusalReason | undefined => REFUSALS[code - 1]?.[0];

/** Returns the reason of a gap with this code, if there is one. */
export const gapOf = (code: number): GapReason | undefined => GAP_REASONS[code - 1];

/** Returns the reason of an end with this code, if there is one. */
export const endOf = (code: number): EndReason | undefined => ENDS[code - 1]?.[0];

/** Explains a refusal. */
export const refusalText = (reason: RefusalReason): string => textOf(REFUSALS, reason);

/** Explains an end. */
export const endText = (reason: EndReason): string => textOf(ENDS, reason);

function textOf(reasons: readonly (readonly [string, string])[], reason: string): string {
  return reasons.find(([name]) => name === reason)?.[1] ?? reason;
}
