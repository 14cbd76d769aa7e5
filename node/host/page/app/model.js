// What the admin API answers, as far as the page uses it.

import { compareNames, plain } from "./format.js";

/**
 * @typedef {object} Member
 * @property {string} node
 * @property {string} name
 * @property {"alive" | "suspected" | "failed" | "left" | "replaced"} standing only the page has the last one: see `view`
 * @property {string} [replaced_by]
 * @property {boolean} self
 * @property {string[]} addresses
 * @property {string[] | null} [advertised]
 * @property {Record<string, string> | null} [tags]
 * @property {string | null} [readiness]
 * @property {number | null} status_seconds
 * @property {boolean | null} reachable
 * @property {string | null} transport
 * @property {string | null} through
 * @property {number | null} round_trip_seconds
 * @property {number | null} silent_seconds
 * @property {string | null} [reported_by]
 * @property {boolean | null} [refused]
 * @property {{ address: string, reason: string }[]} failures
 * @property {Routes | null} routes
 */

/**
 * The verdict of a node on its routes to a member.
 * @typedef {object} Routes
 * @property {"fallback" | "relayed" | "unreachable" | null} fault
 * @property {string | null} calls
 * @property {string | null} probes
 * @property {string | null} relay
 * @property {{ transport: string, address: string, reason: string }[]} failed
 */

/**
 * @typedef {object} Refusal
 * @property {string} address
 * @property {string | null} node
 * @property {boolean} by_peer
 * @property {string} reason
 * @property {number} count
 * @property {number} age_seconds
 */

/**
 * @typedef {object} Transport
 * @property {number} conns
 * @property {number} failed_dials
 * @property {number} bytes_in
 * @property {number} bytes_out
 * @property {{ p50: number, p99: number } | null} round_trip_seconds
 */

/**
 * @typedef {object} Status
 * @property {string} node
 * @property {string} name
 * @property {string} cluster
 * @property {Record<string, Transport>} transports
 * @property {Refusal[]} [refusals]
 * @property {{ what: string, reason: string, age_seconds: number }[]} [incidents]
 * @property {boolean} [joining]
 * @property {string} [looking] what the node waits for while it looks for its cluster
 * @property {{ address: string, reason: string | null }[]} [join_attempts]
 * @property {{ source: string, problem: string | null }[]} [sources]
 */

/**
 * @typedef {object} Reload
 * @property {boolean} applied
 * @property {number} at_ms
 * @property {{ key: string, from: string | null, to: string | null }[] | null} changed
 * @property {string | null} problem
 */

/**
 * @typedef {object} Process
 * @property {"node" | "broker"} kind
 * @property {string} version
 * @property {boolean} ready
 * @property {number | null} uptime_seconds
 * @property {number | null} cpu_seconds
 * @property {number | null} resident_memory_bytes
 * @property {Reload | null} last_reload
 * @property {boolean} [read_only]
 * @property {{ attached: boolean, problem: string | null } | null} [uplink]
 */

/**
 * @typedef {object} Topic
 * @property {string} topic
 * @property {string} routing
 * @property {number} subscribers
 * @property {{ messages: number, bytes: number }} published
 * @property {{ messages: number, bytes: number }} delivered
 * @property {{ messages: number, bytes: number }} queued
 * @property {{ messages: number, bytes: number }} deepest
 * @property {Record<string, number>} dropped
 * @property {Record<string, number>} refused
 * @property {number} gaps
 * @property {number} dead_lettered
 * @property {number} given_up
 * @property {boolean} blocked
 * @property {{ messages: number, bytes: number }} parked_jobs
 */

/**
 * @typedef {object} Conn
 * @property {string} conn
 * @property {number} silent_seconds
 * @property {number} subscriptions
 * @property {number} waiting_bytes
 */

/**
 * @typedef {object} NodeEvent
 * @property {string} event
 * @property {number} at_ms
 * @property {string} [node]
 * @property {string | null} [name]
 * @property {string[] | null} [addresses]
 * @property {string} [by]
 * @property {string} [from]
 * @property {string} [origin]
 * @property {string} [via]
 * @property {string} [holder]
 * @property {string} [rival]
 * @property {string} [what]
 * @property {string} [reason]
 * @property {number} [count]
 * @property {number | string} [to]
 * @property {number} [bytes]
 * @property {boolean} [question]
 * @property {{ text: string | null, base64: string | null }} [payload]
 * @property {string} [readiness]
 * @property {Record<string, string>} [tags]
 * @property {Record<string, string>} [former_tags] missing for a member that is new or has returned
 * @property {string} [former_readiness]
 * @property {Member[]} [members]
 */

