// Pages that use WebTransport, and fall back to WebSocket.

import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { test } from "node:test";
import { DatagramConn } from "../dist/index.js";
import { connect } from "../dist/node.js";
import { Broker, noBroker, serve } from "./support/broker.js";
import { noBrowser, openPage, servePages } from "./support/browser.js";
import { waitFor } from "./support/wait.js";

const skip = noBroker || noBrowser;

/** Starts a broker for pages, and a page with a client that gets its addresses from `addressesOf`. */
async function start(t, addressesOf, options = {}) {
  const origin = await servePages(t);
  const listen = ["ws", "wt"].map((scheme) => `${scheme}://127.0.0.1:0?origins=${origin}`);
  const broker = await Broker.start(t, { ...options, listen: [...listen, "tcp://127.0.0.1:0"], args: ["--open"] });
  const page = await openPage(t, origin);
  await page.exposeFunction("addresses", () => addressesOf(broker));
  await page.evaluate(async () => {
    const { connect } = await import("/dist/index.js");
    globalThis.urls = [];
    const onEvent = ({ type, url }) => type === "connected" && globalThis.urls.push(url);
    // The longest timeout, so that only the one of WebTransport leads to another address.
    const options = { connectTimeout: 2 ** 31 - 1, maxBackoff: 200, onEvent };
    globalThis.client = await connect(globalThis.addresses, options);
  });
  const url = (index) => waitFor(() => page.evaluate((index) => globalThis.urls[index], index));
  return { broker, page, url };
}

test("a page exchanges messages over WebTransport, which it prefers", { skip }, async (t) => {
  const { broker, page, url } = await start(t, (broker) => [broker.address("ws"), broker.address("wt")]);
  assert.equal(await url(0), broker.address("wt"));
  const alice = await connect(broker.address());
  t.after(() => alice.close({ timeout: 0 }));
  const subscription = alice.subscribe("t");
  await subscription.ready;
  const lengths = [0, 5, 1 << 20];
  const received = await page.evaluate(async (lengths) => {
    const subscription = globalThis.client.subscribe("t");
    await subscription.ready;
    const received = [];
    for (const length of lengths) {
      await globalThis.client.publish("t", new Uint8Array(length).fill(7));
      const { value } = await subscription.next();
      received.push(value.data.every((byte) => byte === 7) && value.data.length);
    }
    return received;
  }, lengths);
  assert.deepEqual(received, lengths);
  for (const length of lengths) {
    assert.equal((await subscription.next()).value.data.length, length);
  }
  const report = await page.evaluate(() => globalThis.client.close());
  assert.deepEqual(report, { unsent: 0, uncertain: 0 });
});

test("a page gets the new address of a broker that was restarted", { skip }, async (t) => {
  // A page learns of a broker that was killed only from its silence.
  const options = { set: ["server.connection_timeout_ms=3000"] };
  const { broker, page, url } = await start(t, (broker) => broker.address("wt"), options);
  const before = await url(0);
  await broker.restart();
  await waitFor(() => page.evaluate((before) => globalThis.urls.at(-1) !== before, before));
});

test("where UDP is blocked, a page falls back to WebSocket", { skip }, async (t) => {
  const silent = createSocket("udp4");
  await new Promise((resolve) => silent.bind(0, "127.0.0.1", resolve));
  t.after(() => silent.close());
  const blocked = `wt://127.0.0.1:${silent.address().port}?cert_hash=${"00".repeat(32)}`;
  const { broker, url } = await start(t, (broker) => [blocked, broker.address("ws")]);
  assert.equal(await url(0), broker.address("ws"));
});

for (const member of ["writable", "createWritable"]) {
  test(`datagrams are sent in a browser that has only \`${member}\``, async (t) => {
    const sent = [];
    const stream = new WritableStream({ write: (message) => void sent.push(message) });
    const datagrams = {
      writable: { writable: stream },
      createWritable: {
        createWritable() {
          assert.equal(this, datagrams);
          return stream;
        },
      },
    }[member];
    globalThis.WebTransport = class {
      ready = Promise.resolve();
      datagrams = datagrams;
    };
    t.after(() => delete globalThis.WebTransport);
    const conn = await DatagramConn.connect("wt://127.0.0.1:1?datagrams=true");
    await conn.send(Uint8Array.of(7));
    assert.deepEqual(sent, [Uint8Array.of(7)]);
  });
}

test("a page exchanges datagrams", { skip }, async (t) => {
  const origin = await servePages(t);
  const address = await serve(t, `wt://127.0.0.1:0?datagrams=true&origins=${origin}`);
  const page = await openPage(t, origin);
  const received = await page.evaluate(async (address) => {
    const { DatagramConn } = await import("/dist/index.js");
    const conn = await DatagramConn.connect(address);
    const message = new Uint8Array(1149).fill(7);
    // Datagrams can get lost.
    const timer = setInterval(() => conn.send(message), 50);
    for await (const echoed of conn) {
      clearInterval(timer);
      const tooLong = await conn.send(new Uint8Array(1150)).catch(({ name }) => name);
      conn.close();
      return [echoed.length, echoed.every((byte) => byte === 7), tooLong];
    }
  }, address);
  assert.deepEqual(received, [1149, true, "RangeError"]);
});
