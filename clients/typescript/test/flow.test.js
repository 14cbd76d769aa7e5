import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dist/node.js";
import { Broker, noBroker } from "./support/broker.js";
import { waitFor } from "./support/wait.js";

const KIB = 1024;

/** A broker, a publisher and a subscriber. */
async function start(t, options, publisher) {
  const broker = await Broker.start(t, options);
  const clients = await Promise.all([connect(broker.address(), publisher), connect(broker.address())]);
  t.after(() => Promise.all(clients.map((client) => client.close({ timeout: 0 }))));
  return [broker, ...clients];
}

test("a consumer that sleeps withholds credit, and gets a gap", { skip: noBroker }, async (t) => {
  const set = ["topics.t.buffer_size=10"];
  const [, alice, bob] = await start(t, { set });
  const gaps = [];
  const subscription = bob.subscribe("t", { window: 64 * KIB, onGap: (gap) => gaps.push(gap) });
  await subscription.ready;
  const message = new Uint8Array(KIB);
  const count = 1000;
  for (let seq = 1; seq <= count; seq += 1) {
    assert.deepEqual(await alice.publishAcknowledged("t", message), { seq, subscribers: 1 });
  }
  // The window, and what the broker holds.
  const seqs = [];
  while (seqs.at(-1) !== count) {
    seqs.push((await subscription.next()).value.seq);
  }
  const missing = gaps.reduce((sum, { from, to }) => sum + to - from + 1, 0);
  assert.ok(seqs.length < 64 + 10 + 5, `${seqs.length} messages waited`);
  assert.equal(seqs.length + missing, count);
  assert.ok(gaps.every(({ reason }) => reason === "dropped"));
});

test("with a window of one byte, messages come one by one", { skip: noBroker }, async (t) => {
  const [, alice, bob] = await start(t);
  const tasks = bob.subscribe("q", { window: 1, ack: "auto" });
  await Promise.all(["1", "2", "3"].map((text) => alice.publishAcknowledged("q", text)));
  for (const text of ["1", "2", "3"]) {
    assert.equal((await tasks.next()).value.text, text);
  }
});

test("publishers wait while the broker is blocked, and then go on", { skip: noBroker }, async (t) => {
  const set = ["topics.q.policy=block", "topics.q.buffer_size=10", "topics.q.block_timeout=1m"];
  const buffer = 100 * KIB;
  const [, alice, bob] = await start(t, { set, topics: ["t", "q:queue"] }, { buffer });
  const message = new Uint8Array(10 * KIB);
  let accepted = 0;
  const publishing = (async () => {
    for (; accepted < 300; accepted += 1) {
      await alice.publish("q", message);
    }
  })();
  // One window is sent, one buffer waits.
  const most = (1024 + 100) / 10 + 10;
  await waitFor(() => accepted > 100);
  const stuck = await waitFor(async () => {
    const before = accepted;
    for (let step = 0; step < 20; step += 1) {
      await bob.publishAcknowledged("t", "the broker has done something else");
    }
    return before === accepted && accepted;
  });
  assert.ok(stuck <= most, `${stuck} were accepted`);
  let received = 0;
  for await (const { data } of bob.subscribe("q", { ack: "auto" })) {
    assert.equal(data.length, message.length);
    received += 1;
    if (received === 300) {
      break;
    }
  }
  await publishing;
});

test("publishers at a full queue keep their order, and hold up no other topic", { skip: noBroker }, async (t) => {
  const [, alice, bob] = await start(t, { set: ["topics.q.buffer_size=1"] }, { buffer: 4096 * KIB });
  const job = (number) => new Uint8Array((number % 2 === 0 ? 150 : 50) * KIB).fill(number);
  const jobs = Promise.all(Array.from({ length: 70 }, (_, number) => alice.publish("q", job(number))));
  const signal = AbortSignal.timeout(30_000);
  await Promise.all(
    Array.from({ length: 8 }, () => alice.publishAcknowledged("t", new Uint8Array(500 * KIB), { signal })),
  );
  const queue = bob.subscribe("q", { ack: "auto" });
  for (let number = 0; number < 70; number += 1) {
    assert.equal((await queue.next()).value.data[0], number);
  }
  await jobs;
});

test("a publisher that gives up makes room for shorter messages", { skip: noBroker }, async (t) => {
  const [broker, alice] = await start(t, {}, { buffer: 10 * KIB });
  await broker.kill();
  await waitFor(() => !alice.isConnected);
  await alice.publish("t", new Uint8Array(6 * KIB));
  const giveUp = new AbortController();
  const long = alice.publish("t", new Uint8Array(6 * KIB), { signal: giveUp.signal });
  const short = alice.publish("t", "short");
  giveUp.abort();
  await assert.rejects(long, { name: "AbortError" });
  await short;
  assert.deepEqual(await alice.close({ timeout: 0 }), { unsent: 2, uncertain: 0 });
});

test("a publisher that does not wait is refused when the buffer is full", { skip: noBroker }, async (t) => {
  const [broker, alice] = await start(t, {}, { buffer: 10 * KIB });
  await broker.kill();
  await waitFor(() => !alice.isConnected);
  const results = await Promise.allSettled(
    Array.from({ length: 50 }, () =>
      Promise.race([
        alice.publish("t", new Uint8Array(KIB)),
        new Promise((resolve) => setTimeout(resolve, 10, "waits")),
      ]),
    ),
  );
  const count = (check) => results.filter(check).length;
  assert.equal(
    count(({ status, value }) => status === "fulfilled" && value === undefined),
    8,
  );
  assert.equal(
    count(({ value }) => value === "waits"),
    8,
  );
  assert.equal(
    count(({ reason }) => reason?.code === "full"),
    34,
  );
});

for (const [rows, isAwaited] of [
  [10_000, false],
  [2000, true],
]) {
  test(`close sends all of ${rows} rows, and ends when they have arrived`, { skip: noBroker }, async (t) => {
    // No regular Ping can end the close in time.
    const [, alice, bob] = await start(t, { set: ["server.connection_timeout_ms=600000"] });
    const row = new Uint8Array(1000);
    await alice.publishAcknowledged("q", row);
    const published = [];
    for (let count = 1; count < rows; count += 1) {
      published.push(alice.publish("q", row));
      if (isAwaited) {
        await published.at(-1);
      }
    }
    const [report] = await Promise.all([alice.close({ timeout: 30_000 }), ...published]);
    assert.deepEqual(report, { unsent: 0, uncertain: 0 });
    const jobs = bob.subscribe("q", { ack: "auto" });
    for (let seq = 1; seq <= rows; seq += 1) {
      assert.equal((await jobs.next()).value.seq, seq);
    }
  });
}

test("close counts the messages of waiting publishers as unsent", { skip: noBroker }, async (t) => {
  const [broker, alice] = await start(t, {}, { buffer: 10 * KIB });
  await broker.kill();
  await waitFor(() => !alice.isConnected);
  const published = [1, 2].map(() => alice.publish("t", new Uint8Array(6 * KIB)));
  const [report] = await Promise.all([alice.close({ timeout: 0 }), ...published]);
  assert.deepEqual(report, { unsent: 2, uncertain: 0 });
});

test("aborting the client refuses the waiting publishers", { skip: noBroker }, async (t) => {
  const abort = new AbortController();
  const [, alice] = await start(t, {}, { buffer: 10 * KIB, signal: abort.signal });
  const [, waiting] = [1, 2].map(() => alice.publish("t", new Uint8Array(6 * KIB)));
  abort.abort();
  await assert.rejects(waiting, { code: "closed" });
});
