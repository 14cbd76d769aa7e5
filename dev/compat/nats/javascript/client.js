// Uses a server through @nats-io/transport-node, and prints what happens. `compare.py` runs it.

import { join } from "node:path";
import { createInterface } from "node:readline";
import { jetstream as jetstreamClient, jetstreamManager } from "@nats-io/jetstream";
import * as nats from "@nats-io/transport-node";

const SCENARIO_TIMEOUT_MS = 20_000;
const SEED = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY";
const UNKNOWN_SEED = "SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE";

// Not `console.log`, whose output depends on the variables for colours.
const log = (...parts) => process.stdout.write(`${parts.join(" ")}\n`);
const input = createInterface({ input: process.stdin });
const driverReplies = input[Symbol.asyncIterator]();
/** The conns of the current scenario. */
const conns = [];

async function main() {
  const port = await control("start plain");
  for (const scenario of [
    publishAndSubscribe,
    wildcards,
    orderAcrossSubjects,
    queueGroups,
    requestWithOneReply,
    requestWithManyReplies,
    requestWithoutResponders,
    headers,
    unsubscribe,
    drainASubscription,
    drainAConn,
    maxPayload,
    jetstream,
  ]) {
    await run(scenario.name, async () => scenario(await connect(port), await connect(port)));
  }
  for (const scenario of [noEcho, lameDuck, reconnection, token, userAndPassword, nkey, tls, mutualTls]) {
    await run(scenario.name, () => scenario(port));
  }
  input.close();
}

async function publishAndSubscribe(a, b) {
  const [own, other] = [await subscribe(a, "greeting"), await subscribe(b, "greeting")];
  for (const payload of ["hello", "", Uint8Array.of(0, 255, 13, 10)]) a.publish("greeting", payload);
  const hex = (messages) => JSON.stringify(messages.map((message) => Buffer.from(message.data).toString("hex")));
  log("same conn:", hex(await own.received(3)));
  log("other conn:", hex(await other.received(3)));
}

async function wildcards(a, b) {
  const counts = { "w.*": 2, "w.>": 4, "w.*.c": 1, "*.b.>": 2, "w.b": 1 };
  const subscribers = {};
  for (const pattern of Object.keys(counts)) subscribers[pattern] = await subscribe(b, pattern);
  for (const subject of ["w", "w.a", "w.b", "w.b.c", "w.b.c.d", "x.a"]) a.publish(subject);
  await a.flush();
  for (const [pattern, count] of Object.entries(counts)) {
    log(`${pattern}:`, ...(await subscribers[pattern].received(count)).map((message) => message.subject));
  }
}

async function orderAcrossSubjects(a, b) {
  const subscriber = await subscribe(b, "order.>");
  for (const number of range(1000)) a.publish(`order.${number % 7}`, `${number}`);
  log("in order:", texts(await subscriber.received(1000)) === range(1000).join(" "));
}

async function queueGroups(a, b) {
  const members = [];
  for (const conn of [a, b, b]) members.push(await subscribe(conn, "jobs", { queue: "workers" }));
  const [auditor, plain] = [await subscribe(b, "jobs", { queue: "auditors" }), await subscribe(b, "jobs")];
  for (const number of range(300)) a.publish("jobs", `${number}`);
  await a.flush();
  log("other group:", (await auditor.received(300)).length);
  log("no group:", (await plain.received(300)).length);
  const shares = await Promise.all(members.map((member) => member.received(0)));
  log("each job once:", texts(shares.flat().sort((x, y) => x.json() - y.json())) === range(300).join(" "));
  log("members with jobs:", shares.filter((share) => share.length > 0).length);
}

async function requestWithOneReply(a, b) {
  await respond(b, "service", "reply to ");
  for (const payload of ["one", "two"]) log(await request(a, "service", payload));
}

async function requestWithManyReplies(a, b) {
  await respond(a, "survey", "first ");
  await respond(b, "survey", "second ");
  await respond(b, "survey", "third ");
  const options = { strategy: "count", maxMessages: 3, maxWait: SCENARIO_TIMEOUT_MS };
  const replies = [];
  for await (const reply of await a.requestMany("survey", "reply", options)) replies.push(reply.string());
  log(replies.sort().join(", "));
}

