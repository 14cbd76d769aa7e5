// Finds what an event has changed. No event has the former name or addresses.

import { plain } from "./format.js";

/** @import { Member, NodeEvent } from "./model.js" */

/** @typedef {Pick<NodeEvent, "name" | "addresses">} Profile what is known of a member */

/** The members as they were at each event of one stream. */
export class Profiles {
  /**
   * By id, the one with the oldest event first.
   * @type {Map<string, Profile>}
   */
  #known = new Map();
  /** @type {Map<string, Member>} */
  #atStart;
  #start;

  /** @param {NodeEvent} head the first line of the stream */
  constructor(head) {
    this.#atStart = new Map(head.members?.map((member) => [member.node, member]));
    this.#start = head.at_ms;
  }

  /**
   * Notes an event, and returns its member as it was before.
   * @param {NodeEvent} event
   * @returns {Profile}
   */
  record({ at_ms: at, node, name, addresses }) {
    if (node === undefined) return {};
    // The head has the members as they are after the history, so it says nothing of the time before.
    const member = at < this.#start ? undefined : this.#atStart.get(node);
    const before = this.#known.get(node) ?? (member ? { name: member.name, addresses: member.addresses } : {});
    this.#known.delete(node);
    this.#known.set(node, addresses ? { name: name ?? null, addresses } : before);
    if (this.#known.size > MAX_MEMBERS) this.#known.delete(this.#known.keys().next().value ?? "");
    return before;
  }
}

/**
 * Returns a text for each tag that differs.
 * @param {Record<string, string>} before
 * @param {Record<string, string>} after
 * @returns {string[]}
 */
export function tagChanges(before, after) {
  const old = new Map(Object.entries(before));
  const now = new Map(Object.entries(after));
  const keys = [...new Set([...old.keys(), ...now.keys()])].sort();
  return keys.filter((key) => old.get(key) !== now.get(key)).map((key) => {
    const tag = (/** @type {typeof old} */ tags) => plain(tags.get(key) === "" ? key : `${key}=${tags.get(key)}`);
    if (!old.has(key)) return `added ${tag(now)}`;
    return now.has(key) ? `${tag(old)} → ${tag(now)}` : `removed ${tag(old)}`;
  });
}

/**
 * Returns a text for a new name, and for each address that differs.
 * @param {Profile} before
 * @param {Profile} after
 * @returns {string[]}
 */
export function recordChanges(before, after) {
  const old = before.addresses;
  const now = after.addresses;
  if (!now) return [];
  if (!old) return now.map(plain);
  return [
    ...(before.name === after.name ? [] : [`its name was ${before.name}`]),
    ...now.filter((address) => !old.includes(address)).map((address) => `added ${address}`),
    ...old.filter((address) => !now.includes(address)).map((address) => `removed ${address}`),
  ].map(plain);
}

// Beyond it, the member with the oldest event is forgotten.
const MAX_MEMBERS = 10_000;
