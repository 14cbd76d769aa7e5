// The scenarios that run in Node.js and in a browser.

import { jetstream as jetstreamClient, jetstreamManager } from "@nats-io/jetstream";
import * as nats from "@nats-io/nats-core";
import {
  attempt,
  connect,
  control,
  describe,
  log,
  range,
  request,
  respond,
  run,
  SCENARIO_TIMEOUT_MS,
  secretSubscription,
  start,
  status,
  subscribe,
  texts,
} from "./helpers.js";

const SEED = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY";
const UNKNOWN_SEED = "SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE";

export async function runAll() {
  const port = await start("plain");
  for (const scenario of [
    publishAndSubscribe,
    wildcards,
    orderAcrossSubjects,
    queueGroups,
    sharesOfSubscriptions,
    manyOpenRequests,
    otherWhiteSpace,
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
  for (const scenario of [noEcho, signals, monitoring, token, userAndPassword, bcrypt, anonymousUser, nkey]) {
    await run(scenario.name, () => scenario(port));
  }
}

async function publishAndSubscribe(a, b) {
  const [own, other] = [await subscribe(a, "greeting"), await subscribe(b, "greeting")];
  for (const payload of ["hello", "", Uint8Array.of(0, 255, 13, 10)]) a.publish("greeting", payload);
  const hex = (messages) =>
    JSON.stringify(
      messages.map((message) => Array.from(message.data, (byte) => byte.toString(16).padStart(2, "0")).join("")),
    );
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

async function sharesOfSubscriptions(a, b) {
  const members = [];
  for (const conn of [b, ...range(9).map(() => a)]) members.push(await subscribe(conn, "shared", { queue: "workers" }));
  for (const _ of range(1000)) a.publish("shared");
  await a.flush();
  const shares = await Promise.all(members.map((member) => member.received(0)));
  log("all:", shares.flat().length);
  log("about a tenth for the single one:", shares[0].length > 40 && shares[0].length < 200);
}

async function manyOpenRequests(a, b) {
  await respond(b, "busy", "");
  const replies = range(1500).map(() => a.request("busy", "", { noMux: true, timeout: SCENARIO_TIMEOUT_MS }));
  log("replies:", (await Promise.all(replies)).length);
}

async function otherWhiteSpace(a, b) {
  await respond(b, "no\u00a0break.\u3000", "");
  log(await request(a, "no\u00a0break.\u3000", "delivered"));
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

async function signals(port) {
  const conn = await connect(port);
  await conn.flush();
  await control("signal SIGUSR1");
  log("after SIGUSR1:", await attempt(port));
  await Promise.all([status(conn, "ldm"), control("signal SIGUSR2")]);
  log("lame duck after SIGUSR2");
}

async function monitoring() {
  const conn = await connect(await start("plain"), { name: "watched" });
  const subscriber = await subscribe(conn, "counted", { queue: "workers" });
  conn.publish("counted", "four");
  await subscriber.received(1);
  await control("monitor");
}

async function token() {
  const port = await start("token");
  log("right:", await attempt(port, { token: "test-token" }));
  log("wrong:", await attempt(port, { token: "wrong" }));
  log("none:", await attempt(port));
}

async function userAndPassword() {
  const port = await start("user");
  log("right:", await attempt(port, { user: "alice", pass: "test-password" }));
  log("wrong password:", await attempt(port, { user: "alice", pass: "wrong" }));
  log("unknown user:", await attempt(port, { user: "bob", pass: "test-password" }));
}

async function bcrypt() {
  const port = await start("bcrypt");
  log("right:", await attempt(port, { user: "alice", pass: "U*U" }));
  log("wrong:", await attempt(port, { user: "alice", pass: "U*V" }));
}

async function anonymousUser() {
  const port = await start("anonymous");
  log("no credentials:", await attempt(port));
  log("its subscription:", await secretSubscription(port));
  log("that of a user:", await secretSubscription(port, { user: "alice", pass: "test-password" }));
  log("wrong password:", await attempt(port, { user: "alice", pass: "wrong" }));
}

async function nkey() {
  const port = await start("nkey");
  const [known, unknown] = [SEED, UNKNOWN_SEED].map((seed) => nats.nkeyAuthenticator(new TextEncoder().encode(seed)));
  log("right:", await attempt(port, { authenticator: known }));
  log("unknown:", await attempt(port, { authenticator: unknown }));
  const forged = (nonce) => ({ nkey: known(nonce).nkey, sig: unknown(nonce).sig });
  log("signature of another key:", await attempt(port, { authenticator: forged }));
  log("signature of another nonce:", await attempt(port, { authenticator: () => known("another") }));
  log("none:", await attempt(port));
}
