// Talks to the admin API: with its token over TCP, and with a cookie behind `rumormill dashboard`.

/** @import { NodeEvent } from "./model.js" */

/** The admin API refused a request. */
export class Refused extends Error {
  /**
   * @param {number} status
   * @param {string} text
   */
  constructor(status, text) {
    super(text);
    this.status = status;
  }

  /** Whether the request has certainly changed nothing. A timeout or a proxy's error leaves that open. */
  get isFinal() {
    return this.status < 500 || this.status === 501;
  }
}

/**
 * Sends a GET request. Returns null if there is no such path, as at brokers.
 * @param {string} path relative to the page
 * @param {number} [timeout] in milliseconds
 * @returns {Promise<unknown>}
 */
export async function get(path, timeout = READ_TIMEOUT) {
  const response = await send("GET", path, AbortSignal.timeout(timeout));
  if (response.status === 404) return null;
  return (await checked(response)).json();
}

/**
 * Sends a GET request for text.
 * @param {string} path relative to the page
 * @returns {Promise<string>}
 */
export async function getText(path) {
  return (await checked(await send("GET", path, AbortSignal.timeout(READ_TIMEOUT)))).text();
}

/**
 * Returns whether the token or the socket may operate the node. Of all requests that need this right, only
 * that for parked jobs changes nothing. It names no queue here, so the node has no work with it.
 * @returns {Promise<boolean>}
 */
export async function mayOperate() {
  try {
    await get("parked");
  } catch (error) {
    if (!(error instanceof Refused) || ![400, 403].includes(error.status)) throw error;
    return error.status !== 403;
  }
  return true;
}

/**
 * Sends a POST request, which changes something.
 * @param {string} path
 * @returns {Promise<unknown>}
 */
export async function post(path) {
  return (await checked(await send("POST", path, AbortSignal.timeout(CHANGE_TIMEOUT)))).json();
}

/**
 * Reads the events of the node, from the oldest that it has kept, until the stream ends or is silent.
 *
 * A browser opens only six connections to a server. So all tabs with the same token share the newest stream.
 * @param {(events: NodeEvent[]) => void} take gets no events for a heartbeat
 */
export async function followShared(take) {
  const tabs = new BroadcastChannel(`${TOKEN} ${storedToken()}`);
  const own = Date.now() + Math.random();
  const connection = new AbortController();
  const { promise: ended, resolve: end } = Promise.withResolvers();
  let newest = own;
  let silence = setTimeout(end, SILENCE_TIMEOUT);
  const receive = (/** @type {{ stream: number, events: NodeEvent[] }} */ { stream, events }) => {
    if (stream > newest && events[0]?.event === "node") newest = stream;
    if (stream !== newest) return;
    if (stream !== own) connection.abort();
    clearTimeout(silence);
    silence = setTimeout(end, SILENCE_TIMEOUT);
    take(events);
  };
  const share = (/** @type {NodeEvent[]} */ events) => {
    tabs.postMessage({ stream: own, events });
    receive({ stream: own, events });
  };
  tabs.onmessage = (message) => receive(message.data);
  // A frozen tab could not give way to a newer stream.
  document.addEventListener("freeze", end, { signal: connection.signal });
  const endOwn = () => newest === own && end(null);
  follow(share, connection.signal, `history=${WHOLE_HISTORY}&max_payload=${MAX_PAYLOAD}`).then(endOwn, endOwn);
  await ended;
  connection.abort();
  tabs.close();
}

/**
 * @param {(events: NodeEvent[]) => void} take gets the events that have come together
 * @param {AbortSignal} signal
 * @param {string} query
 */
async function follow(take, signal, query) {
  const response = await send("GET", `events?${query}`, signal);
  const body = (await checked(response)).body;
  if (body === null) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    take(lines.filter((line) => line !== "").map((line) => JSON.parse(line)));
  }
}

/**
 * Reads an event again, with all that the node has kept of its payload. Returns null if it has dropped the event.
 * @param {NodeEvent} wanted
 * @returns {Promise<NodeEvent | null>}
 */
export function readAgain(wanted) {
  const identity = (/** @type {NodeEvent} */ event) => JSON.stringify(event, ["event", "at_ms", "origin", "number", "from", "bytes"]);
  const start = wanted.payload?.text?.slice(0, -1) ?? "";
  const done = new AbortController();
  return new Promise((resolve, reject) => {
    const take = (/** @type {NodeEvent[]} */ events) => {
      const found = events.find((event) => identity(event) === identity(wanted) && (event.payload?.text ?? start).startsWith(start));
      // The history is in the order of time.
      if (!found && !events.some((event) => event.event !== "node" && event.at_ms > wanted.at_ms)) return;
      resolve(found ?? null);
      done.abort();
    };
    const signal = AbortSignal.any([done.signal, AbortSignal.timeout(PAYLOAD_TIMEOUT)]);
    follow(take, signal, `history=${WHOLE_HISTORY}`).then(() => resolve(null), reject);
  });
}

/**
 * Keeps the token for this tab.
 * @param {string} token
 */
export function setToken(token) {
  sessionStorage.setItem(TOKEN, token);
}

/**
 * Returns the token of this tab. One that cannot be sent counts as none, so that the page asks again.
 * @returns {string | null}
 */
export function storedToken() {
  const token = sessionStorage.getItem(TOKEN);
  return token !== null && tokenProblem(token) === null ? token : null;
}

/**
 * Returns why a text cannot be a token, or null. Such a text would fail each request before the token is checked.
 * @param {string} text
 * @returns {string | null}
 */
export function tokenProblem(text) {
  const code = /[^!-~]/u.exec(text)?.[0].codePointAt(0);
  if (code !== undefined) {
    const character = `U+${code.toString(16).toUpperCase().padStart(4, "0")}`;
    return `This is not the token: it has the character ${character}. A token has only letters, digits and signs of ASCII.`;
  }
  return text.length > MAX_TOKEN_LENGTH ? "This is not the token: it is too long." : null;
}

/**
 * @param {"GET" | "POST"} method
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {Promise<Response>}
 */
function send(method, path, signal) {
  const token = storedToken();
  const headers = token === null ? {} : { Authorization: `Bearer ${token}` };
  return fetch(path, { method, headers, signal, cache: "no-store", redirect: "error" });
}

/**
 * @param {Response} response
 * @returns {Promise<Response>}
 */
async function checked(response) {
  if (response.ok) return response;
  const text = await response.text();
  let problem = text.trim();
  try {
    problem = String(JSON.parse(text).error);
  } catch {
    // It is plain text.
  }
  throw new Refused(response.status, problem);
}

// Each dashboard has its own path. The next one at the same port must not get the token of this one.
const TOKEN = `${location.pathname.slice(1)}token`;
// As much as a node reads of the file of a token.
const MAX_TOKEN_LENGTH = 4096;
// More events than a node keeps. A shorter history could consist of rumors alone.
const WHOLE_HISTORY = 100_000;
// The bytes of each payload in the stream. Whole payloads would hold up the events on a slow link.
const MAX_PAYLOAD = 2048;
const READ_TIMEOUT = 10_000;
// A quiet stream has a heartbeat every 2 s.
const SILENCE_TIMEOUT = 6000;
const PAYLOAD_TIMEOUT = 60_000;
// Longer than a node waits for its program to reload.
const CHANGE_TIMEOUT = 75_000;
