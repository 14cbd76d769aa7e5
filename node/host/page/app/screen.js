// Shows on the page what is known. Each part is updated by itself, so that none blocks the page.

import { names, problems } from "./attention.js";
import { byId, update } from "./elements.js";
import { byteRate, bytes, clock, count, duration, label, millis, plain, rate } from "./format.js";
import { isDegraded, isFormer, medianRoundTrip } from "./model.js";
import { draw } from "./picture.js";
import { showHistory } from "./rates.js";
import { setAttribute, setText, showRows } from "./rows.js";
import { clientRows, dropRows, memberRows, refusalRows, topicRows, transportRows } from "./tables.js";

/** @import { State } from "./state.js" */
/** @import { Row } from "./rows.js" */

/** What the operator has chosen to see of a long table. */
export class Choice {
  find = "";
  order = "trouble";
  max = ROWS_AT_ONCE;
}

/**
 * Updates the whole page.
 * @param {State} state
 * @param {{ members: Choice, topics: Choice }} choices
 */
export function show(state, choices) {
  update("head", () => showHead(state));
  update("figures", () => showFigures(state));
  showProblems(state);
  update("members", () => showMembers(state, choices.members));
  update("topics", () => showTopics(state, choices.topics));
  update("picture", () => showPicture(state));
  update("traffic", () => showTraffic(state));
}

/**
 * Updates what needs attention.
 * @param {State} state
 */
export function showProblems(state) {
  if (state.alerts !== null) update("attention", () => showAttention(state));
}

/**
 * @param {State} state
 */
function showHead({ status, process, address, isNode, mayChange }) {
  const title = isNode ? plain(status?.cluster ?? "") : "Broker";
  setText(byId("title"), title === "" ? "rumormill" : title);
  const node = status === null ? `at ${plain(address)}` : `as ${label(status.name, status.node)} sees it`;
  const version = process === null ? "" : `rumormill ${plain(process.version)}`;
  setText(byId("subtitle"), [node, version].filter((it) => it !== "").join(" · "));
  byId("reload").hidden = !mayChange;
  byId("leave").hidden = !mayChange;
  setText(byId("leave"), isNode ? "Leave…" : "Stop…");
  if (!isNode) byId("events-section").hidden = true;
}

/**
 * @param {State} state
 */
function showFigures({ views, process, topics, rates, hasBroker, isNode }) {
  const members = [...(views[0]?.members.values() ?? [])];
  const known = members.filter((it) => !isFormer(it));
  const alive = known.filter((it) => it.standing === "alive" && !isDegraded(it));
  const withHistory = (/** @type {string} */ name, /** @type {string} */ counter, format = rate) => ({ name, value: format(rates.of(counter)), history: rates.history(counter) });
  const reload = process?.last_reload;
  const changes = reload?.changed?.length;
  const applied = !changes ? "applied" : `applied, ${count(changes)} ${changes === 1 ? "key" : "keys"} changed`;
  /** @type {{ name: string, value: string, history?: number[] }[]} */
  const figures = [];
  if (isNode) {
    figures.push({ name: "Alive", value: `${count(alive.length)} of ${count(known.length)}` });
    figures.push({ name: "Median round trip", value: millis(medianRoundTrip(members)) }, withHistory("Traffic", "traffic", byteRate));
  }
  if (hasBroker && 0 < topics.length) figures.push(withHistory("Published", "published"), withHistory("Delivered", "delivered"));
  figures.push({ name: "Memory", value: bytes(process?.resident_memory_bytes) }, { name: "Running for", value: duration(process?.uptime_seconds) });
  if (reload) figures.push({ name: "Last reload", value: `${reload.applied ? applied : "refused"} at ${clock(reload.at_ms)}` });
  const list = byId("figures");
  while (figures.length < list.childElementCount) list.lastElementChild?.remove();
  figures.forEach(({ name, value, history }, index) => {
    const [term, definition] = (list.children[index] ?? list.appendChild(newPair())).children;
    if (term === undefined || definition === undefined) return;
    setText(term, name);
    setText(definition.firstElementChild ?? definition.appendChild(document.createElement("span")), value);
    showHistory(definition, history);
  });
}

function newPair() {
  const pair = document.createElement("div");
  pair.append(document.createElement("dt"), document.createElement("dd"));
  return pair;
}

/**
 * @param {State} state
 */
