// Conns that are cut at any time. What was promised has to hold.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dist/node.js";
import { Broker, noBroker } from "./support/broker.js";
import { TcpProxy } from "./support/network.js";
import { waitFor } from "./support/wait.js";

const MESSAGES = 1500;

/** Publishes from some tasks at once while conns are cut. Returns the numbers of the receipts, with their texts. */
async function publishThroughCuts(publisher, topic, proxies) {
  const receipts = new Map();
  let next = 0;
  const task = async () => {
    while (next < MESSAGES) {
      next += 1;
      const text = `message ${next}`;
      try {
        const { seq } = await publisher.publishAcknowledged(topic, text);
        receipts.set(seq, text);
      } catch (error) {
        assert.equal(error.code, "uncertain");
      }
      if (Math.random() < 0.02) {
        proxies[Math.floor(Math.random() * proxies.length)].cut();
      }
    }
  };
  await Promise.all([task(), task(), task(), task()]);
  return receipts;
}

async function start(t) {
  const broker = await Broker.start(t, { listen: ["ws://127.0.0.1:0"], args: ["--open"] });
  const proxies = [await TcpProxy.start(t, broker.address("ws")), await TcpProxy.start(t, broker.address("ws"))];
  const clients = await Promise.all(proxies.map(({ address }) => connect(address, { maxBackoff: 20 })));
  t.after(() => Promise.all(clients.map((client) => client.close({ timeout: 0 }))));
  return { proxies, clients };
}

test("a subscriber gets each message once, in order, or a gap", { skip: noBroker }, async (t) => {
  const { proxies, clients } = await start(t);
  const [alice, bob] = clients;
  let last = 0;
  const missing = new Set();
  const onGap = ({ from, to }) => {
    assert.equal(from, last + 1);
    for (; last < to; last += 1) {
      missing.add(last + 1);
    }
  };
  const received = new Map();
  const subscription = bob.subscribe("t", { onGap });
  await subscription.ready;
  const collecting = (async () => {
    for await (const { seq, text } of subscription) {
      assert.equal(seq, last + 1);
      last = seq;
      received.set(seq, text);
      if (text === "end") {
        return;
      }
    }
  })();
  const receipts = await publishThroughCuts(alice, "t", proxies);
  await waitFor(async () => (await alice.publishAcknowledged("t", "almost").catch(() => {}))?.subscribers === 1);
  await alice.publishAcknowledged("t", "end");
  await collecting;
  for (const [seq, text] of receipts) {
    assert.ok(missing.has(seq) || received.get(seq) === text, `${seq}: ${text}`);
  }
  assert.ok(received.size > MESSAGES / 10, `${received.size} were received`);
});

test("a queue delivers each message that has a receipt", { skip: noBroker }, async (t) => {
  const { proxies, clients } = await start(t);
  const [alice, bob] = clients;
  const received = new Set();
  const collecting = (async () => {
    for await (const { text } of bob.subscribe("q", { ack: "auto" })) {
      received.add(text);
    }
  })();
  const receipts = await publishThroughCuts(alice, "q", proxies);
  await waitFor(() => [...receipts.values()].every((text) => received.has(text)));
  assert.ok(receipts.size > MESSAGES / 10, `${receipts.size} receipts`);
  await bob.close();
  await collecting;
});
