// What waits for a consumer, without a broker.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Inbox } from "../dist/inbox.js";
import { Block } from "../dist/wire/block.js";

setFlagsFromString("--expose_gc");
const gc = runInNewContext("gc");

const block = (...texts) =>
  new Block(Buffer.concat(texts.flatMap((text) => [Buffer.of(0, 0, 0, text.length), Buffer.from(text)])));

/** An inbox with a conn, and the frames that it sends. */
function open(window, next = 1) {
  const sent = [];
  const inbox = new Inbox("t", window, (frame) => sent.push(Buffer.from(frame).toString("hex")));
  inbox.open(1);
  inbox.onSubscribed({ epoch: 1n, next, routing: "fanout" });
  return { inbox, sent };
}

/** Takes everything out. Gaps are shown as [from, to, reason], messages as their number. */
function takeAll(inbox) {
  const all = [];
  for (let item = inbox.take(); item; item = inbox.take()) {
    all.push(item.gap ? [item.gap.from, item.gap.to, item.gap.reason] : item.message.seq);
  }
  return all;
}

test("a full window of short messages takes little memory", () => {
  const window = 1 << 20;
  const { inbox } = open(window);
  const used = () => {
    gc();
    const { heapUsed, arrayBuffers } = process.memoryUsage();
    return heapUsed + arrayBuffers;
  };
  const before = used();
  const count = window / 5;
  for (let first = 1; first <= count; first += 1) {
    inbox.onDeliver({ first, redelivered: 0, block: block("x") });
  }
  const bytes = used() - before;
  assert.ok(bytes < 10 * window, `${bytes} bytes`);
  assert.equal(takeAll(inbox).length, Math.floor(count));
});

test("missing messages are shown where they are missing, and known ones only once", () => {
  const { inbox } = open(1 << 20, 3);
  inbox.onDeliver({ first: 3, redelivered: 0, block: block("c", "d") });
  inbox.onGap({ from: 5, to: 6, reason: "dropped" });
  inbox.onGap({ from: 7, to: 7, reason: "away" });
  inbox.onDeliver({ first: 8, redelivered: 0, block: block("h") });
  inbox.onDeliver({ first: 7, redelivered: 0, block: block("g", "h", "i") });
  // The broker has told of no gap here.
  inbox.onDeliver({ first: 12, redelivered: 0, block: block("l") });
  inbox.onGap({ from: 13, to: 14, reason: "dropped" });
  const expected = [3, 4, [5, 7, "dropped"], 8, 9, [10, 11, "dropped"], 12, [13, 14, "dropped"]];
  assert.deepEqual(takeAll(inbox), expected);
});

test("the gap of a lost uplink uses no numbers", () => {
  const { inbox } = open(1 << 20);
  inbox.onDeliver({ first: 1, redelivered: 0, block: block("a") });
  inbox.onGap({ from: 0, to: 0, reason: "restarted" });
  inbox.onDeliver({ first: 2, redelivered: 0, block: block("b") });
  assert.deepEqual(takeAll(inbox), [1, [0, 0, "restarted"], 2]);
});

test("the window of a new conn leaves out what the consumer still has", () => {
  const { inbox } = open(1000);
  inbox.onDeliver({ first: 1, redelivered: 0, block: block("x".repeat(196), "y".repeat(96)) });
  const window = (conn) => Buffer.from(inbox.open(conn)).readUInt32BE(4);
  assert.equal(window(2), 700);
  inbox.seen(inbox.take().message);
  assert.equal(window(3), 900);
});

test("a broker that ignores the window is found out", () => {
  const { inbox } = open(1);
  const deliver = (first) => inbox.onDeliver({ first, redelivered: 0, block: new Block(message) });
  const message = Buffer.alloc(4 + (1 << 20));
  message.writeUInt32BE(1 << 20);
  deliver(1);
  assert.throws(() => deliver(2), { name: "OverrunError" });
});

/** An inbox that has taken the first job of a queue, that job, and the frames that it has sent. */
function working(t, settings) {
  const { inbox, sent } = open(1000);
  t.after(() => inbox.close());
  inbox.onSubscribed({ epoch: 1n, next: 1, routing: "queue" });
  inbox.onPullStart({ holdMs: 30_000, hasOtherQueues: () => false, ...settings });
  inbox.flushQueue();
  inbox.onDeliver({ first: 1, redelivered: 0, block: block("a") });
  return { inbox, sent, job: inbox.take().message };
}

test("progress is reported to the broker", (t) => {
  t.mock.method(performance, "now", () => 0);
  const { inbox, sent, job } = working(t);
  inbox.inProgress(job);
  assert.ok(sent.includes("0a0174000000000000000100000001"));
});

test("a client with several queues has the next job at hand, for a short time", (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  for (const jobMs of [100, 1000]) {
    const { inbox, sent } = working(t, { hasOtherQueues: () => true });
    assert.equal(sent.at(-1), "0901740000000000000000010000000000000002", "it has taken 1, and asks for 2");
    inbox.onDeliver({ first: 2, redelivered: 0, block: block("b") });
    now += jobMs;
    assert.equal(inbox.take()?.message.seq, jobMs === 100 ? 2 : undefined);
  }
});

/** An inbox that pulls, and the first delivery of a job, which its program has taken. */
function withJob(t) {
  const sent = [];
  const inbox = new Inbox("t", 1 << 20, (frame) => sent.push(KINDS[frame[0]]));
  t.after(() => inbox.close());
  inbox.open(1);
  inbox.onSubscribed({ epoch: 1n, next: 1, routing: "queue" });
  inbox.onPullStart({ holdMs: 3_600_000, hasOtherQueues: () => false });
  // The time stands still, so that no prefetched job is returned.
  t.mock.method(performance, "now", () => 0);
  const deliver = (redelivered) => {
    inbox.flushQueue();
    inbox.onDeliver({ first: 1, redelivered, block: block("job") });
  };
  const flushed = () => {
    inbox.flush();
    return sent.splice(0);
  };
  deliver(0);
  return { inbox, first: inbox.take().message, deliver, flushed };
}

const KINDS = { 7: "settle", 9: "pull", 10: "in progress" };

test("a late nack or report of progress does not act on the redelivery", (t) => {
  const { inbox, first, deliver, flushed } = withJob(t);
  deliver(1);
  const second = inbox.take().message;
  flushed();
  inbox.inProgress(first);
  inbox.settle(first, "nack");
  assert.deepEqual(flushed(), []);
  inbox.inProgress(second);
  inbox.settle(second, "nack");
  assert.deepEqual(flushed(), ["in progress", "settle", "pull"]);
});

test("a late nack that is unsent when the redelivery is taken is dropped", (t) => {
  const { inbox, first, deliver, flushed } = withJob(t);
  deliver(1);
  inbox.settle(first, "nack");
  inbox.take();
  assert.ok(!flushed().includes("settle"));
});

test("a late ack completes its job", (t) => {
  const { inbox, first, deliver, flushed } = withJob(t);
  deliver(1);
  inbox.take();
  flushed();
  inbox.settle(first, "ack");
  assert.deepEqual(flushed(), ["settle"]);
});
