// What browsers load.

import type { BrokerAddress } from "./address.js";
import { Client } from "./client.js";
import type { Dial } from "./conn.js";
import type { ConnectOptions } from "./options.js";
import { dialWebSocket } from "./web-socket.js";
import { dialWebTransport } from "./web-transport.js";

/**
 * Connects to the first address at which a broker answers, such as `ws://broker.example:4323`. Those with `wt://`
 * (WebTransport) are tried first. When the conn is lost later, the client tries all addresses in turn until it is
 * connected again.
 *
 * Rejects with a `ConnectError`.
 */
export function connect(address: BrokerAddress, options?: ConnectOptions): Promise<Client> {
  return Client.connect(dial, address, options);
}

const dial: Dial = (url, options) => (url.startsWith("wt:") ? dialWebTransport : dialWebSocket)(url, options);

export type { BrokerAddress } from "./address.js";
export type { Client, CloseReport, PublishOptions, RequestOptions } from "./client.js";
export { DatagramConn } from "./datagrams.js";
export { ConnectError, PublishError, RefusedError, RequestError, SubscribeError } from "./errors.js";
export type { ClientEvent, Gap, PublishReceipt } from "./events.js";
export type { HeadersInit, MessageHeaders } from "./headers.js";
export type { Message } from "./message.js";
export type { ConnectOptions } from "./options.js";
export { keyFromPem, nodeId } from "./proof.js";
export type { SubscribeOptions, Subscription } from "./subscription.js";
export type { Routing } from "./wire/broker-frame.js";
export type { Start } from "./wire/client-frame.js";
export type { EndReason, GapReason, RefusalReason } from "./wire/reasons.js";
