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
}

/**
 * Sends a GET request. Returns null if there is no such path, as at older nodes and at brokers.
 * @param {string} path relative to the page
 * @returns {Promise<unknown>}
 */
export async function get(path) {
  const response = await send("GET", path, AbortSignal.timeout(READ_TIMEOUT));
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
 * Sends a POST request, which changes something.
 * @param {string} path
 * @returns {Promise<unknown>}
 */
export async function post(path) {
  return (await checked(await send("POST", path, AbortSignal.timeout(CHANGE_TIMEOUT)))).json();
}

/**
 * Reads the events of the node, from some before now, until the stream ends.
 * @param {(events: NodeEvent[]) => void} take gets the events that have come together
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} false if there are none: a broker is no node
 */
export async function follow(take, signal) {
  const response = await send("GET", `events?history=${HISTORY}&max_payload=${MAX_PAYLOAD}`, signal);
  if (response.status === 404) return false;
  const body = (await checked(response)).body;
  if (body === null) return true;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    const events = lines.filter((line) => line !== "").map((line) => JSON.parse(line));
    if (0 < events.length) take(events);
  }
  return true;
}

/**
 * Keeps the token for this tab.
 * @param {string} token
 */
export function setToken(token) {
  sessionStorage.setItem(TOKEN, token);
}

/**
 * @param {"GET" | "POST"} method
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {Promise<Response>}
 */
function send(method, path, signal) {
  const token = sessionStorage.getItem(TOKEN);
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

const TOKEN = "token";
// Events from before the page was opened.
const HISTORY = 300;
// Bytes of each payload.
const MAX_PAYLOAD = 200;
const READ_TIMEOUT = 10_000;
// Longer than a node waits for its program to reload.
const CHANGE_TIMEOUT = 75_000;
