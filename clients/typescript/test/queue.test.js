import assert from "node:assert/strict";
import { test } from "node:test";
import { Broker, noBroker } from "./support/broker.js";
import { client, take } from "./support/client.js";

const JOBS = 200;
const ALL = Array.from({ length: JOBS }, (_, index) => index + 1);

/** Starts a broker whose queue has a backlog. Returns a function that starts a worker. */
async function backlog(t) {
  const broker = await Broker.start(t);
  const producer = await client(t, broker.address());
  await Promise.all(ALL.map(() => producer.publishAcknowledged("q", "job")));
  return async () => {
    const worker = await client(t, broker.address());
    return { worker, jobs: worker.subscribe("q", { ack: "manual" }) };
  };
}

/** Takes a batch of jobs that no program has had, then acks them. Returns their numbers. */
async function work(jobs, count) {
  const batch = await take(jobs, count);
  for (const job of batch) {
    assert.equal(job.redelivered, 0);
    job.ack();
  }
  return batch.map((job) => job.seq);
}

test("a worker that closes returns the jobs that it has not taken", { skip: noBroker }, async (t) => {
  const start = await backlog(t);
  const done = [];
  while (done.length < JOBS) {
    const { worker, jobs } = await start();
    done.push(...(await work(jobs, 20)));
    await worker.close();
  }
  assert.deepEqual(done, ALL);
});

test("a worker that slows down leaves the backlog to others", { skip: noBroker }, async (t) => {
  const start = await backlog(t);
  const slow = await start();
  const quick = await start();
  const done = await work(slow.jobs, 100);
  done.push(...(await work(quick.jobs, JOBS - 100)));
  assert.deepEqual(new Set(done), new Set(ALL));
});

test("a job in progress times out after one that was taken later", { skip: noBroker }, async (t) => {
  const set = ["topics.q.ack_timeout=2s", "topics.q.redelivery_delays=off"];
  const worker = await client(t, (await Broker.start(t, { set })).address());
  await worker.publishAcknowledged("q", "long");
  await worker.publishAcknowledged("q", "forgotten");
  const jobs = worker.subscribe("q", { ack: "manual" });
  const [long] = await take(jobs, 2);
  const timer = setInterval(() => long.inProgress(), 50);
  t.after(() => clearInterval(timer));
  const [again] = await take(jobs, 1);
  assert.equal(again.text, "forgotten");
});

test("a job that is nacked before the next read comes again", { skip: noBroker }, async (t) => {
  const worker = await client(t, (await Broker.start(t)).address());
  await worker.publishAcknowledged("q", "job");
  const jobs = worker.subscribe("q", { ack: "auto" });
  const [job] = await take(jobs, 1);
  job.nack();
  const [again] = await take(jobs, 1);
  assert.deepEqual([again.seq, again.redelivered], [1, 1]);
});

test("a job of a promise that the program has given up is not acked", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t);
  const worker = await client(t, broker.address());
  const jobs = worker.subscribe("q", { ack: "auto" });
  void jobs.next();
  await Promise.all(["unseen", "seen"].map((job) => worker.publishAcknowledged("q", job)));
  assert.equal((await take(jobs, 1))[0].text, "seen");
  await worker.close();
  const left = await take((await client(t, broker.address())).subscribe("q", { ack: "auto" }), 1);
  assert.equal(left[0].text, "unseen");
});

test("a loop does not ack the job of another loop", { skip: noBroker }, async (t) => {
  const worker = await client(t, (await Broker.start(t)).address());
  await Promise.all(["slow", "fast"].map((job) => worker.publishAcknowledged("q", job)));
  const jobs = worker.subscribe("q", { ack: "auto" });
  const loops = [jobs[Symbol.asyncIterator](), jobs[Symbol.asyncIterator]()];
  const [slow] = await take(loops[0], 1);
  await take(loops[1], 1);
  slow.nack();
  await worker.publishAcknowledged("q", "last");
  const rest = await take(loops[1], 2);
  assert.deepEqual(rest.map((job) => job.text).sort(), ["last", "slow"]);
});

test("a nack after the automatic ack warns once", { skip: noBroker }, async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const worker = await client(t, (await Broker.start(t)).address());
  await Promise.all(["a", "b", "c"].map((job) => worker.publishAcknowledged("q", job)));
  const [first, second, current] = await take(worker.subscribe("q", { ack: "auto" }), 3);
  current.nack();
  assert.equal(warn.mock.callCount(), 0);
  first.nack();
  second.nack();
  assert.equal(warn.mock.callCount(), 1);
});

test("concurrent publishers wait at a full queue", { skip: noBroker }, async (t) => {
  const set = ["topics.q.policy=block", "topics.q.buffer_bytes=1MiB"];
  const worker = await client(t, (await Broker.start(t, { set })).address());
  const receipts = Array.from({ length: 60 }, () => worker.publishAcknowledged("q", new Uint8Array(100_000)));
  await receipts[9];
  await Promise.all([...receipts, take(worker.subscribe("q", { ack: "auto" }), receipts.length)]);
});

test("a queue refuses a subscription without an ack policy, and keeps its jobs", { skip: noBroker }, async (t) => {
  const worker = await client(t, (await Broker.start(t)).address());
  await worker.publishAcknowledged("q", "job");
  const refusal = { name: "SubscribeError", code: "no-ack-policy", message: /"manual".*"auto"/ };
  await assert.rejects(worker.subscribe("q").ready, refusal);
  await assert.rejects(worker.subscribe("q").next(), refusal);
  const [job] = await take(worker.subscribe("q", { ack: "manual" }), 1);
  assert.equal(job.redelivered, 0);
});

test("the report of close counts the jobs that the broker has not kept", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t, { set: ["topics.q.buffer_size=1"] });
  const producer = await client(t, broker.address());
  await producer.publishAcknowledged("q", "job");
  await producer.publish("q", "job");
  await assert.rejects(producer.publishAcknowledged("unknown", "job"));
  assert.deepEqual(await producer.close({ timeout: 500 }), { unsent: 0, uncertain: 1, refused: 1 });
});

test("close waits until a full queue has room", { skip: noBroker }, async (t) => {
  const broker = await Broker.start(t, { set: ["topics.q.buffer_size=1"] });
  const producer = await client(t, broker.address());
  await producer.publishAcknowledged("q", "job");
  await producer.publish("q", "job");
  const report = producer.close({ timeout: 60_000 });
  await take((await client(t, broker.address())).subscribe("q", { ack: "auto" }), 2);
  assert.deepEqual(await report, { unsent: 0, uncertain: 0 });
});
