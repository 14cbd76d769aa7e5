import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dist/node.js";
import { Broker, noBroker } from "./support/broker.js";
import { TcpProxy } from "./support/network.js";
import { eventsOf, waitFor } from "./support/wait.js";

/** A client whose conn goes through a proxy, and one that has its own. */
async function pair(t, options) {
  const broker = await Broker.start(t, options);
  const proxy = await TcpProxy.start(t, broker.address());
  const events = eventsOf();
  const alice = await connect(proxy.address, { onEvent: events.push, maxBackoff: 200 });
  const bob = await connect(broker.address(), { maxBackoff: 200 });
  t.after(() => Promise.all([alice, bob].map((client) => client.close({ timeout: 0 }))));
  return { broker, proxy, alice, bob, events };
}

test("a subscription is resumed after its conn was cut, and misses nothing silently", { skip: noBroker }, async (t) => {
  const { proxy, alice, bob, events } = await pair(t);
  const gaps = [];
  const subscription = alice.subscribe("t", { onGap: (gap) => gaps.push(gap) });
  await subscription.ready;
  await bob.publishAcknowledged("t", "1");
  assert.equal((await subscription.next()).value.seq, 1);
  proxy.cut();
  await events.next("disconnected");
  await bob.publishAcknowledged("t", "2");
  await waitFor(async () => (await bob.publishAcknowledged("t", "more")).subscribers === 1);
  const { value } = await subscription.next();
  assert.deepEqual(gaps, [{ from: 2, to: value.seq - 1, reason: "away" }]);
  assert.ok(alice.isConnected);
});

test("a receipt that is lost with its conn is uncertain", { skip: noBroker }, async (t) => {
  const { broker, proxy, alice } = await pair(t);
  broker.pause();
  const receipt = alice.publishAcknowledged("t", "x");
  // It is sent before this ends.
  await new Promise((resolve) => setImmediate(resolve));
  proxy.cut();
  await assert.rejects(receipt, { code: "uncertain" });
});

test("a conn to a silent broker is given up", { skip: noBroker }, async (t) => {
  const { broker, events } = await pair(t, { set: ["server.connection_timeout_ms=300"] });
  broker.pause();
  const { error } = await events.next("disconnected");
  assert.match(error.message, /sent nothing for 300 ms/);
});

test("a broker that stops ends no subscription", { skip: noBroker }, async (t) => {
  const { broker, alice, bob, events } = await pair(t);
  const subscription = alice.subscribe("t");
  await subscription.ready;
  await broker.kill("SIGTERM");
  await events.next("disconnected");
  await broker.restart();
  await waitFor(async () => (await bob.publishAcknowledged("t", "x").catch(() => {}))?.subscribers === 1);
  assert.equal((await subscription.next()).value.text, "x");
});

test("messages that wait for a broker are sent when it is back", { skip: noBroker }, async (t) => {
  const { broker, alice, bob, events } = await pair(t);
  const gaps = [];
  const subscription = bob.subscribe("t", { onGap: (gap) => gaps.push(gap) });
  await subscription.ready;
  await alice.publishAcknowledged("t", "before");
  assert.equal((await subscription.next()).value.text, "before");
  await broker.kill();
  await events.next("disconnected");
  const receipts = ["one", "two"].map((text) => alice.publishAcknowledged("q", text));
  await broker.restart();
  assert.deepEqual(
    (await Promise.all(receipts)).map(({ seq }) => seq),
    [1, 2],
  );
  await waitFor(async () => (await alice.publishAcknowledged("t", "after")).subscribers === 1);
  assert.equal((await subscription.next()).value.text, "after");
  assert.equal(gaps[0].reason, "restarted");
});

test("unacked messages of a queue come again after a cut", { skip: noBroker }, async (t) => {
  const { proxy, alice, bob, events } = await pair(t);
  const tasks = alice.subscribe("q", { ack: "auto" });
  await bob.publish("q", "task");
  const { value: first } = await tasks.next();
  proxy.cut();
  await events.next("disconnected");
  // Without effect: the broker redelivers it.
  first.ack();
  const { value: again } = await tasks.next();
  assert.deepEqual([again.text, again.seq, again.redelivered], ["task", first.seq, 1]);
});

test("a client that is closed without a broker says what it leaves", { skip: noBroker }, async (t) => {
  const { broker, alice, events } = await pair(t);
  await broker.kill();
  await events.next("disconnected");
  await alice.publish("t", "one");
  const receipt = alice.publishAcknowledged("t", "two");
  receipt.catch(() => {});
  assert.deepEqual(await alice.close({ timeout: 50 }), { unsent: 2, uncertain: 0 });
  await assert.rejects(receipt, { code: "unsent" });
});
