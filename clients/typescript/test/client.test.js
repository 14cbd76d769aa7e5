import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../dist/node.js";
import { Broker, noBroker } from "./support/broker.js";
import { client, take } from "./support/client.js";

const MIB = 1 << 20;

for (const listen of ["tcp://127.0.0.1:0", "unix://FOLDER/broker.sock", "ws://127.0.0.1:0"]) {
  const scheme = listen.split(":")[0];

  test(`messages arrive as they were published, over ${scheme}`, { skip: noBroker }, async (t) => {
    const broker = await Broker.start(t, { listen: [listen], args: listen.startsWith("ws:") ? ["--open"] : [] });
    const alice = await client(t, broker.address(scheme));
    const subscription = alice.subscribe("t");
    await subscription.ready;
    assert.equal(subscription.routing, "fanout");
    const binary = Uint8Array.from({ length: 256 }, (_, byte) => byte);
    const longest = new Uint8Array(MIB).fill(7);
    const published = ["hello", "", "Zürich, Ελλάδα, 東京, \u{1f980}, \0, \u202e, \ufeff", binary, longest];
    for (const message of published) {
      await alice.publish("t", message);
    }
    const messages = await take(subscription, published.length);
    assert.deepEqual(
      messages.slice(0, 3).map(({ text }) => text),
      published.slice(0, 3),
    );
    assert.deepEqual(
      messages.slice(3).map(({ data }) => data),
      published.slice(3),
    );
    assert.deepEqual(
      messages.map(({ seq }) => seq),
      [1, 2, 3, 4, 5],
    );
    assert.deepEqual(await alice.close(), { unsent: 0, uncertain: 0 });
    assert.deepEqual(await subscription.next(), { done: true, value: undefined });
  });
}

test("a message is what it was when it was published", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t);
  const alice = await client(t, broker.address());
  const subscription = alice.subscribe("t");
  await subscription.ready;
  for (const bytes of [Buffer.from("abc"), Uint8Array.of(97, 98, 99)]) {
    const published = alice.publish("t", bytes);
    bytes.fill(0);
    await published;
    assert.equal((await subscription.next()).value.text, "abc");
  }
  await assert.rejects(alice.publish("t", { text: "abc" }), { name: "TypeError", message: /JSON.stringify/ });
});

test("a receipt says the number and the subscribers", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t);
  const alice = await client(t, broker.address());
  const bob = await client(t, broker.address());
  assert.deepEqual(await alice.publishAcknowledged("t", "one"), { seq: 1, subscribers: 0 });
  await bob.subscribe("t").ready;
  const receipts = await Promise.all(["two", "three"].map((text) => alice.publishAcknowledged("t", text)));
  assert.deepEqual(receipts, [
    { seq: 2, subscribers: 1 },
    { seq: 3, subscribers: 1 },
  ]);
});

test("refusals are errors with a reason", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t, { set: ["topics.t.max_message_size=10B"] });
  const events = [];
  const alice = await client(t, broker.address(), { onEvent: (event) => events.push(event) });
  const refused = { name: "PublishError", code: "refused" };
  await assert.rejects(alice.publishAcknowledged("unknown", "x"), { ...refused, refusal: "unknown-topic" });
  await assert.rejects(alice.publish("unknown", "x"), { ...refused, refusal: "unknown-topic" });
  const long = alice.publishAcknowledged("t", "x".repeat(11));
  const short = alice.publishAcknowledged("t", "x".repeat(10));
  await assert.rejects(long, { ...refused, refusal: "too-large", message: /11 bytes.* 10 bytes/ });
  assert.equal((await short).seq, 1);
  await assert.rejects(alice.publish("t", new Uint8Array(2 * MIB)), { code: "too-large" });
  await assert.rejects(alice.publish("no name", "x"), TypeError);
  await assert.rejects(alice.subscribe("unknown").next(), { name: "SubscribeError", code: "unknown-topic" });
  alice.subscribe("t");
  assert.throws(() => alice.subscribe("t"), { code: "already" });
  assert.ok(events.some(({ type, topic, messages }) => type === "refused" && topic === "unknown" && messages === 1));
  await alice.close();
  await assert.rejects(alice.publish("t", "x"), { code: "closed" });
  assert.throws(() => alice.subscribe("t"), { code: "closed" });
});

