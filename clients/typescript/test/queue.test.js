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
