// Clients for tests.

import { connect } from "../../dist/node.js";

/** Connects a client, and closes it at the end of the test. */
export async function client(t, url, options) {
  const connected = await connect(url, options);
  t.after(() => connected.close({ timeout: 0 }));
  return connected;
}

/** Takes so many messages. */
export async function take(subscription, count) {
  const messages = [];
  while (messages.length < count) {
    messages.push((await subscription.next()).value);
  }
  return messages;
}