/**
 * The members as one node sees them.
 * @typedef {object} View
 * @property {string} node
 * @property {Map<string, Member>} members
 */

/**
 * Returns the view of a node. A failed member whose name another node has taken over counts as replaced.
 * @param {Member[]} members
 * @returns {View}
 */
export function view(members) {
  const own = members.find((member) => member.self);
  const shown = members.map((member) => (member.replaced_by ? { ...member, standing: /** @type {const} */ ("replaced") } : member));
  return { node: own?.node ?? "", members: new Map(shown.map((member) => [member.node, member])) };
}

/**
 * Whether the cluster no longer expects the member: it has left, or was replaced.
 * @param {Member} member
 * @returns {boolean}
 */
export function isFormer(member) {
  return member.standing === "left" || member.standing === "replaced";
}

/**
 * Whether others take the member for alive.
 * @param {Member} member
 * @returns {boolean}
 */
export function isLive(member) {
  return member.standing === "alive" || member.standing === "suspected";
}

/**
 * @param {Member} member
 * @returns {boolean}
 */
export function isDegraded(member) {
  return isLive(member) && member.readiness === "degraded";
}

/**
 * Returns the median round trip of the members that are reached directly, in seconds.
 * @param {Member[]} members
 * @returns {number | null}
 */
export function medianRoundTrip(members) {
  const times = members.flatMap((member) => (isLive(member) ? (member.round_trip_seconds ?? []) : []));
  return times.sort((a, b) => a - b)[Math.floor(times.length / 2)] ?? null;
}

/**
 * Whether a member answers much later than half of the others.
 * @param {Member} member
 * @param {number | null} median
 * @returns {boolean}
 */
export function isSlow(member, median) {
  const time = member.round_trip_seconds;
  return isLive(member) && time !== null && median !== null && SLOW_SECONDS < time && SLOW_FACTOR * median < time;
}

/**
 * Returns the tags of a member or of its event as `key=value`, by key.
 * @param {Member | NodeEvent} member
 * @returns {string[]}
 */
export function tagsOf(member) {
  return Object.entries(member.tags ?? {}).map(([key, value]) => (value === "" ? key : `${key}=${value}`)).sort();
}

/**
 * Returns the status of a member, with its readiness unless it is ready.
 * @param {Member} member
 * @returns {string}
 */
export function stateOf(member) {
  const readiness = member.readiness ?? "ready";
  return isLive(member) && readiness !== "ready" ? `${member.standing}, ${plain(readiness)}` : member.standing;
}

/**
 * Returns the addresses that a member advertises.
 * @param {Member} member
 * @returns {string[]}
 */
export function addressesOf(member) {
  return member.advertised ?? member.addresses;
}

/**
 * Whether a member meets a search: a selector such as `role=search,zone!=b,!gpu`, or a part of its name, id,
 * state, addresses or tags.
 * @param {Member} member
 * @param {string} search
 * @returns {boolean}
 */
export function isFound(member, search) {
  const tags = new Map(Object.entries(member.tags ?? {}));
  return search.split(",").every((term) => {
    const [, key, operator, value] = /^\s*([^\s!=:]+)\s*(!=|==?)\s*(.*?)\s*$/.exec(term) ?? [];
    if (key !== undefined) return (tags.get(key) === value) !== (operator === "!=");
    if (term.trim().startsWith("!")) return !tags.has(term.trim().slice(1).trim());
    const part = term.trim().toLowerCase();
    const texts = () => [member.name, member.node, stateOf(member), ...addressesOf(member), ...tagsOf(member)];
    return part === "" || texts().some((text) => text.toLowerCase().includes(part));
  });
}

/**
 * Orders members by name, and those without one last.
 * @param {Member} a
 * @param {Member} b
 * @returns {number}
 */
export function byName(a, b) {
  return Number(a.name === "") - Number(b.name === "") || compareNames(a.name, b.name) || compareNames(a.node, b.node);
}

// Below this, no round trip is slow.
const SLOW_SECONDS = 0.05;
const SLOW_FACTOR = 5;
