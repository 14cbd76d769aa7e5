// The keyboard focus stays in its place while the page changes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SKIP } from "./browser.js";
import { pageOf } from "./fixture.js";
import { Mock, member } from "./mock.js";

/** @import { Page } from "playwright-core" */

/**
 * Gives the mock five other members, of which those with these numbers have failed, and waits until the page shows that.
 * @param {Page} page
 * @param {Mock} mock
 * @param {number[]} failed
 */
async function showFailed(page, mock, failed) {
  const all = [0, 1, 2, 3, 4, 5];
  mock.members = all.map((index) => member(index, { standing: failed.includes(index) ? "failed" : "alive" }));
  const order = [...failed.map((index) => `member-${index}failed`), ...all.filter((index) => !failed.includes(index)).map((index) => `member-${index}alive`)];
  await page.locator("#members-rows", { hasText: new RegExp(`^${order.join(".*")}`) }).waitFor();
  assert.equal(await page.locator("#members-rows tr").count(), all.length);
}

/**
 * Returns the kind of the focused element, and the heading of its row.
 * @param {Page} page
 */
function focusOf(page) {
  return page.evaluate(() => [document.activeElement?.localName, document.activeElement?.closest("tr")?.cells[0]?.textContent]);
}

test("the focus follows its member through the table, even behind a dialog", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  await showFailed(page, mock, [3]);
  await page.getByRole("button", { name: "Forget…" }).focus();
  for (const failed of [[1, 2, 3, 4], [3, 5]]) {
    await showFailed(page, mock, failed);
    assert.deepEqual(await focusOf(page), ["button", "member-3"]);
  }
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "Forget member-3?" }).waitFor();
  await showFailed(page, mock, [2, 3]);
  await page.keyboard.press("Escape");
  assert.deepEqual(await focusOf(page), ["button", "member-3"]);
});

test("the focus stays in the row of a member that loses its button", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  await showFailed(page, mock, [3]);
  await page.getByRole("button", { name: "Forget…" }).focus();
  await showFailed(page, mock, [4]);
  assert.deepEqual(await focusOf(page), ["td", "member-3"]);
});

test("the focus of a forgotten member stays in the table, and on no other member's button", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  await showFailed(page, mock, [3, 4]);
  await page.getByRole("button", { name: "Forget…" }).first().press("Enter");
  await page.getByRole("button", { name: "Forget", exact: true }).press("Enter");
  await page.getByText("member-3 is forgotten.").waitFor();
  mock.members = mock.members.toSpliced(3, 1);
  await page.locator("#members-rows tr", { hasText: "member-3" }).waitFor({ state: "detached" });
  await page.keyboard.press("Escape");
  await page.locator("#members-rows td:focus").waitFor();
  await page.keyboard.press("Tab");
  assert.deepEqual(await focusOf(page), ["button", "member-4"]);
});

test("the focus follows its event down the list", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  mock.history = [{ event: "incident", at_ms: 1, what: "stalled", reason: "long ".repeat(100) }];
  const page = await pageOf(t, mock);
  await page.getByRole("button", { name: "Show all" }).focus();
  for (let index = 0; index < 30; index += 1) mock.send({ event: "joined", name: `new-${index}` });
  await page.locator("#events tr").nth(30).waitFor();
  assert.match(await page.locator("#events tr:has(button:focus)").innerText(), /this node was stalled/);
});

test("the focus stays with the table when its last rows are shown", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  mock.members = Array.from({ length: 101 }, (_, index) => member(index));
  const page = await pageOf(t, mock);
  await page.getByRole("button", { name: "Show 1 more of 1" }).press("Enter");
  await page.locator("#members:focus").waitFor();
});