async function requestWithoutResponders(a) {
  log(await request(a, "absent"));
}

async function headers(a, b) {
  const subscriber = await subscribe(b, "headers");
  const [several, status] = [nats.headers(), nats.headers(404, "No Messages")];
  several.append("Trace-Id", "a: b");
  several.append("repeated", "1");
  several.append("repeated", "2");
  a.publish("headers", "body", { headers: several });
  a.publish("headers", "", { headers: status });
  a.publish("headers", "only a body");
  for (const message of await subscriber.received(3)) {
    const { headers } = message;
    log(JSON.stringify([headers?.code, headers?.description, headers && [...headers], message.string()]));
  }
}

async function unsubscribe(a, b) {
  const [ended, limited] = [await subscribe(b, "ended"), await subscribe(b, "limited", { max: 3 })];
  ended.subscription.unsubscribe();
  await b.flush();
  log("at once:", await request(a, "ended"));
  for (const number of range(5)) a.publish("limited", `${number}`);
  log("with a maximum:", texts(await limited.received(3)));
  // The client counts, too. Only a request shows that the server has ended the subscription.
  log("after the maximum:", await request(a, "limited"));
}

async function drainASubscription(a, b) {
  const { subscription, messages } = await subscribe(b, "drained");
  for (const _ of range(100)) a.publish("drained");
  await a.flush();
  await subscription.drain();
  log("received:", messages.length);
  log("afterwards:", await request(a, "drained"));
}

async function drainAConn(a, b) {
  const subscriber = await subscribe(b, "last");
  await respond(a, "leaving", "");
  for (const _ of range(100)) a.publish("last");
  await a.drain();
  log("closed:", a.isClosed());
  log("received:", (await subscriber.received(100)).length);
  log("afterwards:", await request(b, "leaving"));
}

async function maxPayload(a, b) {
  const subscriber = await subscribe(b, "large");
  const payload = "x".repeat(a.info.max_payload);
  a.publish("large", payload);
  log("the maximum arrives:", texts(await subscriber.received(1)) === payload);
  log("one byte more:", await request(a, "large", `${payload}x`));
}

async function jetstream(a) {
  const options = { timeout: SCENARIO_TIMEOUT_MS };
  log("manager:", await jetstreamManager(a, options).then(() => "no error", describe));
  const published = jetstreamClient(a, options).publish("orders");
  log("publish:", await published.then(() => "no error", describe));
}

async function noEcho(port) {
  const [a, b] = [await connect(port, { noEcho: true }), await connect(port)];
  const [own, other] = [await subscribe(a, "echo"), await subscribe(b, "echo")];
  a.publish("echo", "1");
  log("other conn:", texts(await other.received(1)));
  b.publish("echo", "2");
  log("conn without echo:", texts(await own.received(1)));
}

async function lameDuck(port) {
  const conn = await connect(port);
  await conn.flush();
  await Promise.all([status(conn, "ldm"), control("lame-duck")]);
  log("notified");
}

async function reconnection() {
  const port = await control("start restartable");
  const a = await connect(port, { reconnect: true, maxReconnectAttempts: -1, reconnectTimeWait: 50 });
  const [plain, member] = [await subscribe(a, "again.*"), await subscribe(a, "again.*", { queue: "workers" })];
  await Promise.all([status(a, "disconnect"), control("kill")]);
  log("disconnected");
  await Promise.all([status(a, "reconnect"), control("restart")]);
  log("reconnected");
  await a.flush();
  (await connect(port)).publish("again.new", "1");
  log("subscription:", texts(await plain.received(1)));
  log("queue group:", texts(await member.received(1)));
}

async function token() {
  const port = await control("start token");
  log("right:", await attempt(port, { token: "test-token" }));
  log("wrong:", await attempt(port, { token: "wrong" }));
  log("none:", await attempt(port));
}

async function userAndPassword() {
  const port = await control("start user");
  log("right:", await attempt(port, { user: "alice", pass: "test-password" }));
  log("wrong password:", await attempt(port, { user: "alice", pass: "wrong" }));
  log("unknown user:", await attempt(port, { user: "bob", pass: "test-password" }));
}

