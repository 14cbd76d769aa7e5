// A server that answers as the administration of a node does, with a cluster that is made up.

import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";

/** @import { IncomingMessage, ServerResponse } from "node:http" */
/** @import { AddressInfo } from "node:net" */
/** @import { Member, NodeEvent, Topic } from "../app/model.js" */

const APP = new URL("../app/", import.meta.url);
const HEARTBEAT_INTERVAL = 2000;
const TYPES = { html: "text/html", css: "text/css", js: "text/javascript", yml: "text/plain" };

/**
 * @param {number} index
 * @param {Partial<Member>} [more]
 * @returns {Member}
 */
export function member(index, more = {}) {
  return {
    node: `node1${String(index).padStart(58, "0")}`,
    name: `member-${index}`,
    standing: "alive",
    self: index === 0,
    addresses: [`tcp://10.0.0.${index % 250}:7946`],
    status_seconds: 3600 + index,
    reachable: index === 0 ? null : true,
    transport: index === 0 ? null : "tcp",
    through: null,
    round_trip_seconds: index === 0 ? null : 0.0004 * (1 + (index % 30)),
    silent_seconds: index === 0 ? null : 0.4,
    reported_by: null,
    refused: index === 0 ? null : false,
    failures: [],
    routes: null,
    ...more,
  };
}

/**
 * @param {string} name
 * @param {number} passed messages since the start
 * @param {Partial<Topic>} [more]
 * @returns {Topic}
 */
export function topic(name, passed, more = {}) {
  const traffic = (/** @type {number} */ messages) => ({ messages, bytes: messages * 100 });
  return {
    topic: name,
    routing: "fanout",
    subscribers: 3,
    published: traffic(passed),
    parked_jobs: traffic(0),
    delivered: traffic(3 * passed),
    queued: traffic(0),
    deepest: traffic(0),
    dropped: { oldest: 0, newest: 0, ended: 0, abandoned: 0 },
    refused: {},
    gaps: 0,
    dead_lettered: 0,
    given_up: 0,
    blocked: false,
    ...more,
  };
}

/** A node that is made up. Tests change its fields while the page is open. */
export class Mock {
  /** @type {Member[]} */
  members = [member(0), member(1), member(2)];
  /** @type {() => Topic[] | null} */
  topics = () => null;
  /** @type {string | null} */
  token = null;
  /** Whether the token can only read. */
  isReadOnly = false;
  /** @type {{ applied: boolean, at_ms: number, changed: null, problem: string | null } | null} */
  lastReload = null;
  /** The refusals of GET /status. */
  refusals = /** @type {unknown[]} */ ([]);
  /** The attempts to join of GET /status. The node is ready unless the first one has failed. */
  looking = /** @type {string | undefined} */ (undefined);
  joinAttempts = /** @type {{ address: string, reason: string | null }[]} */ ([]);
  /** Whether a node that is not ready is in its cluster, as it is while it leaves. */
  hasJoined = false;
  /** The page of GET /metrics. */
  metrics = "rumormill_ready 1\n";
  /** What was changed: method, path and query. */
  changes = /** @type {string[]} */ ([]);
  /**
   * Responds to a change.
   * @type {(response: ServerResponse) => void}
   */
  respondToChange = (response) => response.writeHead(200, { "Content-Type": "application/json" }).end('{"changed":[]}');
  /**
   * The members as other nodes see them.
   * @type {Member[][]}
   */
  others = [];
  /** @type {NodeEvent[]} */
  history = [];
  /** Whether streams of events get nothing, not even a head or a heartbeat. */
  isSilent = false;
  /** @type {Set<Mock>} */
  static #running = new Set();
  /** @type {Set<ServerResponse>} */
  #streams = new Set();
  #isDown = false;
  #server = createServer((request, response) => this.#answer(request, response));

