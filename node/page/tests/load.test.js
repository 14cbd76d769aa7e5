// The page stays responsive with a large and busy cluster.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { SKIP, launch } from "./browser.js";
import { Mock, member, topic } from "./mock.js";

/** A task of a trace: its duration and its processor time, in microseconds. */
/** @typedef {{ name: string, ph: string, pid: number, tid: number, dur?: number, tdur?: number, args?: { beginData?: { url?: string } } }} TraceEvent */

test("hardly a task takes over 50 ms with 1,000 members, 1,000 topics and 100 events/s", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const members = Array.from({ length: 1000 }, (_, index) => member(index));
  mock.members = members;
  mock.topics = () => Array.from({ length: 1000 }, (_, index) => topic(`topic-${index}`, (Date.now() / 100) * index));
  t.after(() => Mock.stopAll());
  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  await browser.startTracing(page, { categories: ["toplevel", "devtools.timeline", "disabled-by-default-devtools.timeline", "__metadata"] });
  const url = await mock.start();
  await page.goto(url);
  let sent = 0;
  const timer = setInterval(() => {
    const subject = members[(sent * 7) % members.length];
    if (subject !== undefined) {
      // Half of the members change their state all the time.
      subject.standing = subject.standing === "alive" ? "suspected" : "alive";
      const event = subject.standing === "alive" ? "cleared" : "suspected";
      mock.send({ event, node: subject.node, name: subject.name, by: member(1).node });
    }
    sent += 1;
  }, 10);
  t.after(() => clearInterval(timer));
  await page.locator("#members-rows tr >> nth=99").waitFor();
  await page.locator("#topics-rows tr >> nth=99").waitFor();
  await page.getByLabel("Find").first().fill("member-9");
  await page.waitForTimeout(LOAD_MS);
  clearInterval(timer);
  const raw = await browser.stopTracing();
  if (process.env["TRACE"] !== undefined) writeFileSync(process.env["TRACE"], raw);
  const trace = JSON.parse(raw.toString());
  const tasks = mainThreadTasks(trace.traceEvents, url);
  assert.ok(100 < tasks.length, "the trace has tasks");
  const longest = Math.max(...tasks.map((it) => it.tdur ?? 0)) / 1000;
  const slowest = Math.max(...tasks.map((it) => it.dur ?? 0)) / 1000;
  t.diagnostic(`${sent} events; the longest task took ${longest.toFixed(1)} ms of processor time, and one was over after ${slowest.toFixed(1)} ms`);
  // Processor time, since other programs may hold up the browser. They slow down its caches, too, so the first drawing
  // may take longer. A page that redraws too much has such tasks every second.
  const long = tasks.filter((it) => (it.tdur ?? 0) >= 50_000);
  assert.ok(long.length <= 3, `${long.length} tasks, the longest of ${longest} ms`);
});

/**
 * Returns the tasks of the main thread that shows a page. The browser has pages of its own.
 * @param {TraceEvent[]} events
 * @param {string} url
 * @returns {TraceEvent[]}
 */
function mainThreadTasks(events, url) {
  const parsing = events.find((it) => it.name === "ParseHTML" && it.args?.beginData?.url === url);
  return events.filter((it) => it.ph === "X" && it.name.endsWith("RunTask") && it.pid === parsing?.pid && it.tid === parsing.tid);
}

const LOAD_MS = 10_000;
