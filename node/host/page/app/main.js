// The live page: keeps reading, follows the events, and does what the operator asks for.

import { Refused, followShared, post, storedToken } from "./api.js";
import { names } from "./attention.js";
import { askForToken, confirmed, tell } from "./dialogs.js";
import { byId, update } from "./elements.js";
import { EventList, describe, isOfMembers } from "./events.js";
import { clock, label, plain } from "./format.js";
import { leaveOutcome, leaveQuestion } from "./leave.js";
import { view } from "./model.js";
import { setAttribute, setText } from "./rows.js";
import { Choice, ROWS_AT_ONCE, show, showProblems } from "./screen.js";
import { State } from "./state.js";

/** @import { ListedEvent } from "./events.js" */
/** @import { NodeEvent } from "./model.js" */

const state = new State();
const events = new EventList();
const choices = { members: new Choice(), topics: new Choice() };
const opened = Date.now();
/** When the last event or heartbeat has come. */
let heardAt = opened;
/** @type {number | null} */
let lostSince = null;
/** Ends the current wait, so that the page is read again at once. */
let wake = () => {};
/** @type {(() => { text: string }) | null} */
let openQuestion = null;

/** Reads everything again and again. */
async function read() {
  let failures = 0;
  // Whether the node has accepted the present token before.
  let wasAccepted = false;
  for (;;) {
    try {
      const overdue = setTimeout(showOverdue, OVERDUE_TIMEOUT, Date.now());
      await state.read().finally(() => clearTimeout(overdue));
      failures = 0;
      wasAccepted = true;
      connected();
      show(state, choices);
      if (openQuestion !== null) setText(byId("confirm-text"), openQuestion().text);
      state.others?.refresh(() => show(state, choices));
      await pause(document.hidden ? HIDDEN_INTERVAL : readInterval());
    } catch (error) {
      if (error instanceof Refused && error.status === 401) {
        await renewToken(wasAccepted);
        wasAccepted = false;
        continue;
      }
      failures += 1;
      const wait = Math.min(1000 * 2 ** (failures - 1), MAX_RETRY_INTERVAL);
      lost(error, wait);
      await pause(wait);
    }
  }
}

/**
 * Waits until the operator has entered a token.
 * @param {boolean} wasAccepted
 */
function renewToken(wasAccepted) {
  const hasData = state.process !== null;
  state.mayChange = false;
  if (hasData) show(state, choices);
  showStale("no access", `The admin API needs a valid token.${hasData ? " What you see is from before." : ""}`);
  const refusal = storedToken() === null ? "" : "This is not the token.";
  return askForToken(wasAccepted ? "The token was replaced. Enter the new one." : refusal, hasData);
}

/** Follows the events, and begins again when the stream breaks or is silent. */
async function followEvents() {
  for (;;) {
    // A broker has no events, but a node may take its address.
    if (state.isNode) await followShared(takeEvents);
    await new Promise((resolve) => setTimeout(resolve, EVENTS_RETRY_INTERVAL));
  }
}

/**
 * @param {NodeEvent[]} all
 */
function takeEvents(all) {
  heardAt = Date.now();
  for (const head of all.filter((event) => event.event === "node")) {
    // The history follows.
    events.restart(head);
    if (head.members !== undefined) state.ownView ??= view(head.members);
  }
  const news = events.add(all.filter((event) => !["node", "heartbeat"].includes(event.event)));
  const live = news.filter((event) => opened < event.at_ms && isOfMembers(event));
  if (0 < live.length) {
    announce(live);
    wake();
  }
  showEvents();
}

let areEventsDue = false;

/** Shows the events, a few times a second at most. */
function showEvents() {
  if (areEventsDue) return;
  areEventsDue = true;
  setTimeout(() => {
    areEventsDue = false;
    update("events", () => {
      byId("events-section").hidden = !state.isNode;
      events.show(byId("events"), byId("events-hidden"), state.views[0]);
    });
  }, EVENTS_INTERVAL);
}

/** @type {ListedEvent[]} */
let unannounced = [];

/**
 * Tells screen readers what has changed in the cluster, in one go if there is much.
 * @param {ListedEvent[]} news
 */
function announce(news) {
  const isFirst = unannounced.length === 0;
  unannounced = [...unannounced, ...news].slice(-MAX_ANNOUNCED);
  if (!isFirst) return;
  setTimeout(() => {
    const nameOf = names(state.views[0]);
    byId("announcer").textContent = unannounced.map((event) => describe(event, nameOf).what).join(". ");
    unannounced = [];
  }, ANNOUNCE_INTERVAL);
}

function connected() {
  const isBack = lostSince !== null;
  lostSince = null;
  byId("lost").hidden = true;
  document.body.classList.remove("stale");
  const isSilent = state.isNode && Date.now() - heardAt > EVENTS_TIMEOUT;
  const text = isSilent ? "events are interrupted" : state.process?.ready === false ? "not ready" : "connected";
  setText(byId("connection"), text);
  setAttribute(byId("connection"), "class", text === "connected" ? "state-good" : "state-bad");
  if (isBack) byId("announcer").textContent = "connected again";
}

/**
 * Shows that a read takes too long. It goes on, since the link may only be slow.
 * @param {number} since
 */
function showOverdue(since) {
  if (lostSince === null) showStale("no answer", `No answer since ${clock(since)}. What you see is from before.`);
}