  /** @returns {Promise<string>} the address of the page */
  async start() {
    Mock.#running.add(this);
    await new Promise((resolve) => this.#server.listen(0, "127.0.0.1", () => resolve(null)));
    return `http://127.0.0.1:${this.port}/`;
  }

  get port() {
    return /** @type {AddressInfo} */ (this.#server.address()).port;
  }

  /** Stops those that a failed test has left. They would keep the process alive. */
  static async stopAll() {
    await Promise.all([...Mock.#running].map((mock) => mock.stop()));
  }

  /** Waits until a page reads the events. */
  async connected() {
    while (this.#streams.size === 0) await setTimeout(10);
  }

  /**
   * Breaks all connections, also later ones, or answers again. The port stays taken.
   * @param {boolean} isDown
   */
  setDown(isDown) {
    this.#isDown = isDown;
    if (!isDown) return;
    this.#server.closeAllConnections();
    this.#streams.clear();
  }

  /** Closes the port and all connections, as a node does that ends. */
  async stop() {
    Mock.#running.delete(this);
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
    this.#streams.clear();
  }

  /**
   * Sends an event to all pages.
   * @param {Partial<NodeEvent> & { event: string }} event
   */
  send(event) {
    const timed = { at_ms: Date.now(), ...event };
    this.history.push(timed);
    for (const stream of this.#streams) stream.write(`${JSON.stringify(timed)}\n`);
  }

  /** Sends nothing more on the streams that are open now, and leaves them open. */
  abandonStreams() {
    this.#streams.clear();
  }

  /** The number of streams that get events. */
  get streams() {
    return this.#streams.size;
  }

  /**
   * @param {IncomingMessage} request
   * @param {ServerResponse} response
   */
  #answer(request, response) {
    if (this.#isDown) {
      response.destroy();
      return;
    }
    const url = new URL(request.url ?? "/", "http://127.0.0.1");
    const file = url.pathname === "/" ? "index.html" : /^\/page\/([a-z]+\.(?:js|css|yml))$/.exec(url.pathname)?.[1];
    if (file !== undefined) {
      const type = TYPES[/** @type {keyof typeof TYPES} */ (file.split(".")[1])];
      response.writeHead(200, { "Content-Type": `${type}; charset=utf-8`, "Content-Security-Policy": policy() });
      response.end(readFileSync(new URL(file, APP)));
      return;
    }
    if (this.token !== null && request.headers.authorization !== `Bearer ${this.token}`) {
      response.writeHead(401).end(JSON.stringify({ error: "the token is missing or wrong" }));
      return;
    }
    if (url.pathname === "/events") {
      if (!this.isSilent) this.#follow(response, Number(url.searchParams.get("history")));
      return;
    }
    if (url.pathname === "/metrics") {
      response.writeHead(200, { "Content-Type": "text/plain" }).end(this.metrics);
      return;
    }
    if (request.method === "POST") {
      this.changes.push(`${url.pathname}${url.search}`);
      this.respondToChange(response);
      return;
    }
    const answer = this.#read(url.pathname);
    response.writeHead(answer === null ? 404 : 200, { "Content-Type": "application/json" });
    response.end(JSON.stringify(answer ?? { error: "no such path" }));
  }

  /**
   * @param {ServerResponse} response
   * @param {number} history how many earlier events it gets
   */
  #follow(response, history) {
    response.writeHead(200, { "Content-Type": "application/x-ndjson" });
    const head = { event: "node", at_ms: Date.now(), members: this.members };
    const earlier = this.history.slice(Math.max(0, this.history.length - history));
    for (const event of [head, ...earlier]) response.write(`${JSON.stringify(event)}\n`);
    this.#streams.add(response);
    const heartbeat = setInterval(() => this.#streams.has(response) && response.write(" "), HEARTBEAT_INTERVAL);
    response.on("close", () => {
      clearInterval(heartbeat);
      this.#streams.delete(response);
    });
  }

  /**
   * @param {string} path
   * @returns {unknown}
   */
  #read(path) {
    const process = { version: "0.0.0", ready: !(this.joinAttempts[0]?.reason || this.looking), uptime_seconds: 90_000, cpu_seconds: 9, resident_memory_bytes: 30 << 20 };
    const passed = Math.round(Date.now() * 9 + 8000 * Math.sin(Date.now() / 3000));
    const transport = { conns: 3, failed_dials: 1, bytes_in: passed, bytes_out: passed, round_trip_seconds: { p50: 0.001, p99: 0.01 } };
    const other = /^\/views\/(\d+)$/.exec(path)?.[1];
    if (other !== undefined) return this.others[Number(other)] ?? null;
    switch (path) {
      case "/views":
        return this.others.map(String);
      case "/members":
        return this.members;
      case "/topics":
        return this.topics();
      case "/conns":
        return [{ conn: "tcp://10.0.0.9:1234", silent_seconds: 1, subscriptions: 2, waiting_bytes: 1000 }];
      case "/process":
        return { kind: "node", last_reload: this.lastReload, read_only: this.isReadOnly || undefined, ...process };
      case "/status":
        return {
          ...{ node: this.members[0]?.node, name: this.members[0]?.name, cluster: "made-up", join_attempts: this.joinAttempts },
          looking: this.looking,
          joining: (!process.ready && !this.hasJoined) || undefined,
          ...{ transports: { tcp: transport }, refusals: this.refusals },
        };
      default:
        return null;
    }
  }
}

/**
 * Returns the security policy with which the program serves the page.
 * @returns {string}
 */
function policy() {
  const source = readFileSync(new URL("../../src/admin/page.rs", import.meta.url), "utf8");
  const text = /const POLICY: &str = "([^"]*)"/.exec(source)?.[1];
  if (text === undefined) throw new Error("page.rs has no POLICY");
  return text.replace(/\\\s+/g, "");
}
