// What the page says before and after a node leaves or a broker stops.

import { count, oneLine, plain } from "./format.js";

/** @import { Topic } from "./model.js" */

/** @typedef {{ left?: { topic: string, messages: number }[] }} StopReport */

/**
 * @typedef {object} LeaveReport
 * @property {{ confirmed: number, live: number } | null} [leave]
 * @property {number} [unsent]
 * @property {number} [unsent_broadcasts]
 * @property {{ name: string, reason: string }[]} [failed_hooks]
 * @property {string[]} [cut_protocols]
 * @property {StopReport} [broker]
 */

/**
 * Returns the question, which warns of what a broker would lose.
 * @param {{ isNode: boolean, hasBroker: boolean, topics: Topic[] }} state
 */
export function leaveQuestion({ isNode, hasBroker, topics }) {
  const paragraphs = [`${isNode ? "The node tells the others" : "The broker closes all connections"}, and ends. It does not start again by itself.`];
  if (hasBroker) {
    const queues = topics.filter((it) => it.routing === "queue" && it.queued.messages > 0);
    const jobs = queues.map((it) => ({ topic: it.topic, messages: it.queued.messages }));
    const now = jobs.length === 0 ? "" : ` Its queues have ${summary(jobs, "job")}.`;
    paragraphs.push(`The broker keeps messages only in memory. Those that no client takes before it ends are lost.${now}`);
  }
  const text = paragraphs.join("\n\n");
  return isNode ? { title: "Leave the cluster?", text, yes: "Leave" } : { title: "Stop the broker?", text, yes: "Stop" };
}

/**
 * Returns the outcome. It is "Done" only where `rumormill leave` would succeed.
 * @param {boolean} isNode
 * @param {unknown} answer
 */
export function leaveOutcome(isNode, answer) {
  const report = /** @type {LeaveReport} */ (isNode ? answer : { broker: answer });
  const { leave, unsent = 0, unsent_broadcasts: broadcasts = 0, failed_hooks: hooks = [], cut_protocols: cut = [] } = report;
  const left = report.broker?.left ?? [];
  const losses = [];
  if (left.length > 0) losses.push(`The broker has not delivered ${summary(left, "message")}. Its log lists them.`);
  if (broadcasts > 0) losses.push(`The node reached no member, and has lost ${counted(broadcasts, "broadcast")}.`);
  const problems = hooks.map((it) => `The hook "${oneLine(it.name)}" has not done its work: ${plain(it.reason)}`);
  if (leave && leave.confirmed < Math.min(leave.live, MIN_CONFIRMATIONS)) {
    problems.push(`Only ${leave.confirmed} of ${counted(leave.live, "member")} have confirmed it.`);
  }
  const notes = [];
  if (unsent > broadcasts) notes.push(`It has not sent ${counted(unsent - broadcasts, "message")} to other nodes.`);
  if (cut.length > 0) notes.push(`Calls or streams of ${oneLine(cut.join(", "))} were cut off.`);
  const text = [isNode ? "The node has left the cluster." : "The broker has stopped.", ...losses, ...problems, ...notes].join("\n\n");
  if (losses.length > 0) return { title: "Messages were lost", text };
  return { title: problems.length > 0 ? "The leave is incomplete" : "Done", text };
}

/**
 * Returns a text such as "5 jobs: 3 in a, 2 in b".
 * @param {{ topic: string, messages: number }[]} parts several may have the same topic
 * @param {string} noun
 */
function summary(parts, noun) {
  const sum = (/** @type {typeof parts} */ some) => some.reduce((all, it) => all + it.messages, 0);
  const topics = [...new Set(parts.map((it) => it.topic))];
  const named = topics.slice(0, MAX_NAMED_TOPICS).map((topic) => `${count(sum(parts.filter((it) => it.topic === topic)))} in ${oneLine(topic)}`);
  return `${counted(sum(parts), noun)}: ${named.join(", ")}${topics.length > named.length ? ", and more" : ""}`;
}

/**
 * @param {number} number
 * @param {string} noun
 */
function counted(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

// So many members are enough for all to learn of a leave.
const MIN_CONFIRMATIONS = 3;
const MAX_NAMED_TOPICS = 10;
