// The list of the latest events.

import { MAX_PAYLOAD } from "./api.js";
import { names } from "./attention.js";
import { bytes, clock, count, oneLine, plain } from "./format.js";
import { tagsOf } from "./model.js";
import { showRows } from "./rows.js";

/** @import { NodeEvent, View } from "./model.js" */

/** @typedef {NodeEvent & { key: number }} ListedEvent */

/** The latest events, of which those of the chosen kind are shown. */
export class EventList {
  /** @type {ListedEvent[]} */
  #members = [];
  /** @type {ListedEvent[]} */
  #others = [];
  #nextKey = 0;
  isPaused = false;
  kind = "members";

  /**
   * @param {NodeEvent[]} events
   */
  add(events) {
    for (const event of events) {
      const list = isOfMembers(event) ? this.#members : this.#others;
      list.push({ ...event, key: this.#nextKey });
      this.#nextKey += 1;
    }
    // A flood of messages displaces no membership events.
    for (const list of [this.#members, this.#others]) list.splice(0, list.length - MAX_EVENTS);
  }

  /** Forgets all, since the node will send its history again. */
  clear() {
    this.#members = [];
    this.#others = [];
  }

  /**
   * Shows the latest events, the newest first.
   * @param {Element} body
   * @param {View | undefined} view
   */
  show(body, view) {
    if (this.isPaused) return;
    const lists = { members: [this.#members], messages: [this.#others] }[this.kind];
    const chosen = (lists ?? [this.#members, this.#others]).flatMap((list) => list.slice(-MAX_SHOWN));
    const latest = chosen.sort((a, b) => b.at_ms - a.at_ms).slice(0, MAX_SHOWN);
    const nameOf = names(view);
    const rows = latest.map((event) => {
      const { what, details, look } = describe(event, nameOf);
      const cells = [{ text: clock(event.at_ms), look: "time" }, { text: what, look }, { text: details, look: "details" }];
      return { key: String(event.key), cells };
    });
    const none = { key: "none", cells: [{ text: "" }, { text: "none yet" }, { text: "" }] };
    showRows(body, rows.length === 0 ? [none] : rows);
  }
}

/**
 * Says what has happened.
 * @param {NodeEvent} event
 * @param {(node: string) => string} nameOf
 * @returns {{ what: string, details: string, look: string }}
 */
export function describe(event, nameOf) {
  const name = event.name ? oneLine(event.name) : event.node === undefined ? "" : nameOf(event.node);
  const by = event.by === undefined ? "" : `reported by ${nameOf(event.by)}`;
  const tags = plain(tagsOf(event).join(", "));
  const about = [by, tags].filter((it) => it !== "").join("; ");
  switch (event.event) {
    case "joined":
      return { what: `${name} has joined`, details: about, look: "good" };
    case "returned":
      return { what: `${name} is back`, details: about, look: "good" };
    case "cleared":
      return { what: `${name} has refuted the suspicion`, details: about, look: "good" };
    case "updated":
      return { what: `${name} has new addresses or a new name`, details: "", look: "" };
    case "described":
      return { what: `${name} has new metadata`, details: "", look: "" };
    case "state":
      return { what: `${name} is ${plain(event.readiness ?? "ready")}`, details: about, look: event.readiness === "degraded" ? "warn" : "" };
    case "incident":
      return { what: `this node was ${plain(event.what ?? "")}`, details: plain(event.reason ?? ""), look: "warn" };
    case "left":
      return { what: `${name} has left`, details: about, look: "quiet" };
    case "suspected":
      return { what: `${name} is suspected`, details: about, look: "suspected" };
    case "failed":
      return { what: `${name} has failed`, details: about, look: "bad" };
    case "conflict":
      return { what: `two processes have the key of ${name}`, details: "", look: "bad" };
    case "name_conflict":
      return { what: "two nodes have one name", details: plain(event.name ?? ""), look: "warn" };
    case "rumor":
      return { what: `rumor from ${nameOf(event.origin ?? "")}`, details: payloadOf(event), look: "quiet" };
    case "message":
      return { what: `${event.question ? "request" : "message"} from ${nameOf(event.from ?? "")}`, details: payloadOf(event), look: "quiet" };
    case "gap":
      return { what: `rumors from ${nameOf(event.origin ?? "")} were lost`, details: "", look: "warn" };
    case "missed":
      return { what: `${count(event.count ?? 0)} ${plain(event.what ?? "events")} were too fast for this page`, details: "", look: "quiet" };
    case "end":
      return { what: plain(event.reason ?? "the node has left"), details: "", look: "bad" };
    default:
      return { what: plain(event.event).replaceAll("_", " "), details: name, look: "" };
  }
}

/**
 * Returns the payload of an event. If the page got only its start, says where the rest is.
 * @param {NodeEvent} event
 * @returns {string}
 */
function payloadOf({ payload, bytes: length = 0 }) {
  const text = plain(payload?.text ?? payload?.base64 ?? "");
  // A token that can only read gets empty payloads.
  if (text === "" || length <= MAX_PAYLOAD) return text;
  return `${text}…\n\nThese are the first ${bytes(MAX_PAYLOAD)} of ${bytes(length)}. "rumormill events --json --history=300" prints more.`;
}

/**
 * @param {NodeEvent} event
 * @returns {boolean}
 */
export function isOfMembers(event) {
  return !["rumor", "message", "gap", "missed"].includes(event.event);
}

const MAX_EVENTS = 1000;
const MAX_SHOWN = 100;
