// Finds what an operator has to know, and says it in a sentence each.

import { Alerts } from "./alerts.js";
import { bytes, count, duration, label, millis, plain } from "./format.js";
import { byName, isDegraded, isFormer, isLive, isSlow, medianRoundTrip } from "./model.js";
import { fallbackProblems } from "./routes.js";

/** @import { OtherViews } from "./views.js" */
/** @import { Member, Process, Status, Topic, View } from "./model.js" */

/**
 * @typedef {object} Problem
 * @property {"bad" | "warn"} level
 * @property {string} text
 * @property {string} [advice]
 * @property {string} [rule] the alert rule that has found this
 * @property {string[]} [explains] the alert rules that this is a case of
 */

/**
 * What the page knows of the cluster and its broker. The first view is that of the node itself.
 * @typedef {object} Known
 * @property {View[]} views
 * @property {OtherViews | null} [others]
 * @property {Status | null} status
 * @property {Process | null} process
 * @property {Topic[]} topics
 * @property {Map<string, number>} [settledRefusals]
 * @property {Alerts | Error | null} alerts
 */

/**
 * Returns all problems, the worst first.
 * @param {Known} known
 * @returns {Problem[]}
 */
export function problems(known) {
  const detailed = [
    ...joinProblems(known),
    ...uplinkProblems(known.process),
    ...sourceProblems(known.status),
    ...partition(known.views),
    ...degradedMembers(known.views[0]),
    ...incidents(known.status),
    ...memberProblems(known.views),
    ...missingViews(known),
    ...fallbackProblems(others(known.views[0]), names(known.views[0])),
    ...reloadProblems(known.process),
    ...topicProblems(known),
    ...refusals(known.status),
  ];
  // The page knows names and reasons that metrics lack. Where it has none, the rule speaks for itself.
  const explained = new Set(detailed.flatMap((it) => it.explains ?? []));
  const alerts = alertProblems(known.alerts).filter((it) => it.rule === undefined || !explained.has(it.rule));
  // All else is from before, and a process that has ended has none of those problems.
  const down = alerts.filter((it) => it.rule === "RumormillDown");
  const found = down.length > 0 ? down : [...alerts, ...detailed];
  return [...found.filter((it) => it.level === "bad"), ...found.filter((it) => it.level === "warn")];
}

/**
 * @param {Alerts | Error | null} alerts
 * @returns {Problem[]}
 */
function alertProblems(alerts) {
  if (alerts instanceof Alerts) return alerts.firing();
  return alerts === null ? [] : problem("warn", `This list may lack problems, since the page cannot use the alert rules: ${alerts.message}.`);
}

/**
 * @param {Known} known
 * @returns {Problem[]}
 */
function joinProblems({ process, status }) {
  const failed = (status?.join_attempts ?? []).filter((it) => it.reason !== null).slice(0, MAX_JOIN_ATTEMPTS);
  if (process?.ready !== false || !status?.joining) return [];
  if (failed.length === 0) {
    if (status.looking === undefined) return [];
    return [{ level: "warn", text: "This node is still looking for its cluster.", advice: plain(status.looking), explains: ["RumormillNotReady"] }];
  }
  const advice = failed.map((it) => `${plain(it.address)}: ${plain(it.reason ?? "")}`).join("\n");
  return [{ level: "bad", text: "This node cannot join its cluster.", advice, explains: ["RumormillNotReady"] }];
}

/**
 * @param {Process | null} process
 * @returns {Problem[]}
 */
function uplinkProblems(process) {
  const uplink = process?.uplink;
  if (!uplink?.problem || uplink.attached) return [];
  return [{ level: "bad", text: "The broker is not attached to its hub.", advice: plain(uplink.problem), explains: ["RumormillUplinkDown"] }];
}

/**
 * @param {Status | null} status
 * @returns {Problem[]}
 */
function sourceProblems(status) {
  const failing = (status?.sources ?? []).filter((it) => it.problem !== null);
  return failing.map((it) => ({ level: "warn", text: `Discovery by ${plain(it.source)} has a problem.`, advice: plain(it.problem ?? ""), explains: ["RumormillSourceFailing"] }));
}

/**
 * Returns why a member is not alive or not reached, or an empty text.
 * @param {Member} member
 * @param {(node: string) => string} nameOf
 * @returns {string}
 */
