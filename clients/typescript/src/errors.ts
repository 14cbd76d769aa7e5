// The errors of a client. Each has a `code` to decide by, and a text that says what to do.

import { type EndReason, endText, type RefusalReason, refusalText } from "./wire/reasons.js";

/** No broker could be reached. `errors` has the failure at each address. */
export class ConnectError extends AggregateError {
  override readonly name = "ConnectError";

  constructor(failures: readonly { readonly url: string; readonly error: Error }[]) {
    const each = failures.map(({ url, error }) => `${url}: ${error.message}`).join("; ");
    super(
      failures.map(({ error }) => error),
      each ? `no broker could be reached: ${each}` : "no address of a broker was given",
    );
  }
}

/** The broker has refused the client. */
export class RefusedError extends Error {
  override readonly name = "RefusedError";
  readonly reason: RefusalReason;

  constructor(reason: RefusalReason, text: string) {
    super(`the broker refused: ${text || refusalText(reason)}`);
    this.reason = reason;
  }
}

const PUBLISH_TEXTS = {
  closed: "the client is closed",
  full: "the buffer of messages to send is full; await publish() before the next one, or publish less",
  refused: "the broker refused",
  "too-large": "the message is too long",
  uncertain: "it is not known whether the broker has the message; publishing it again may duplicate it",
  unsent: "the client was closed before the message was sent",
} as const;

/** Why a message was not published. Only with `uncertain`, the broker may have it. */
export class PublishError extends Error {
  override readonly name = "PublishError";
  readonly code: keyof typeof PUBLISH_TEXTS;
  /** The broker's reason, if the code is `refused`. */
  readonly refusal: RefusalReason | undefined;

  constructor(code: keyof typeof PUBLISH_TEXTS, details = "", refusal?: RefusalReason) {
    super(details ? `${PUBLISH_TEXTS[code]}: ${details}` : PUBLISH_TEXTS[code]);
    this.code = code;
    this.refusal = refusal;
  }

  static refused(reason: RefusalReason, text = ""): PublishError {
    return new PublishError("refused", text || refusalText(reason), reason);
  }
}

/** Why a subscription has ended, or did not begin. */
export class SubscribeError extends Error {
  override readonly name = "SubscribeError";
  /**
   * `already`: this client is subscribed to the topic. `closed`: it is closed. `no-ack-policy`: the topic is a queue,
   * and the option `ack` is missing. The others are the broker's.
   */
  readonly code: "already" | "closed" | "no-ack-policy" | EndReason | RefusalReason;

  constructor(topic: string, code: SubscribeError["code"], text: string) {
    super(`topic ${topic}: ${text}`);
    this.code = code;
  }

  static ended(topic: string, reason: EndReason): SubscribeError {
    return new SubscribeError(topic, reason, `the broker ended the subscription: ${endText(reason)}`);
  }

  static refused(topic: string, reason: RefusalReason, text: string): SubscribeError {
    return new SubscribeError(topic, reason, `the broker refused: ${text || refusalText(reason)}`);
  }
}

const REQUEST_TEXTS = {
  closed: "the client is closed",
  missed: "replies were missed, since more came than were taken",
  "no-inbox": "cannot subscribe to replies; the broker needs a topic that covers _INBOX.>",
  "no-responders": "no client is subscribed to the topic",
  timeout: "no reply came in time",
} as const;

/** Why a request has no reply. */
export class RequestError extends Error {
  override readonly name = "RequestError";
  readonly code: keyof typeof REQUEST_TEXTS;

  constructor(code: keyof typeof REQUEST_TEXTS, details = "") {
    super(details ? `${REQUEST_TEXTS[code]}: ${details}` : REQUEST_TEXTS[code]);
    this.code = code;
  }
}

/** Returns what was thrown as an `Error`. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown), { cause: thrown });
}