test("topics with longer messages than a client takes are refused", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t, { set: ["topics.t.max_message_size=2000B"] });
  const alice = await client(t, broker.address(), { maxFrame: 2000 + 16 });
  const bob = await client(t, broker.address(), { maxFrame: 2000 + 15 });
  await alice.subscribe("t").ready;
  const expected = { code: "too-large", message: /2000 bytes; connect with a maxFrame of at least 2016/ };
  await assert.rejects(bob.subscribe("t").next(), expected);
  // Only on its own conn does a message come after the client has unsubscribed.
  assert.equal((await bob.publishAcknowledged("t", "x")).subscribers, 1);
  assert.equal((await alice.publishAcknowledged("t", new Uint8Array(2000))).subscribers, 1);
  assert.ok(bob.isConnected);
  await bob[Symbol.asyncDispose]();
  assert.ok(!bob.isConnected);
});

test("a loop that is left unsubscribes, and another one can begin", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t);
  const alice = await client(t, broker.address());
  for (const text of ["one", "two", "three"]) {
    const subscription = alice.subscribe("t");
    await subscription.ready;
    await alice.publish("t", text);
    for await (const message of subscription) {
      assert.equal(message.text, text);
      break;
    }
  }
  assert.equal((await alice.publishAcknowledged("t", "four")).subscribers, 0);
});

test("a signal ends a subscription", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t);
  const alice = await client(t, broker.address());
  const stop = new AbortController();
  const next = alice.subscribe("t", { signal: stop.signal }).next();
  stop.abort();
  await assert.rejects(next, { name: "AbortError" });
  await assert.rejects(connect(broker.address(), { signal: AbortSignal.abort() }), { name: "AbortError" });
  await alice.subscribe("t").ready;
});

test("messages of a queue are redelivered until they are acked", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t);
  const alice = await client(t, broker.address());
  await Promise.all(["one", "two", "three"].map((text) => alice.publish("q", text)));
  const worker = await client(t, broker.address());
  const tasks = worker.subscribe("q", { ack: "auto" });
  const [first] = await take(tasks, 1);
  assert.equal(first.text, "one");
  first.nack();
  // Asking for the next one acks the one before.
  const rest = await take(tasks, 3);
  assert.deepEqual(
    rest.map(({ text, redelivered }) => [text, redelivered]),
    [
      ["two", 0],
      ["three", 0],
      ["one", 1],
    ],
  );
  await worker.close();
  // The last one was not acked.
  const [last] = await take(alice.subscribe("q", { ack: "manual" }), 1);
  assert.deepEqual([last.text, last.redelivered], ["one", 2]);
  last.ack();
  assert.deepEqual(await alice.close(), { unsent: 0, uncertain: 0 });
});

test("a client proves its key, and checks that of the broker", { skip: noBroker }, async (t) => {
  const { nodeId } = await import("../dist/node.js");
  const key = await crypto.subtle.generateKey("Ed25519", false, ["sign", "verify"]);
  const node = await nodeId(key);
  const broker = await Broker.start(t, { set: [`topics.t.publish=["${node}"]`] });
  const alice = await client(t, broker.address(), { key });
  const bob = await client(t, broker.address());
  assert.equal((await alice.publishAcknowledged("t", "x")).seq, 1);
  await assert.rejects(bob.publishAcknowledged("t", "x"), { refusal: "not-allowed" });
  const other = connect(broker.address(), { expectBroker: node });
  await assert.rejects(other, { name: "ConnectError", message: new RegExp(`not proven to be ${node}`) });
});

test("the error of a failed connect names each address", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "rumormill-"));
  t.after(() => rm(folder, { recursive: true }));
  const missing = `unix://${folder}/none.sock`;
  await assert.rejects(connect([missing, "quic://broker.example"]), (error) => {
    assert.match(error.message, /^no broker could be reached: unix:.*none.sock: .*ENOENT/);
    assert.match(error.message, /; quic:.*: no transport 'quic'; there are tcp, unix, ws, wss$/);
    return error.errors.length === 2;
  });
  await assert.rejects(connect("tcp://broker.example"), { message: /write tcp:\/\/host:port/ });
  await assert.rejects(connect([]), { message: "no address of a broker was given" });
  await assert.rejects(connect(missing, { buffer: 1 }), RangeError);
});