/**
 * @param {unknown} error
 * @param {number} wait
 */
function lost(error, wait) {
  lostSince ??= Date.now();
  state.disconnected();
  showProblems(state);
  // Other errors are those of the browser, which say less.
  const why = error instanceof Refused ? ` (${plain(error.message)})` : "";
  const text = `No connection since ${clock(lostSince)}${why}. What you see is from before. The next attempt is in ${Math.ceil(wait / 1000)} s.`;
  showStale("no connection", text);
}

/**
 * Shows that the page is out of date.
 * @param {string} connection
 * @param {string} text
 */
function showStale(connection, text) {
  document.body.classList.add("stale");
  setText(byId("connection"), connection);
  setAttribute(byId("connection"), "class", "state-bad");
  byId("lost").hidden = false;
  setText(byId("lost"), text);
}

/**
 * @param {number} milliseconds
 * @returns {Promise<void>}
 */
function pause(milliseconds) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, milliseconds);
    wake = () => {
      clearTimeout(timer);
      // Events that come together cause one read.
      setTimeout(resolve, EVENTS_INTERVAL);
    };
  });
}

/** A large cluster is read less often, since that costs the node, too. */
function readInterval() {
  const size = (state.views[0]?.members.size ?? 0) + state.topics.length;
  return Math.max(READ_INTERVAL, size * 2);
}

/**
 * Changes something once the operator has confirmed it.
 * @param {() => { title: string, text: string, yes: string }} question is called again after each read
 * @param {string} path
 * @param {(answer: unknown) => { title?: string, text: string }} outcome
 */
async function change(question, path, outcome) {
  openQuestion = question;
  const isConfirmed = await confirmed(question());
  openQuestion = null;
  if (!isConfirmed) return;
  try {
    const { title = "Done", text } = outcome(await post(path));
    tell(title, text);
  } catch (error) {
    if (error instanceof Refused && error.isFinal) {
      tell("Nothing was changed", plain(error.message));
    } else {
      const why = error instanceof Refused ? `The request has failed: ${plain(error.message)}` : "The request got no complete response.";
      tell("The outcome is unknown", `${why}\n\nThe change may have been made, or may still be made. Check that on this page or in the log before you try again.`);
    }
  }
  wake();
}

function reload() {
  const text = "The configuration is read again. Either all changes are applied, or none.";
  const outcome = (/** @type {unknown} */ answer) => {
    const { changed } = /** @type {{ changed: { key: string, from: string | null, to: string | null }[] }} */ (answer);
    const lines = changed.map((it) => plain(`${it.key}: ${it.from ?? "none"} → ${it.to ?? "none"}`));
    return { text: changed.length === 0 ? "No key has changed. The files that the configuration names were read again." : lines.join("\n") };
  };
  return change(() => ({ title: "Reload the configuration?", text, yes: "Reload" }), "reload", outcome);
}

function leave() {
  return change(() => leaveQuestion(state), "leave", (answer) => leaveOutcome(state.isNode, answer));
}

/**
 * @param {string} node
 */
function forget(node) {
  const name = label(state.views[0]?.members.get(node)?.name ?? "", node);
  const text = "No node lists or contacts it any more. If it starts again, it is a member again.";
  const question = { title: `Forget ${name}?`, text, yes: "Forget" };
  return change(() => question, `forget?node=${encodeURIComponent(node)}`, () => ({ text: `${name} is forgotten.` }));
}

/**
 * Connects the tools above a long table.
 * @param {"members" | "topics"} name
 */
function connectTools(name) {
  const choice = choices[name];
  const refresh = () => show(state, choices);
  byId(`${name}-find`, HTMLInputElement).oninput = (event) => {
    choice.find = /** @type {HTMLInputElement} */ (event.target).value;
    refresh();
  };
  byId(`${name}-order`, HTMLSelectElement).onchange = (event) => {
    choice.order = /** @type {HTMLSelectElement} */ (event.target).value;
    refresh();
  };
  byId(`${name}-more`).onclick = () => {
    choice.max += ROWS_AT_ONCE;
    refresh();
  };
}

connectTools("members");
connectTools("topics");
byId("reload").onclick = reload;
byId("leave").onclick = leave;
byId("members-rows").onclick = (event) => {
  const button = event.target instanceof Element ? event.target.closest("[data-action=forget]") : null;
  const node = button?.closest("tr")?.dataset.key;
  if (node !== undefined) void forget(node);
};
byId("events-kind", HTMLSelectElement).onchange = (event) => {
  events.kind = /** @type {HTMLSelectElement} */ (event.target).value;
  showEvents();
};
byId("pause").onclick = () => {
  events.isPaused = !events.isPaused;
  setAttribute(byId("pause"), "aria-pressed", String(events.isPaused));
  showEvents();
};
document.onvisibilitychange = () => wake();

const READ_INTERVAL = 2000;
const HIDDEN_INTERVAL = 15_000;
const MAX_RETRY_INTERVAL = 10_000;
const EVENTS_INTERVAL = 250;
const EVENTS_RETRY_INTERVAL = 2000;
// Longer than a tab needs to take over the stream of a closed one.
const EVENTS_TIMEOUT = 10_000;
const ANNOUNCE_INTERVAL = 1500;
const MAX_ANNOUNCED = 5;
// Longer than a node waits for the tags of its members.
const OVERDUE_TIMEOUT = 5000;

void read();
void followEvents();
