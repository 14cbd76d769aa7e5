// The dialogs that ask for the token, and that report the outcome of a change.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SKIP } from "./browser.js";
import { pageOf } from "./fixture.js";
import { Mock, topic } from "./mock.js";

/** @import { ServerResponse } from "node:http" */
/** @import { Page } from "playwright-core" */

const TOKEN = "0123456789abcdef";

/**
 * @param {Page} page
 * @param {string} token
 */
async function enter(page, token) {
  await page.locator("#login-token").fill(token);
  await page.keyboard.press("Enter");
}

test("a token that cannot be sent is refused with the reason, and asked for again", { skip: SKIP }, async (t) => {
  const page = await pageOf(t, Object.assign(new Mock(), { token: TOKEN }));
  const cases = { "U+201C": `“${TOKEN}”`, "U+200B": `${TOKEN}\u200b`, "U+1F511": "🔑", "U+0001": "a\u0001b", "too long": "a".repeat(100_000) };
  for (const [reason, token] of Object.entries(cases)) {
    await enter(page, token);
    await page.locator("#login-problem").filter({ hasText: reason }).waitFor();
  }
  await enter(page, ` ${TOKEN} `);
  await page.locator("#members-rows").getByText("member-1").waitFor();
});

test("a tab that has stored such a token asks again", { skip: SKIP }, async (t) => {
  const page = await pageOf(t, Object.assign(new Mock(), { token: TOKEN }));
  await page.evaluate(() => sessionStorage.setItem("token", "€"));
  await page.reload();
  await enter(page, TOKEN);
  await page.locator("#members-rows").getByText("member-1").waitFor();
});

test("the page asks for the token however often Escape is pressed", { skip: SKIP }, async (t) => {
  const page = await pageOf(t, Object.assign(new Mock(), { token: TOKEN }));
  const dialog = page.locator("#login");
  await dialog.waitFor();
  for (let presses = 0; presses < 4; presses += 1) await page.keyboard.press("Escape");
  await page.locator("#login-token:focus").waitFor();
  await enter(page, TOKEN);
  await page.locator("#members-rows").getByText("member-1").waitFor();
  assert.equal(await dialog.isVisible(), false);
});

test("only a refusal is reported as no change", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  const fail = (/** @type {number} */ status) => (/** @type {ServerResponse} */ response) => response.writeHead(status).end('{"error":"the reason"}');
  const unknown = "The outcome is unknown";
  /** @type {[(response: ServerResponse) => void, string, RegExp][]} */
  const cases = [
    [(response) => response.destroy(), unknown, /no complete response.*may have been made/s],
    [(response) => response.writeHead(200).write("{", () => response.destroy()), unknown, /no complete response/],
    [fail(502), unknown, /the reason.*may have been made/s],
    [fail(503), unknown, /the reason/],
    [fail(504), unknown, /the reason/],
    [fail(403), "Nothing was changed", /^the reason$/],
    [fail(409), "Nothing was changed", /^the reason$/],
    [fail(501), "Nothing was changed", /^the reason$/],
  ];
  for (const [respond, title, text] of cases) {
    mock.respondToChange = respond;
    await page.getByRole("button", { name: "Reload configuration…" }).click();
    await page.getByRole("button", { name: "Reload", exact: true }).click();
    const close = page.getByRole("button", { name: "Close" });
    await close.waitFor();
    assert.equal(await page.locator("#confirm-title").textContent(), title);
    assert.match(await page.locator("#confirm-text").innerText(), text);
    await close.click();
  }
});

test("a leave warns of the queued jobs, and reports all that has gone wrong", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const queued = { messages: 1200, bytes: 1 };
  mock.topics = () => [topic("jobs", 0, { routing: "queue", queued }), topic("events", 0, { queued })];
  const page = await pageOf(t, mock);
  await page.locator("#topics-rows").getByText("jobs").waitFor();
  const left = [1000, 200].map((messages) => ({ topic: "jobs", messages }));
  /** @type {[object, string, RegExp][]} */
  const cases = [
    [{ leave: { confirmed: 3, live: 9 }, broker: { left: [] } }, "Done", /^The node has left the cluster\.$/],
    [{ broker: { left } }, "Messages were lost", /not delivered 1,200 messages: 1,200 in jobs\./],
    [{ unsent: 1, unsent_broadcasts: 1 }, "Messages were lost", /has lost 1 broadcast\.$/],
    [{ leave: { confirmed: 1, live: 2 } }, "The leave is incomplete", /Only 1 of 2 members/],
    [{ failed_hooks: [{ name: "save", reason: "no disk" }] }, "The leave is incomplete", /"save".*no disk/],
  ];
  for (const [report, title, text] of cases) {
    mock.respondToChange = (response) => response.end(JSON.stringify(report));
    await page.getByRole("button", { name: "Leave…" }).click();
    assert.match(await page.locator("#confirm-text").innerText(), /are lost\. Its queues have 1,200 jobs: 1,200 in jobs\.$/);
    await page.getByRole("button", { name: "Leave", exact: true }).click();
    const close = page.getByRole("button", { name: "Close" });
    await close.waitFor();
    assert.equal(await page.locator("#confirm-title").textContent(), title);
    assert.match(await page.locator("#confirm-text").innerText(), text);
    await close.click();
  }
});

test("an open question follows the number of jobs", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const page = await pageOf(t, mock);
  await page.getByRole("button", { name: "Leave…" }).click();
  for (const messages of [3, 500]) {
    mock.topics = () => [topic("jobs", 0, { routing: "queue", queued: { messages, bytes: 1 } })];
    await page.locator("#confirm-text", { hasText: `Its queues have ${messages} jobs` }).waitFor();
  }
  await page.getByRole("button", { name: "Leave", exact: true }).click();
  await page.getByRole("button", { name: "Close" }).waitFor();
  mock.topics = () => [topic("later", 0)];
  await page.locator("#topics-rows").getByText("later").waitFor();
  assert.equal(await page.locator("#confirm-text").textContent(), "The node has left the cluster.");
});