async function nkey() {
  const port = await control("start nkey");
  const [known, unknown] = [SEED, UNKNOWN_SEED].map((seed) => nats.nkeyAuthenticator(Buffer.from(seed)));
  log("right:", await attempt(port, { authenticator: known }));
  log("unknown:", await attempt(port, { authenticator: unknown }));
  const forged = (nonce) => ({ nkey: known(nonce).nkey, sig: unknown(nonce).sig });
  log("signature of another key:", await attempt(port, { authenticator: forged }));
  log("signature of another nonce:", await attempt(port, { authenticator: () => known("another") }));
  log("none:", await attempt(port));
}

async function tls() {
  const port = await control("start tls");
  log("trusted:", await attempt(port, { tls: { caFile: file("ca.pem") } }));
  // The text of the error depends on the version of Node.js.
  log("not trusted:", /certificate/.test(await attempt(port, { tls: { caFile: file("other-ca.pem") } })));
}

async function mutualTls() {
  const port = await control("start mutual-tls");
  const [caFile, certFile, keyFile] = ["ca.pem", "client.pem", "client.key"].map(file);
  log("with a certificate:", await attempt(port, { tls: { caFile, certFile, keyFile } }));
  // The error depends on whether the client sees the alert or the reset first.
  log("refused without one:", (await attempt(port, { tls: { caFile } })) !== "works");
}

/** Prints the name of a scenario, and its error if it fails or exceeds its deadline. */
async function run(name, scenario) {
  log("#", name.replace(/[A-Z]/g, " $&").toLowerCase());
  let timer;
  const deadline = new Promise((_, reject) => {
    timer = setTimeout(reject, SCENARIO_TIMEOUT_MS, new Error("deadline exceeded"));
  });
  await Promise.race([scenario(), deadline]).catch((error) => log("failed:", describe(error)));
  clearTimeout(timer);
  await Promise.all(conns.splice(0).map((conn) => conn.close()));
}

/** Sends a request to the driver, and returns the port of the server. */
async function control(command) {
  log(`!${command}`);
  return Number((await driverReplies.next()).value);
}

async function connect(port, options) {
  const defaults = { servers: `127.0.0.1:${port}`, reconnect: false, timeout: 2 * SCENARIO_TIMEOUT_MS };
  const conn = await nats.connect({ ...defaults, ...options });
  conns.push(conn);
  return conn;
}

/** Connects and makes a request. Returns "works", or the error. */
async function attempt(port, options) {
  try {
    const conn = await connect(port, options);
    await respond(conn, "check", "");
    return await request(conn, "check", "works");
  } catch (error) {
    return describe(error);
  }
}

async function subscribe(conn, subject, options) {
  const messages = [];
  let wake = () => {};
  const callback = (_, message) => {
    messages.push(message);
    wake();
  };
  const subscription = conn.subscribe(subject, { ...options, callback });
  await conn.flush();
  /** Waits for `count` messages. Returns them, and any surplus that arrives within a round trip. */
  const received = async (count) => {
    while (messages.length < count) {
      await new Promise((resolve) => {
        wake = resolve;
      });
    }
    await conn.flush();
    return messages;
  };
  return { subscription, messages, received };
}

async function respond(conn, subject, prefix) {
  conn.subscribe(subject, { callback: (_, message) => message.respond(prefix + message.string()) });
  await conn.flush();
}

/** Returns the reply, or the error. */
async function request(conn, subject, payload) {
  try {
    return (await conn.request(subject, payload, { timeout: SCENARIO_TIMEOUT_MS })).string();
  } catch (error) {
    return describe(error);
  }
}

async function status(conn, type) {
  for await (const event of conn.status()) if (event.type === type) return;
  throw new Error(`closed without the status ${type}`);
}

const describe = (error) => `${error?.name}: ${error?.message}`;
const file = (name) => join(process.argv[2], name);
const range = (length) => Array.from({ length }, (_, index) => index);
const texts = (messages) => messages.map((message) => message.string()).join(" ");

await main();
