// Names, patterns, groups, headers, requests and replay.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Broker, noBroker } from "./support/broker.js";
import { client, take } from "./support/client.js";
import { eventsOf, waitFor } from "./support/wait.js";

const options = { skip: noBroker };
const start = (t, set = []) => Broker.start(t, { topics: [">", "q:queue", "kept"], set });

async function subscribed(connected, topic, subscribeOptions) {
  const subscription = connected.subscribe(topic, subscribeOptions);
  await subscription.ready;
  return subscription;
}

/** Replies to each request with what `answer` returns for it. */
async function respond(connected, topic, answer) {
  const requests = await subscribed(connected, topic);
  void (async () => {
    for await (const request of requests) {
      await connected.publish(request.replyTo, answer(request));
    }
  })();
}

test("every valid name is accepted, and no other", options, async (t) => {
  const alice = await client(t, (await start(t)).address());
  const all = await subscribed(alice, ">");
  for (const name of [
    "_a",
    "$SYS.x",
    'size."xl"',
    "a*",
    "a..b",
    "\ufeff東京.\u{1f980}",
    "é".repeat(127),
    "x".repeat(255),
  ]) {
    const one = await subscribed(alice, name);
    await alice.publishAcknowledged(name, "x");
    assert.deepEqual([(await one.next()).value.topic, (await all.next()).value.topic], [name, name]);
  }
  for (const name of ["", "a b", "a\u0085", "a\0", ".a", "é..b", ">.a", "\ud800", "é".repeat(128)]) {
    assert.throws(() => alice.subscribe(name), { name: "TypeError", message: /no name of a topic/ }, name);
  }
  await assert.rejects(alice.publish("a.*", "x"), { name: "TypeError", message: /is a pattern/ });
  await assert.rejects(alice.publish("x".repeat(250), "x", { replyTo: "reply" }), { message: /254 bytes together/ });
  await assert.rejects(alice.publish("a", "x", { headers: { A: "1\r\nB: 2" } }), { message: /line break/ });
  await assert.rejects(alice.publish("a", "x", { headers: { "A:": "1" } }), TypeError);
});

test("each subscriber gets headers and the topic for replies, whatever its window", options, async (t) => {
  const alice = await client(t, (await start(t)).address());
  const headers = [
    ["Trace", "7"],
    ["Trace", "x".repeat(1000)],
  ];
  for (const [topic, name, group] of [
    ["a", "a"],
    ["b.c", "b.*"],
    ["d", "d", "g"],
    ["q", "q"],
  ]) {
    const subscription = await subscribed(alice, name, { window: 3000, group, ack: "auto" });
    for (let round = 0; round < 20; round += 1) {
      await alice.publish(topic, "whole", { headers, replyTo: "back" });
      await alice.publish(topic, "plain");
      await alice.publish(topic, "plain");
    }
    for (const [index, message] of (await take(subscription, 60)).entries()) {
      const expected = index % 3 === 0 ? ["whole", "back", headers] : ["plain", undefined, []];
      assert.deepEqual([message.text, message.replyTo, [...message.headers]], expected);
      assert.deepEqual([message.topic, message.seq], [topic, index + 1]);
      assert.equal(message.headers.get("trace"), index % 3 === 0 ? "7" : undefined);
    }
  }
});

test("the members of a group share its messages", options, async (t) => {
  const broker = await start(t);
  const [alice, bob] = [await client(t, broker.address()), await client(t, broker.address())];
  const got = [[], []];
  for (const [index, member] of [alice, bob].entries()) {
    const subscription = await subscribed(member, "jobs.*", { group: "g" });
    void (async () => {
      for await (const { seq } of subscription) {
        got[index].push(seq);
      }
    })();
  }
  const all = Array.from({ length: 20 }, (_, index) => index + 1);
  for (const seq of all) {
    await alice.publishAcknowledged("jobs.a", "x");
    await waitFor(() => got.flat().includes(seq));
  }
  assert.deepEqual(
    got.flat().sort((a, b) => a - b),
    all,
  );
  assert.ok(
    got.every((seqs) => seqs.length !== 0),
    JSON.stringify(got),
  );
});