export function reason(member, nameOf) {
  const reporter = member.reported_by ? `reported by ${nameOf(member.reported_by)}` : "";
  if (member.standing === "left") return "it has left the cluster";
  if (member.standing === "replaced") return "it has failed, and another node has taken over its name";
  if (member.self) return reporter;
  const isReached = member.reachable === true;
  const failures = (isReached ? (member.routes?.failed ?? []) : member.failures).map((it) => `${plain(it.address)}: ${plain(it.reason)}`);
  const refused = member.refused && !isReached ? "it refuses this node" : "";
  return [reporter, refused, ...failures].filter((it) => it !== "").join("; ");
}

/**
 * Reports that this node has lost a large part of the cluster at once.
 * @param {View[]} views
 * @returns {Problem[]}
 */
function partition(views) {
  const members = others(views[0]).filter((it) => !isFormer(it));
  const lost = members.filter((it) => !isDegraded(it) && (it.standing !== "alive" || it.reachable === false));
  if (lost.length < 2 || lost.length * 3 < members.length) return [];
  const part = `${count(lost.length)} of ${count(members.length)} other members`;
  return [{ level: "bad", text: `${part} are out of reach. The network may be divided.` }];
}

/**
 * @param {View | undefined} view
 * @returns {Problem[]}
 */
function degradedMembers(view) {
  const advice = "It takes no work until that has ended. Check its network.";
  return [...(view?.members.values() ?? [])].filter(isDegraded).sort(byName).map((member) => {
    const text = `${label(member.name, member.node)} is degraded: it loses most of its traffic, or stalls again and again.`;
    return { level: "warn", text, advice, explains: ["RumormillMemberDegraded", "RumormillMemberUnreachable"] };
  });
}

/**
 * @param {Status | null} status
 * @returns {Problem[]}
 */
function incidents(status) {
  const recent = (status?.incidents ?? []).filter((it) => it.age_seconds < INCIDENT_SECONDS);
  return recent.map((it) => ({ level: "warn", text: `This node was ${plain(it.what)} ${duration(it.age_seconds)} ago.`, advice: plain(it.reason) }));
}

/**
 * @param {View[]} views
 * @returns {Problem[]}
 */
function memberProblems(views) {
  const own = views[0];
  const nameOf = names(own);
  const median = medianRoundTrip(others(own));
  return others(own).sort(byName).flatMap((member) => {
    const name = label(member.name, member.node);
    const advice = reason(member, nameOf);
    const explains = ["RumormillMemberUnreachable"];
    const time = duration(member.status_seconds);
    const reachedBy = reachers(views, member.node).map(nameOf).join(", ");
    const but = reachedBy === "" ? "" : ` But ${reachedBy} can reach it.`;
    if (member.standing === "failed") return [{ level: "bad", text: `${name} failed ${time} ago.${but}`, advice, explains: [...explains, "RumormillMembersFailed"] }];
    if (isDegraded(member)) return [];
    if (member.standing === "suspected") return [{ level: "warn", text: `${name} has been suspected for ${time}.`, advice, explains }];
    if (!isLive(member)) return [];
    if (member.reachable === false) return [{ level: "bad", text: `${name} is alive, but cannot be reached.${but}`, advice, explains }];
    const unreached = missedBy(views, member.node);
    if (0 < unreached.length) {
      return problem("warn", `${name} is out of reach for ${unreached.map(nameOf).join(", ")}.`);
    }
    if (isSlow(member, median)) {
      const usual = `half of the members answer within ${millis(median)}`;
      return problem("warn", `${name} is slow: it answers after ${millis(member.round_trip_seconds)}; ${usual}.`);
    }
    return [];
  });
}

/**
 * Reports the nodes whose view cannot be read, unless they are known to be gone.
 * @param {Known} known
 * @returns {Problem[]}
 */
function missingViews({ views: [own], others: otherViews }) {
  return (otherViews?.failing ?? []).flatMap(({ address, node, problem: why }) => {
    const member = own?.members.get(node ?? "");
    if (member !== undefined && !isLive(member)) return [];
    const name = member === undefined ? plain(address) : label(member.name, member.node);
    return [{ level: "warn", text: `The view of ${name} is missing.`, advice: plain(why ?? "") }];
  });
}

