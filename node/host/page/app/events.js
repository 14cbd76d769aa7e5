// The list of the latest events.

import { readAgain } from "./api.js";
import { names } from "./attention.js";
import { Profiles, recordChanges, tagChanges } from "./changes.js";
import { bytes, clock, count, cut, oneLine, plain } from "./format.js";
import { tagsOf } from "./model.js";
import { setText, showRows } from "./rows.js";

/** @import { Profile } from "./changes.js" */
/** @import { NodeEvent, View } from "./model.js" */

/** @typedef {NodeEvent & { key: number, before: Profile }} ListedEvent */

/** The latest events, of which those of the chosen kind are shown. */
export class EventList {
  /** @type {ListedEvent[]} */
  #members = [];
  /** @type {ListedEvent[]} */
  #others = [];
  #profiles = new Profiles({ event: "node", at_ms: 0 });
  #nextKey = 0;
  isPaused = false;
  kind = "all";

  /**
   * @param {NodeEvent[]} events
   * @returns {ListedEvent[]} the same events, as they are listed
   */
  add(events) {
    const listed = events.map((event, index) => ({ ...event, key: this.#nextKey + index, before: this.#profiles.record(event) }));
    this.#nextKey += listed.length;
    for (const event of listed) (isOfMembers(event) ? this.#members : this.#others).push(event);
    // A flood of messages displaces no membership events.
    for (const list of [this.#members, this.#others]) list.splice(0, list.length - MAX_EVENTS);
    return listed;
  }

  /**
   * Forgets all, since the node will send its history again.
   * @param {NodeEvent} head the first line of the new stream
   */
  restart(head) {
    this.#profiles = new Profiles(head);
    this.#members = [];
    this.#others = [];
  }

  /**
   * Shows the latest events, the newest first.
   * @param {Element} body
   * @param {Element} hint says what the chosen kind hides
   * @param {View | undefined} view
   */
  show(body, hint, view) {
    if (this.isPaused) return;
    const chosen = [...(this.kind === "messages" ? [] : this.#members), ...(this.kind === "members" ? [] : this.#others)];
    const latest = chosen.sort((a, b) => b.at_ms - a.at_ms || b.key - a.key);
    const hidden = this.#members.length + this.#others.length - chosen.length;
    const number = `${hidden}${hidden === MAX_EVENTS ? " or more" : ""} ${hidden === 1 ? "event" : "events"}`;
    setText(hint, hidden === 0 ? "" : `This filter hides ${number}.`);
    const nameOf = names(view);
    const rows = latest.map((event) => {
      const { what, details, look } = describe(event, nameOf);
      const cells = [{ text: clock(event.at_ms), look: "time" }, { text: what, look }, { text: details, look: "details", ...payloadCell(event) }];
      return { key: String(event.key), cells };
    });
    const none = { key: "none", cells: [{ text: "" }, { text: "none yet" }, { text: "" }] };
    showRows(body, rows.length === 0 ? [none] : rows);
  }
}

/**
 * Says what has happened.
 * @param {ListedEvent} event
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
      return { what: `${name} has new addresses or a new name`, details: recordChanges(event.before, event).join(", "), look: "" };
    case "described":
      return { what: `${name} has new metadata`, details: "", look: "" };
    case "state":
      return { ...describeState(name, event), look: event.readiness === "degraded" ? "warn" : "" };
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
      return { what: `rumor from ${nameOf(event.origin ?? "")}`, details: "", look: "quiet" };
    case "broadcast":
      return { what: `rumor from ${nameOf(event.origin ?? "")} (this node)`, details: "", look: "quiet" };
    case "message":
      return { what: `${event.question ? "request" : "message"} from ${nameOf(event.from ?? "")}`, details: "", look: "quiet" };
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
 * Says whether the readiness or the tags of a member have changed, and how.
 * @param {string} name
 * @param {ListedEvent} event
 * @returns {{ what: string, details: string }}
 */
function describeState(name, event) {
  const { readiness = "ready", former_readiness: formerReadiness = "ready", former_tags: formerTags } = event;
  const tags = plain(tagsOf(event).join(", "));
  const changes = formerTags === undefined ? [] : tagChanges(formerTags, event.tags ?? {});
  const is = `${name} is ${plain(readiness)}`;
  if (readiness !== formerReadiness) {
    return changes.length === 0 ? { what: is, details: tags } : { what: `${is}, and has changed its tags`, details: changes.join(", ") };
  }
  if (changes.length > 0) return { what: `${name} has changed its tags`, details: changes.join(", ") };
  // The member has restarted with the same state, or the earlier one is unknown.
  return { what: `${name} has reported its tags and readiness`, details: `${tags === "" ? "no tags" : tags}; ${plain(readiness)}` };
}

/**
 * Returns the text of the cell for a payload, or null if the event has none.
 * @param {NodeEvent} event
 * @returns {{ text: string, whole?: () => Promise<string> } | null}
 */
function payloadCell(event) {
  if (event.payload === undefined) return null;
  const { text, size } = payloadOf(event);
  const length = event.bytes ?? 0;
  if (text === "" && length > 0) return { text: `${bytes(length)}, which a token that can only read does not get` };
  return { text: plain(cut(text, MAX_PREVIEW_CHARACTERS)), whole: async () => (size >= length ? plain(text) : wholePayload(event)) };
}

/**
 * Fetches a payload of which the page has only the start. If that is not all of it, says why.
 * @param {NodeEvent} event
 * @returns {Promise<string>}
 */
async function wholePayload(event) {
  let reason = 'The node keeps no more of it, so "rumormill events" ends here, too.';
  let whole = event;
  try {
    whole = (await readAgain(event)) ?? event;
    if (whole === event) reason = "The node has dropped the rest to make room for later events.";
  } catch {
    reason = "The node has not sent the rest; try again.";
  }
  const { text, size } = payloadOf(whole);
  const length = event.bytes ?? 0;
  return size >= length ? plain(text) : `${plain(text)}…\n\nThese are the first ${bytes(size)} of ${bytes(length)}. ${reason}`;
}

/**
 * Returns what an event has of its payload, and how many bytes that is.
 * @param {NodeEvent} event
 * @returns {{ text: string, size: number }}
 */
function payloadOf({ payload }) {
  const text = payload?.text ?? payload?.base64 ?? "";
  return { text, size: payload?.text === null ? atob(text).length : new TextEncoder().encode(text).length };
}

/**
 * @param {NodeEvent} event
 * @returns {boolean}
 */
export function isOfMembers(event) {
  return !["rumor", "broadcast", "message", "gap", "missed"].includes(event.event);
}

// Events of each of the two kinds.
const MAX_EVENTS = 100;
// More than a cell shows. The rest of a payload is formatted only on demand.
const MAX_PREVIEW_CHARACTERS = 500;
