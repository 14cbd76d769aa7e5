import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dist/node.js";
import { Broker, noBroker } from "./support/broker.js";
import { noBrowser, openPage, servePages, sleep } from "./support/browser.js";
import { TcpProxy } from "./support/network.js";
import { waitFor } from "./support/wait.js";

const skip = noBroker || noBrowser;

/** A broker, a client in this process, and a page with the client of the package, connected through a proxy. */
async function start(t, options = {}) {
  const origin = await servePages(t);
  const listen = [`ws://127.0.0.1:0?origins=${origin}`, "tcp://127.0.0.1:0"];
  const broker = await Broker.start(t, { ...options, listen, args: ["--open"] });
  const proxy = await TcpProxy.start(t, broker.address("ws"));
  const alice = await connect(broker.address(), { maxBackoff: 200 });
  t.after(() => alice.close({ timeout: 0 }));
  const page = await openPage(t, origin);
  await page.evaluate(async (url) => {
    const { connect } = await import("/dist/index.js");
    globalThis.events = [];
    globalThis.client = await connect(url, { maxBackoff: 200, onEvent: ({ type }) => globalThis.events.push(type) });
  }, proxy.address);
  return { broker, proxy, alice, page };
}

/** Subscribes in the page. What arrives is collected there, as numbers, lengths and gaps. */
async function subscribe(page, topic, options = {}) {
  await page.evaluate(
    async ([topic, options]) => {
      globalThis.seen = [];
      const onGap = ({ from, to, reason }) => globalThis.seen.push({ from, to, reason });
      const subscription = globalThis.client.subscribe(topic, { ...options, onGap });
      const collect = async () => {
        for await (const { seq } of subscription) {
          globalThis.seen.push(seq);
        }
      };
      void collect();
      await subscription.ready;
    },
    [topic, options],
  );
}

test("a page publishes and receives text, bytes, nothing and the longest message", { skip }, async (t) => {
  const { alice, page } = await start(t);
  const subscription = alice.subscribe("t");
  await subscription.ready;
  const texts = ["hello", "", "Zürich, Ελλάδα, 東京, \u{1f980}, \0, \u202e, \ufeff"];
  const received = await page.evaluate(async (texts) => {
    const subscription = globalThis.client.subscribe("t");
    await subscription.ready;
    const sent = [...texts, Uint8Array.from({ length: 256 }, (_, byte) => byte), new Uint8Array(1 << 20).fill(7)];
    const received = [];
    for (const message of sent) {
      await globalThis.client.publish("t", message);
      const { value } = await subscription.next();
      received.push(typeof message === "string" ? value.text : value.data.every((byte, at) => byte === message[at]));
    }
    await globalThis.client.publishAcknowledged("t", "end");
    return received;
  }, texts);
  assert.deepEqual(received, [...texts, true, true]);
  for (const text of texts) {
    assert.equal((await subscription.next()).value.text, text);
  }
  const lengths = [(await subscription.next()).value.data.length, (await subscription.next()).value.data.length];
  assert.deepEqual(lengths, [256, 1 << 20]);
});

test("a page of another origin is refused, and told so", { skip }, async (t) => {
  const { page, broker } = await start(t);
  const stranger = await openPage(t, await servePages(t));
  const connecting = stranger.evaluate(async (url) => {
    const { connect } = await import("/dist/index.js");
    await connect(url);
  }, broker.address("ws"));
  await assert.rejects(connecting, /no broker, or its `origins` do not list http:\/\/127.0.0.1/);
  assert.ok(await page.evaluate(() => globalThis.client.isConnected));
});

test("a page proves its key", { skip }, async (t) => {
  const { page, proxy } = await start(t);
  const node = await page.evaluate(async (url) => {
    const { connect, nodeId } = await import("/dist/index.js");
    const key = await crypto.subtle.generateKey("Ed25519", false, ["sign", "verify"]);
    const client = await connect(url, { key });
    await client.publishAcknowledged("t", "x");
    return nodeId(key);
  }, proxy.address);
  assert.match(node, /^node1/);
});

test("a page is connected again after a cut and a restart, and is told what it missed", { skip }, async (t) => {
  const { broker, proxy, alice, page } = await start(t);
  const seen = () => page.evaluate(() => globalThis.seen);
  const isBack = async () => (await alice.publishAcknowledged("t", "x").catch(() => {}))?.subscribers === 1;
  await subscribe(page, "t");
  await alice.publishAcknowledged("t", "x");
  await waitFor(async () => (await seen()).length === 1);
  proxy.cut();
  await waitFor(() => page.evaluate(() => globalThis.events.includes("disconnected")));
  await alice.publishAcknowledged("t", "missed, unless the page was quick");
  await waitFor(isBack);
  await broker.restart();
  await waitFor(isBack);
  const all = await waitFor(async () => {
    const all = await seen();
    return all.some(({ reason }) => reason === "restarted") && typeof all.at(-1) === "number" && all;
  });
  assert.equal(all[0], 1);
});

test("a tab that sleeps needs no more than its window, and gets a gap", { skip }, async (t) => {
  const { alice, page } = await start(t, { set: ["topics.t.buffer_size=10"] });
  await subscribe(page, "t", { window: 64 << 10 });
  const wake = await sleep(page);
  const count = 1000;
  for (let seq = 1; seq <= count; seq += 1) {
    assert.deepEqual(await alice.publishAcknowledged("t", new Uint8Array(1 << 10)), { seq, subscribers: 1 });
  }
  wake();
  const seen = await waitFor(async () => {
    const seen = await page.evaluate(() => globalThis.seen);
    return seen.at(-1) === count && seen;
  });
  const gaps = seen.filter((it) => typeof it === "object");
  const missing = gaps.reduce((sum, { from, to }) => sum + to - from + 1, 0);
  const received = seen.length - gaps.length;
  assert.equal(received + missing, count);
  // The window and the broker's queue.
  assert.ok(received < 64 + 10 + 10, `${received} messages waited`);
});
