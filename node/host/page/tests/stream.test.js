// The stream of events: its silence shows, and the tabs of a browser share it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { SKIP } from "./browser.js";
import { pageOf, tabsOf } from "./fixture.js";
import { Mock, member } from "./mock.js";

/** @import { Page } from "playwright-core" */

/**
 * Sends an event, and waits until all tabs show it and are connected.
 * @param {Mock} mock
 * @param {Page[]} tabs
 * @param {string} name
 */
async function reach(mock, tabs, name) {
  mock.send({ event: "joined", node: member(1).node, name });
  mock.members = [member(0), member(1, { name })];
  for (const tab of tabs) {
    await tab.locator("#events").getByText(`${name} has joined`).waitFor();
    await tab.locator("#members-rows").getByText(name).waitFor();
    await tab.getByText("connected", { exact: true }).waitFor();
  }
}

test("a silent stream shows, and is replaced", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  await reach(mock, [page], "first");
  mock.isSilent = true;
  mock.abandonStreams();
  await page.locator("#connection", { hasText: "events are interrupted" }).waitFor();
  mock.isSilent = false;
  await reach(mock, [page], "second");
});

test("eight tabs share one stream, which another takes over from a closed one", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const tabs = await tabsOf(t, mock, 8);
  await reach(mock, tabs, "first");
  while (mock.streams !== 1) await setTimeout(10, null, { signal: t.signal });
  await tabs.pop()?.close();
  await reach(mock, tabs, "second");
  while (mock.streams !== 1) await setTimeout(10, null, { signal: t.signal });
});

test("a tab that the browser freezes frees its connection", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  const request = page.waitForRequest(/events\?/);
  await page.reload();
  const stream = await request;
  await reach(mock, [page], "first");
  // A frozen tab runs no timers.
  await page.evaluate(() => {
    Object.assign(globalThis, { setTimeout: () => 0 });
    document.dispatchEvent(new Event("freeze"));
  });
  while (stream.failure() === null) await setTimeout(10, null, { signal: t.signal });
});

test("a tab gets no events from a tab with another token", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const tabs = await tabsOf(t, mock, 2);
  for (const [index, tab] of tabs.entries()) {
    await tab.evaluate((token) => sessionStorage.setItem("token", token), `token-${index}`);
    await tab.reload();
  }
  await reach(mock, tabs, "first");
  assert.equal(mock.streams, 2);
});