function showAttention(state) {
  const all = problems(state);
  const rest = all.length - MAX_PROBLEMS;
  const shown = all.slice(0, MAX_PROBLEMS).map((it) => ({ look: /** @type {string} */ (it.level), text: it.text, advice: it.advice }));
  if (0 < rest) shown.push({ look: "more", text: `and ${count(rest)} more`, advice: undefined });
  if (all.length === 0) shown.push({ look: "good", text: "Nothing.", advice: undefined });
  const list = byId("attention");
  while (shown.length < list.childElementCount) list.lastElementChild?.remove();
  shown.forEach(({ look, text, advice }, index) => {
    const item = list.children[index] ?? list.appendChild(document.createElement("li"));
    setAttribute(item, "class", look);
    setText(item.children[0] ?? item.appendChild(document.createElement("span")), text);
    // Several problems of one rule share their advice.
    const isRepeated = advice === shown[index + 1]?.advice;
    setTextWithCode(item.children[1] ?? item.appendChild(document.createElement("small")), isRepeated ? "" : (advice ?? ""));
  });
  setText(byId("attention-count"), all.length === 0 ? "" : count(all.length));
  const subject = `${byId("title").textContent} – rumormill`;
  document.title = all.length === 0 ? subject : `(${count(all.length)}) ${subject}`;
}

/**
 * Sets the text of an element, and shows what is between backticks as code.
 * @param {Element} element
 * @param {string} text
 */
function setTextWithCode(element, text) {
  const parts = text.split("`");
  if (element.textContent === parts.join("")) return;
  const code = (/** @type {string} */ part) => Object.assign(document.createElement("code"), { textContent: part });
  element.replaceChildren(...parts.map((part, index) => (index % 2 === 0 ? part : code(part))));
}

/**
 * @param {State} state
 * @param {Choice} choice
 */
function showMembers({ views: [own], isNode, mayChange }, choice) {
  byId("members").hidden = !isNode;
  if (own === undefined || !isNode) return;
  const hasTags = [...own.members.values()].some((member) => 0 < Object.keys(member.tags ?? {}).length);
  byId("members").classList.toggle("untagged", !hasTags);
  const { rows, found } = memberRows(own, choice, mayChange);
  showTable("members", rows, found, own.members.size);
}

/**
 * @param {State} state
 * @param {Choice} choice
 */
function showTopics({ topics, rates }, choice) {
  byId("topics").hidden = topics.length === 0;
  const { rows, found } = topicRows(topics, rates, choice);
  showTable("topics", rows, found, topics.length);
}

/**
 * Shows a table whose rows the operator can choose.
 * @param {string} name
 * @param {Row[]} rows
 * @param {number} found
 * @param {number} all
 */
function showTable(name, rows, found, all) {
  showRows(byId(`${name}-rows`), rows);
  setText(byId(`${name}-count`), found === all ? count(all) : `${count(found)} of ${count(all)}`);
  const more = byId(`${name}-more`);
  more.hidden = found <= rows.length;
  setText(more, `Show ${count(Math.min(ROWS_AT_ONCE, found - rows.length))} more of ${count(found - rows.length)}`);
}

/**
 * @param {State} state
 */
function showTraffic({ status, conns, rates, metrics, isNode }) {
  const clients = clientRows(conns);
  byId("clients").hidden = clients.length === 0;
  showRows(byId("clients-rows"), clients);
  byId("transports").hidden = !isNode;
  const refusals = status === null ? [] : refusalRows(status);
  byId("refusals").hidden = refusals.length === 0;
  showRows(byId("refusals-rows"), refusals);
  if (status !== null) showRows(byId("transports-rows"), transportRows(status, rates));
  const drops = dropRows(metrics);
  byId("drops").hidden = false;
  showRows(byId("drops-rows"), drops);
  byId("drops-none").hidden = drops.length + refusals.length > 0;
}

/**
 * @param {State} state
 */
function showPicture(state) {
  byId("cluster").hidden = !state.isNode;
  if (!state.isNode) return;
  setText(byId("views"), viewsText(state));
  if (!draw(picture(), state.views)) update("picture", () => showPicture(state));
}

/**
 * Says whose views the picture has.
 * @param {State} state
 * @returns {string}
 */
function viewsText({ views }) {
  const [own, ...others] = views;
  if (own === undefined) return "";
  const nameOf = names(own);
  if (others.length === 0) {
    return `As ${nameOf(own.node)} sees it. The rings are round-trip times.`;
  }
  const more = others.map((it) => nameOf(it.node)).join(", ");
  return `As ${nameOf(own.node)} sees it. The rings are round-trip times. Lines between members show where ${more} see it differently.`;
}

/** @returns {Element} */
function picture() {
  const svg = document.getElementById("picture");
  if (svg === null) throw new Error("the page lacks #picture");
  return svg;
}

// Rows of a long table that are shown at first, and added each time.
export const ROWS_AT_ONCE = 100;
const MAX_PROBLEMS = 50;
