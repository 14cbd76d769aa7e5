import assert from "node:assert/strict";
import { test } from "node:test";
import { formatNodeId, parseNodeId } from "../dist/node-id.js";
import { isSignedByBroker, keyFromPem, nodeId, publicBytes, signAsClient } from "../dist/proof.js";
import { decode } from "../dist/wire/broker-frame.js";
import * as frames from "../dist/wire/client-frame.js";
import { vectors } from "./support/vectors.js";

const fill = (length, value) => new Uint8Array(length).fill(value);
const rumor = [Buffer.from("a"), Buffer.from(""), Buffer.from("rumor")];

/** The secret key of `byte` × 32, as `openssl genpkey -algorithm ed25519` would write it. */
function pem(byte) {
  const der = Buffer.concat([Buffer.from("302e020100300506032b657004220420", "hex"), fill(32, byte)]);
  return `-----BEGIN PRIVATE KEY-----\n${der.toString("base64")}\n-----END PRIVATE KEY-----\n`;
}

test("frames of a client are encoded as documented", async () => {
  const client = await publicBytes(await keyFromPem(pem(1)));
  const resume = { epoch: 5n, after: 6 };
  const runs = [
    [7, 2],
    [10, 1],
  ];
  const encoded = {
    Hello: frames.hello(fill(32, 3), undefined),
    "Hello of a node": frames.hello(fill(32, 3), client),
    "Hello for headers": frames.hello(frames.withHeaders(fill(32, 3)), undefined),
    "Subscribe in a group": frames.subscribe("t.* g", 1 << 20, undefined),
    Publish: frames.publish("t", undefined, rumor),
    "Publish for a receipt": frames.publish("t", 8, rumor),
    Subscribe: frames.subscribe("t", 1 << 20, undefined),
    "Subscribe again": frames.subscribe("t", 1 << 20, resume),
    Unsubscribe: frames.unsubscribe("t"),
    Seen: frames.seen("t", 9),
    Settle: frames.settle("t", "ack", runs),
    "Settle back": frames.settle("t", "nack", runs),
    "Hello for pulls": frames.hello(frames.withPulls(fill(32, 3)), undefined),
    Pull: frames.pull("t", { state: "waiting", taken: 7, limit: 9 }),
    InProgress: frames.inProgress("t", [[7, 2]]),
    Ping: frames.ping(11),
  };
  for (const [name, frame] of Object.entries(encoded)) {
    assert.equal(Buffer.from(frame).toString("hex"), vectors.get(name).toString("hex"), name);
  }
});

test("frames of a broker are decoded as documented", () => {
  const welcome = { kind: "welcome", nonce: fill(32, 4), maxFrame: 10 << 20, publishWindow: 1 << 20, idleMs: 30_000 };
  const refused = { kind: "refused", receipt: undefined, topic: "", messages: 0, text: "" };
  const subscribed = { kind: "subscribed", topic: "t", epoch: 5n, next: 6, maxMessage: 1024 };
  const expected = {
    Welcome: { ...welcome, broker: undefined },
    Receipt: { kind: "receipt", receipt: 8, first: 7, count: 3, subscribers: 2 },
    Refused: { ...refused, reason: "unknown-topic", topic: "t", receipt: 8, messages: 3, text: "no topic 't'" },
    "Refused conn": { ...refused, reason: "too-many-conns" },
    Gap: { kind: "gap", topic: "t", from: 7, to: 9, reason: "away" },
    Subscribed: { ...subscribed, routing: "fanout" },
    "Subscribed to a queue": { ...subscribed, routing: "queue" },
    Ended: { kind: "ended", topic: "t", reason: "stopping" },
    Credit: { kind: "credit", topic: "t", through: 1 << 21 },
    Matched: {
      kind: "matched",
      subscription: "t.* g",
      frame: { kind: "gap", topic: "t.a", from: 7, to: 9, reason: "dropped" },
      length: 22,
    },
    PullStart: { kind: "pull-start", topic: "t", holdMs: 30_000 },
    Pong: { kind: "pong", token: 11 },
  };
  for (const [name, frame] of Object.entries(expected)) {
    assert.deepEqual(decode(Uint8Array.from(vectors.get(name))), frame, name);
  }
  for (const [name, redelivered] of [
    ["Deliver", 0],
    ["Deliver again", 2],
  ]) {
    const { block, ...head } = decode(vectors.get(name));
    assert.deepEqual(head, { kind: "deliver", topic: "t", first: 7, redelivered });
    assert.deepEqual([block.take(), block.take(), block.take()].map(String), rumor.map(String));
    assert.equal(block.take(), undefined);
  }
});

