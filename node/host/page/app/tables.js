// Makes the rows of all tables.

import { names, reason } from "./attention.js";
import { byteRate, bytes, compareNames, count, duration, label, millis, plain, rate, words } from "./format.js";
import { addressesOf, byName, isFormer, isFound, isLive, isSlow, medianRoundTrip, stateOf, tagsOf } from "./model.js";
import { isOnFallback, reachedBy } from "./routes.js";

/** @import { Conn, Member, Status, Topic, View } from "./model.js" */
/** @import { Rates } from "./rates.js" */
/** @import { Row } from "./rows.js" */

/**
 * Returns the members that match a text, in an order, as rows.
 * @param {View} view
 * @param {{ find: string, order: string, max: number }} choice
 * @param {boolean} mayChange
 * @returns {{ rows: Row[], found: number }}
 */
export function memberRows(view, { find, order, max }, mayChange) {
  const all = [...view.members.values()];
  const members = all.filter((member) => isFound(member, find));
  const median = medianRoundTrip(all);
  members.sort(memberOrder(order, median));
  const nameOf = names(view);
  return { rows: members.slice(0, max).map((it) => memberRow(it, median, nameOf, mayChange)), found: members.length };
}

/**
 * @param {Member} member
 * @param {number | null} median
 * @param {(node: string) => string} nameOf
 * @param {boolean} mayChange
 * @returns {Row}
 */
function memberRow(member, median, nameOf, mayChange) {
  const isLost = isLive(member) && member.reachable === false;
  const how = member.self ? "this node" : isLost ? "not reached" : reachedBy(member, nameOf);
  const why = reason(member, nameOf);
  const isGone = !isLive(member);
  const addresses = addressesOf(member).map((it) => plain(it));
  const tags = tagsOf(member).map((it) => plain(it));
  const timeLook = (/** @type {number | null} */ seconds) => (seconds === null ? "number quiet" : "number");
  return {
    key: member.node,
    look: isGone ? "gone" : "",
    cells: [
      { text: label(member.name, member.node), look: "name", title: `${plain(member.name)} ${member.node}` },
      { text: stateOf(member), look: `state ${member.standing}` },
      { text: duration(member.status_seconds), look: timeLook(member.status_seconds) },
      { text: how === "" ? "–" : plain(how), look: isLost ? "reach bad" : isOnFallback(member) ? "reach warn" : "reach", title: why },
      { text: millis(member.round_trip_seconds), look: isSlow(member, median) ? "number warn" : timeLook(member.round_trip_seconds) },
      { text: duration(member.silent_seconds), look: timeLook(member.silent_seconds) },
      { text: addresses.join("  "), look: "addresses", whole: () => addresses.join("\n") },
      { text: tags.join("  "), look: "tags", whole: () => tags.join("\n") },
      isGone && mayChange ? { text: "Forget…", look: "action", action: "forget" } : { text: "", look: "action" },
    ],
  };
}

/**
 * @param {string} order
 * @param {number | null} median
 * @returns {(a: Member, b: Member) => number}
 */
function memberOrder(order, median) {
  const rank = (/** @type {Member} */ it) => {
    if (isFormer(it)) return 5;
    if (it.standing === "failed" || (isLive(it) && it.reachable === false)) return 0;
    if (it.standing === "suspected") return 1;
    return isSlow(it, median) || isOnFallback(it) ? 2 : it.self ? 3 : 4;
  };
  switch (order) {
    case "name":
      return byName;
    case "slow":
      return (a, b) => (b.round_trip_seconds ?? -1) - (a.round_trip_seconds ?? -1) || byName(a, b);
    case "changed":
      return (a, b) => (a.status_seconds ?? Infinity) - (b.status_seconds ?? Infinity) || byName(a, b);
    default:
      return (a, b) => rank(a) - rank(b) || byName(a, b);
  }
}

/**
 * Returns the topics that match a text, in an order, as rows.
 * @param {Topic[]} topics
 * @param {Rates} rates
 * @param {{ find: string, order: string, max: number }} choice
 * @returns {{ rows: Row[], found: number }}
 */
