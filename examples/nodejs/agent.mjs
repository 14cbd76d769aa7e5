// A service beside `rumormill node`, with only the modules of Node.js. It does what ../python/agent.py does.
//
//     rumormill node --tag role=quotes --health-ttl 10s --admin admin.sock …
//     node agent.mjs admin.sock
//
// Several of these processes can share the calls. After SIGTERM or SIGINT, each finishes its own.

import { randomUUID } from "node:crypto";
import { request } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";

/** @typedef {Record<string, string>} Texts */
/** @typedef {{ text: string }} Payload */

/** The error of a handler, whose value is the `cause`. */
class HandlerError extends Error {}

const protocol = "quote/1";
const stopping = new AbortController();

/** @param {{ item: string, count: number }} order @param {Texts} metadata */
async function quote({ item, count }, metadata) {
  if (count === 0) throw new HandlerError("", { cause: "EmptyOrder" });
  const inherited = Object.fromEntries(Object.entries(metadata).map(([key, value]) => [`metadata.${key}`, value]));
  const query = { protocol: "price/1", among: "role=prices", idempotent: "true", ...inherited };
  try {
    return { cents: Number(await post("/call", query, { item })) * count };
  } catch (error) {
    throw error instanceof HandlerError ? new HandlerError("", { cause: { NoPrice: error.cause } }) : error;
  }
}

/** @param {string} route @param {Texts} query @param {unknown} [body] */
async function open(route, query, body) {
  const options = { socketPath: process.argv[2], method: "POST", path: `${route}?${new URLSearchParams(query)}` };
  /** @type {import("node:http").IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    request(options, resolve).on("error", reject).end(JSON.stringify(body));
  });
  if (response.statusCode === 200) return response;
  if (response.headers["content-type"] !== "application/json") {
    throw new Error(`a proxy has answered with ${response.resume().statusCode}`);
  }
  const { error, payload } = /** @type {{ error: string, payload?: Payload }} */ (await json(response));
  throw payload ? new HandlerError(error, { cause: JSON.parse(payload.text) }) : new Error(error);
}

/** @param {string} route @param {Texts} query @param {unknown} [body] */
async function post(route, query, body) {
  return json(await open(route, query, body));
}

/** @param {{ id: number, metadata: Texts, payload: Payload }} call */
async function handle(call) {
  const id = String(call.id);
  try {
    return post("/reply", { id }, await quote(JSON.parse(call.payload.text), call.metadata));
  } catch (error) {
    if (error instanceof HandlerError) return post("/reply", { id, status: "error" }, error.cause);
    return post("/reply", { id, status: "aborted" }, String(error));
  }
}

/** Serves calls until this process or the node stops, and reports meanwhile that the service is healthy. */
async function serve() {
  const worker = { protocol, worker: randomUUID() };
  const input = await open("/serve", worker);
  const report = () => void post("/health", { protocol, ttl: "10s" }).catch(log);
  // The stream ends once the calls that are on their way have their replies.
  const stop = () => void post("/stop-serving", worker).catch(log);
  const reports = setInterval(report, 2000);
  stopping.signal.addEventListener("abort", stop);
  if (stopping.signal.aborted) stop();
  else report();
  log(`serving ${protocol}`);
  try {
    for await (const line of createInterface({ input })) {
      const event = JSON.parse(line);
      if (event.event === "call") handle(event).catch(log);
    }
  } finally {
    clearInterval(reports);
    stopping.signal.removeEventListener("abort", stop);
    input.destroy();
  }
}

/** @param {unknown} message */
function log(message) {
  process.stderr.write(`${message}\n`);
}

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
while (!stopping.signal.aborted) {
  await serve().catch(log);
  await setTimeout(500);
}