test("malformed frames are refused, and no other error is thrown", () => {
  for (const [name, bytes] of vectors) {
    for (let length = 0; length < bytes.length; length += 1) {
      const cut = bytes.subarray(0, length);
      // A block may end after each of its messages.
      if (bytes[0] > 0x80 && !name.startsWith("Deliver")) {
        assert.throws(() => decode(cut), { name: "MalformedFrameError" }, `${name}, ${length} bytes`);
      }
    }
    if (bytes[0] > 0x80) {
      assert.throws(() => decode(Buffer.concat([bytes, fill(1, 0)])), { name: "MalformedFrameError" }, name);
    }
  }
  const huge = Buffer.from(vectors.get("Credit"));
  huge.fill(0xff, 3);
  assert.throws(() => decode(huge), { message: /a credit is/ });
});

test("random changes of a frame cause no other error either", () => {
  const seed = Number(process.env.SEED ?? Math.floor(Math.random() * 2 ** 31));
  const random = randomFrom(seed);
  for (const [name, bytes] of [...vectors].filter(([, [kind]]) => kind > 0x80)) {
    for (let round = 0; round < 2000; round += 1) {
      const changed = Uint8Array.from(bytes).subarray(0, bytes.length - random(2) * random(bytes.length));
      for (let changes = random(4); changes > 0; changes -= 1) {
        changed[random(changed.length)] = random(256);
      }
      const error = errorOf(() => decode(changed).block?.take());
      assert.ok(!error || error.name === "MalformedFrameError", `${name}, SEED=${seed}: ${error?.stack}`);
    }
  }
});

/** Returns a function that draws a number below its argument. */
function randomFrom(seed) {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    return (state >>> 8) % below;
  };
}

function errorOf(work) {
  try {
    work();
    return undefined;
  } catch (error) {
    return error;
  }
}

test("both sides prove their node ids as documented", async () => {
  const keys = [await keyFromPem(pem(1)), await keyFromPem(pem(2))];
  const [client, broker] = await Promise.all(keys.map(publicBytes));
  const parties = { client, broker, clientNonce: fill(32, 3), brokerNonce: fill(32, 4) };
  const prove = Buffer.from(frames.prove(await signAsClient(keys[0], parties)));
  assert.equal(prove.toString("hex"), vectors.get("Prove").toString("hex"));

  const welcome = decode(vectors.get("Welcome of a node"));
  assert.deepEqual(Uint8Array.from(welcome.broker.node), broker);
  const signature = Uint8Array.from(welcome.broker.signature);
  assert.equal(await isSignedByBroker(signature, parties), true);
  signature[0] ^= 1;
  assert.equal(await isSignedByBroker(signature, parties), false);
  await assert.rejects(keyFromPem("no key"), { message: /rumormill keygen/ });
  assert.match(await nodeId(keys[0]), /^node1[a-z0-9]{58}$/);
});

test("node ids are formatted as documented", () => {
  const text = "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9";
  assert.equal(formatNodeId(fill(32, 1)), text);
  assert.deepEqual(parseNodeId(text.toUpperCase()), fill(32, 1));
  for (const bad of ["", "node1", text.slice(1), text.replace("q", "Q"), text.replace("p67", "p66"), `${text}q`]) {
    assert.throws(() => parseNodeId(bad), TypeError, bad);
  }
});
