// Uses a server through @nats-io/transport-node, and prints what happens. `compare.py` runs it.

import { join } from "node:path";
import * as nats from "@nats-io/transport-node";
import * as driver from "./driver.js";
import {
  attempt,
  connect,
  control,
  log,
  platform,
  run,
  secretSubscription,
  start,
  status,
  subscribe,
  texts,
} from "./helpers.js";
import { runAll } from "./scenarios.js";

async function main() {
  Object.assign(platform, {
    print: driver.print,
    control: driver.control,
    start: (setup) => driver.control(`start ${setup}`),
    dial: (port, options) => nats.connect({ servers: `127.0.0.1:${port}`, ...options }),
  });
  await runAll();
  for (const scenario of [reconnection, tls, tls12, tlsFirst, mutualTls, usersByCertificate])
    await run(scenario.name, scenario);
  driver.close();
}

async function reconnection() {
  const port = await start("restartable");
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

async function tls() {
  const port = await start("tls");
  await control("health-check");
  log("trusted:", await attempt(port, { tls: { caFile: file("ca.pem") } }));
  // The text of the error depends on the version of Node.js.
  log("not trusted:", /certificate/.test(await attempt(port, { tls: { caFile: file("other-ca.pem") } })));
}

async function tls12() {
  log(await attempt(await start("tls-1.2"), { tls: { caFile: file("ca.pem"), maxVersion: "TLSv1.2" } }));
}

async function tlsFirst() {
  const port = await start("tls-first");
  log(port ? await attempt(port, { tls: { caFile: file("ca.pem"), handshakeFirst: true } }) : "not in this version");
}

async function mutualTls() {
  const port = await start("mutual-tls");
  log("with a certificate:", await attempt(port, showing("client")));
  // The error depends on whether the client sees the alert or the reset first.
  log("refused without one:", (await attempt(port, { tls: { caFile: file("ca.pem") } })) !== "works");
}

async function usersByCertificate() {
  const port = await start("certificate-users");
  log("by its subject:", await secretSubscription(port, showing("client")));
  log("by its email address:", await secretSubscription(port, showing("guest")));
  log("not listed:", await attempt(port, showing("stranger")));
}

const file = (name) => join(process.argv[2], name);
const showing = (name) => ({
  tls: { caFile: file("ca.pem"), certFile: file(`${name}.pem`), keyFile: file(`${name}.key`) },
});

await main();