export function topicRows(topics, rates, { find, order, max }) {
  const needle = find.trim().toLowerCase();
  const found = topics.filter((it) => it.topic.toLowerCase().includes(needle));
  const rank = (/** @type {Topic} */ it) => {
    switch (order) {
      case "name":
        return 0;
      case "rate":
        return rates.of(`in ${it.topic}`) ?? 0;
      case "queued":
        return it.queued.messages;
      default:
        return (it.blocked ? 1e15 : 0) + it.queued.messages + it.dead_lettered + it.given_up + it.gaps + sum(it.dropped) + sum(it.refused);
    }
  };
  const ranked = found.map((topic) => ({ topic, rank: rank(topic) }));
  ranked.sort((a, b) => b.rank - a.rank || compareNames(a.topic.topic, b.topic.topic));
  return { rows: ranked.slice(0, max).map((it) => topicRow(it.topic, rates)), found: found.length };
}

/**
 * @param {Topic} it
 * @param {Rates} rates
 * @returns {Row}
 */
function topicRow(it, rates) {
  const dropped = sum(it.dropped);
  const refused = sum(it.refused);
  const dead = it.dead_lettered + it.given_up;
  const parked = it.parked_jobs.messages;
  const trouble = (/** @type {number} */ value) => `number ${value === 0 ? "quiet" : "warn"}`;
  return {
    key: it.topic,
    cells: [
      { text: plain(it.topic), look: "name", title: plain(it.routing) },
      { text: rate(rates.of(`in ${it.topic}`)), look: "number", history: rates.history(`in ${it.topic}`) },
      { text: rate(rates.of(`out ${it.topic}`)), look: "number", history: rates.history(`out ${it.topic}`) },
      { text: count(it.subscribers), look: "number" },
      { text: count(it.queued.messages), look: `number ${it.blocked ? "bad" : ""}`.trim(), title: bytes(it.queued.bytes) },
      { text: it.subscribers === 0 ? "–" : count(it.deepest.messages), look: "number", title: `${bytes(it.deepest.bytes)} wait for one subscriber` },
      { text: count(it.gaps), look: trouble(it.gaps) },
      { text: count(parked), look: trouble(parked) },
      { text: count(dead), look: trouble(dead) },
      { text: count(dropped), look: trouble(dropped), title: reasons(it.dropped) },
      { text: count(refused), look: trouble(refused), title: reasons(it.refused) },
    ],
  };
}

/**
 * Returns the clients for which most bytes wait.
 * @param {Conn[]} conns
 * @returns {Row[]}
 */
export function clientRows(conns) {
  const slowest = conns.toSorted((a, b) => b.waiting_bytes - a.waiting_bytes).slice(0, MAX_ROWS);
  return slowest.map((it) => ({
    key: it.conn,
    cells: [
      { text: plain(it.conn), look: "name" },
      { text: count(it.subscriptions), look: "number" },
      { text: bytes(it.waiting_bytes), look: "number" },
      { text: duration(it.silent_seconds), look: "number" },
    ],
  }));
}

/**
 * @param {Status} status
 * @param {Rates} rates
 * @returns {Row[]}
 */
export function transportRows(status, rates) {
  const used = Object.entries(status.transports).filter(([, it]) => 0 < it.conns + it.bytes_in + it.bytes_out + it.failed_dials);
  return used.map(([scheme, it]) => ({
    key: scheme,
    cells: [
      { text: plain(scheme) },
      { text: count(it.conns), look: "number" },
      { text: byteRate(rates.of(`in ${scheme}://`)), look: "number", history: rates.history(`in ${scheme}://`), title: `${bytes(it.bytes_in)} in all` },
      { text: byteRate(rates.of(`out ${scheme}://`)), look: "number", history: rates.history(`out ${scheme}://`), title: `${bytes(it.bytes_out)} in all` },
      { text: millis(it.round_trip_seconds?.p50), look: "number" },
      { text: count(it.failed_dials), look: `number ${it.failed_dials === 0 ? "quiet" : ""}`.trim() },
    ],
  }));
}