/**
 * Returns the nodes of the other views that do not reach a live member.
 * @param {View[]} views
 * @param {string} node
 * @returns {string[]}
 */
export function missedBy(views, node) {
  const misses = views.slice(1).filter(({ members }) => {
    const member = members.get(node);
    return member !== undefined && !member.self && (member.standing === "failed" || member.reachable === false);
  });
  return misses.map((view) => view.node);
}

/**
 * Returns the nodes of the other views that reach a member.
 * @param {View[]} views
 * @param {string} node
 * @returns {string[]}
 */
export function reachers(views, node) {
  const reach = views.slice(1).filter(({ members }) => {
    const member = members.get(node);
    return member !== undefined && !member.self && member.standing === "alive" && member.reachable === true;
  });
  return reach.map((view) => view.node);
}

/**
 * @param {Process | null} process
 * @returns {Problem[]}
 */
function reloadProblems(process) {
  const reload = process?.last_reload;
  if (!reload || reload.applied) return [];
  const advice = plain(reload.problem ?? "");
  return [{ level: "bad", text: "The last reload of the configuration was refused.", advice, explains: ["RumormillReloadFailed"] }];
}

/**
 * @param {Known} known
 * @returns {Problem[]}
 */
function topicProblems({ topics, settledRefusals }) {
  const blocked = topics.filter((topic) => topic.blocked).map((topic) => {
    const waiting = `${count(topic.queued.messages)} messages (${bytes(topic.queued.bytes)}) are queued`;
    return { level: /** @type {const} */ ("bad"), text: `Publishers of ${plain(topic.topic)} wait for room: ${waiting}.` };
  });
  const dead = topics.filter((topic) => 0 < topic.dead_lettered).map((topic) => {
    const number = count(topic.dead_lettered);
    return { level: /** @type {const} */ ("warn"), text: `${plain(topic.topic)} has sent ${number} messages that no consumer acked to its topic for dead letters.` };
  });
  const givenUp = topics.filter((topic) => topic.given_up > 0).map((topic) => {
    const text = `${plain(topic.topic)} has given up ${count(topic.given_up)} messages that no consumer acked.`;
    return { level: /** @type {const} */ ("warn"), text, advice: "Set dead_letter to keep such messages." };
  });
  // The counter never goes down, so it needs attention only until the backlog is gone.
  const hasRefused = (/** @type {Topic} */ topic) => (topic.refused["full"] ?? 0) > (settledRefusals?.get(topic.topic) ?? 0);
  const full = topics.filter((topic) => hasRefused(topic) && topic.queued.messages > 0).map((topic) => {
    const text = `${plain(topic.topic)} has refused ${count(topic.refused["full"] ?? 0)} messages because it was full, and has a backlog of ${count(topic.queued.messages)}.`;
    return { level: /** @type {const} */ ("warn"), text, advice: "Add consumers, or raise its buffer_size and buffer_bytes." };
  });
  return [...blocked, ...full, ...givenUp, ...dead];
}

/**
 * @param {Status | null} status
 * @returns {Problem[]}
 */
function refusals(status) {
  const recent = (status?.refusals ?? []).filter((it) => it.age_seconds < RECENT_SECONDS);
  return recent.map((it) => {
    const peer = `${plain(it.address)}${it.node === null ? "" : ` (${label("", it.node)})`}`;
    const what = it.by_peer ? `${peer} refuses this node` : `${peer} was refused`;
    return { level: "warn", text: `${what}: ${plain(it.reason)}.` };
  });
}

/**
 * @param {"bad" | "warn"} level
 * @param {string} text
 * @returns {Problem[]}
 */
function problem(level, text) {
  return [{ level, text }];
}

/**
 * @param {View | undefined} view
 * @returns {Member[]}
 */
function others(view) {
  return view === undefined ? [] : [...view.members.values()].filter((member) => !member.self);
}

/**
 * Returns a function that names a node.
 * @param {View | undefined} view
 * @returns {(node: string) => string}
 */
export function names(view) {
  return (node) => label(view?.members.get(node)?.name ?? "", node);
}

const MAX_JOIN_ATTEMPTS = 8;
// How long a refused peer needs attention.
const RECENT_SECONDS = 600;
// For how long a stall or a drop of this node is listed.
const INCIDENT_SECONDS = 600;
