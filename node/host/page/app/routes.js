// Shows the verdict of a node on its routes.

import { count, label, plain } from "./format.js";
import { byName, isLive } from "./model.js";

/** @import { Member } from "./model.js" */
/** @import { Problem } from "./attention.js" */

/**
 * Returns whether a transport has failed, or a relay has been needed for a while.
 * @param {Member} member
 * @returns {boolean}
 */
export function isOnFallback(member) {
  return isLive(member) && causes(member).length > 0;
}

/**
 * Returns the transports of calls and probes, or the relay.
 * @param {Member} member
 * @param {(node: string) => string} nameOf
 * @returns {string}
 */
export function reachedBy(member, nameOf) {
  const relay = member.routes?.relay ?? member.through;
  if (relay !== null) return `through ${nameOf(relay)}`;
  const used = new Set([member.routes?.calls, member.routes?.probes].filter((it) => typeof it === "string"));
  const transports = used.size === 0 ? (member.transport ?? "") : [...used].join("+");
  return isOnFallback(member) ? `${transports} (fallback)` : transports;
}

/**
 * Returns one problem for each transport that has failed, and one for the members that need a relay.
 * @param {Member[]} members
 * @param {(node: string) => string} nameOf
 * @returns {Problem[]}
 */
export function fallbackProblems(members, nameOf) {
  const affected = members.filter(isOnFallback).sort(byName);
  return [...new Set(affected.flatMap(causes))].map((cause) => {
    const group = affected.filter((member) => causes(member).includes(cause));
    const who = `${enumerate(group.map((it) => label(it.name, it.node)))} ${group.length === 1 ? "is" : "are"}`;
    const failed = group.flatMap((it) => it.routes?.failed ?? []).find((it) => cause === RELAY || it.transport === cause);
    const why = failed === undefined ? "" : `${plain(failed.address)}: ${plain(failed.reason)}. `;
    const relays = new Set(group.flatMap((it) => it.routes?.relay ?? it.through ?? []));
    const through = relays.size === 0 ? "a relay" : enumerate([...relays].map(nameOf));
    const text = cause === RELAY ? `${who} reached only through ${through}.` : `${who} not reached over ${plain(cause)}, so another transport is used.`;
    const advice = `${why}Check the firewalls and the advertised addresses. \`rumormill ping --all\` tests each route.`;
    return { level: "warn", text, advice, explains: ["RumormillMemberOnFallback"] };
  });
}

/**
 * Returns the transports that have failed, or `RELAY`.
 * @param {Member} member
 * @returns {string[]}
 */
function causes({ routes }) {
  if (routes?.fault === "relayed") return [RELAY];
  return routes?.fault === "fallback" ? routes.failed.map((it) => it.transport) : [];
}

/**
 * @param {string[]} names
 * @returns {string}
 */
function enumerate(names) {
  const shown = names.length > MAX_NAMES + 1 ? [...names.slice(0, MAX_NAMES), `${count(names.length - MAX_NAMES)} more`] : names;
  return new Intl.ListFormat("en-GB").format(shown);
}

const RELAY = "relay";
const MAX_NAMES = 5;