/**
 * Returns what was dropped or refused, by reason, the most frequent first.
 * @param {string} metrics in the text format of Prometheus
 * @returns {Row[]}
 */
export function dropRows(metrics) {
  /** @type {Map<string, { why: string, what: string, number: number }>} */
  const drops = new Map();
  for (const [, name = "", labels = "", value] of metrics.matchAll(/^rumormill_(\w+)_total(\{.*\})? ([1-9]\d*)$/gm)) {
    const drop = DROPS.get(name);
    if (drop === undefined) continue;
    const kind = /class="(\w+)"/.exec(labels)?.[1] ?? "";
    const what = `${CLASSES.get(kind) ?? kind} ${drop.what}`.trim();
    const why = words(/reason="(\w+)"/.exec(labels)?.[1] ?? drop.why ?? "");
    const key = `${what} ${why}`;
    drops.set(key, { why, what, number: Number(value) + (drops.get(key)?.number ?? 0) });
  }
  const all = [...drops].sort(([, a], [, b]) => b.number - a.number);
  return all.map(([key, it]) => ({ key, cells: [{ text: it.why }, { text: it.what }, { text: count(it.number), look: "number" }] }));
}

/**
 * @param {Status} status
 * @returns {Row[]}
 */
export function refusalRows(status) {
  return (status.refusals ?? []).slice(0, MAX_ROWS).map((it) => {
    const why = `${it.by_peer ? "it refuses this node: " : ""}${plain(it.reason)}`;
    return {
      key: `${it.address} ${it.node} ${it.reason}`,
      cells: [
        { text: plain(it.address), look: "name", title: it.node ?? "" },
        { text: why, look: "why" },
        { text: count(it.count), look: "number" },
        { text: duration(it.age_seconds), look: "number" },
      ],
    };
  });
}

/**
 * @param {Record<string, number>} counts
 * @returns {number}
 */
function sum(counts) {
  return Object.values(counts).reduce((all, it) => all + it, 0);
}

/**
 * Returns a text such as "full: 3, too large: 1".
 * @param {Record<string, number>} counts
 * @returns {string}
 */
function reasons(counts) {
  return Object.entries(counts).filter(([, it]) => it > 0).map(([why, it]) => `${words(why)}: ${count(it)}`).join(", ");
}

// The counters of drops and refusals. Those without the label `reason` have one reason.
const DROPS = new Map([
  ["messages_dropped", { what: "not sent" }],
  ["messages_overflowed", { what: "received", why: "the inbox was full" }],
  ["rejected", { what: "packets from peers" }],
  ["certificates_refused", { what: "certificates of peers" }],
  ["rumors_lost", { what: "rumors", why: "gaps" }],
  ["cluster_topic_missed", { what: "messages in topics of the cluster" }],
  ["protocol_refused", { what: "calls from peers" }],
  ["output_lines_dropped", { what: "lines of output", why: "they were not read" }],
  ["topic_dropped", { what: "messages in topics of the broker" }],
  ["topic_refused", { what: "messages for topics of the broker" }],
  ["topic_given_up", { what: "jobs", why: "no consumer acked them" }],
  ["broker_dead_letters_lost", { what: "dead letters", why: "their topic refused them" }],
  ["broker_without_topic", { what: "messages that reached no topic" }],
  ["broker_evicted", { what: "messages for later subscribers", why: "newer ones needed the room" }],
  ["broker_while_closing", { what: "messages of clients", why: "their connection was closing" }],
  ["broker_conns_refused", { what: "connections of clients", why: "the broker was full" }],
  ["uplink_dropped", { what: "messages to or from the hub" }],
]);
const CLASSES = new Map([["bulk", "messages of the application"], ["control", "probes"], ["gossip", "gossip messages"]]);
const MAX_ROWS = 20;