test("a pattern is told of gaps, and goes on over a new conn", options, async (t) => {
  const broker = await start(t, ["topics[0].buffer_size=2"]);
  const [events, gaps] = [eventsOf(), []];
  const alice = await client(t, broker.address(), { onEvent: events.push });
  const all = await subscribed(alice, "a.*", { window: 1, onGap: (gap, topic) => gaps.push({ ...gap, topic }) });
  for (let seq = 1; seq <= 6; seq += 1) {
    await alice.publishAcknowledged("a.b", "x");
    // The first one fills the window.
    assert.ok(seq > 1 || (await all.next()).value.seq === 1);
  }
  assert.deepEqual(
    (await take(all, 2)).map(({ seq }) => seq),
    [5, 6],
  );
  await broker.restart();
  await events.next("disconnected");
  await alice.publishAcknowledged("a.c", "x");
  assert.equal((await all.next()).value.topic, "a.c");
  assert.deepEqual(gaps, [
    { from: 2, to: 4, reason: "dropped", topic: "a.b" },
    { from: 0, to: 0, reason: "restarted", topic: "a.*" },
  ]);
});

test("a subscription starts with kept messages", options, async (t) => {
  const alice = await client(t, (await start(t, ["topics[2].keep_messages=2"])).address());
  for (const text of ["x", "y", "z"]) {
    await alice.publishAcknowledged("kept", text, { headers: { Text: text } });
  }
  for (const [from, text, missed] of [
    ["last", "z", []],
    [3, "z", []],
    [1, "y", [1]],
    [{ ago: 3_600_000 }, "y", []],
  ]) {
    const gaps = [];
    const subscription = alice.subscribe("kept", { start: from, onGap: ({ to }) => gaps.push(to) });
    const { value } = await subscription.next();
    assert.deepEqual([value.text, value.headers.get("Text"), gaps], [text, text, missed]);
    subscription.unsubscribe();
  }
  assert.throws(() => alice.subscribe("a.*", { start: "last" }), TypeError);
  assert.throws(() => alice.subscribe("kept", { start: "first" }), RangeError);
});

test("many requests wait at once, each for its own reply", options, async (t) => {
  const broker = await start(t);
  const [alice, bob] = [await client(t, broker.address()), await client(t, broker.address())];
  await assert.rejects(alice.request("echo", "x"), { name: "RequestError", code: "no-responders" });
  await respond(bob, "echo", ({ data }) => data);
  // There are more topics for replies than the responder keeps queues for.
  for (let round = 0; round < 3; round += 1) {
    const texts = Array.from({ length: 500 }, (_, index) => `${round} ${index}`);
    const replies = await Promise.all(texts.map((text) => alice.request("echo", text, { timeout: 120_000 })));
    assert.deepEqual(
      replies.map(({ text }) => text),
      texts,
    );
  }
  await respond(alice, "echo", () => "too");
  const texts = [];
  for await (const { text } of alice.requestMany("echo", "me", { timeout: 120_000 })) {
    if (texts.push(text) === 2) {
      break;
    }
  }
  assert.deepEqual(texts.sort(), ["me", "too"]);
});

test("a request ends with its timeout, its signal, or the client", options, async (t) => {
  const alice = await client(t, (await start(t)).address());
  await subscribed(alice, "silent");
  await assert.rejects(alice.request("silent", "x", { timeout: 20 }), { code: "timeout" });
  const [abort, timeout] = [new AbortController(), 120_000];
  const aborted = alice.request("silent", "x", { timeout, signal: abort.signal });
  abort.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  const closed = assert.rejects(alice.request("silent", "x", { timeout }), { code: "closed" });
  await alice.close();
  await closed;
  const bob = await client(t, (await Broker.start(t)).address());
  await assert.rejects(bob.request("t", "x", { timeout }), { message: /_INBOX/ });
});
