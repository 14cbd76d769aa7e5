// Long text, line breaks and similar names can be read on the page.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SKIP } from "./browser.js";
import { pageOf } from "./fixture.js";
import { Mock, member, topic } from "./mock.js";

/** @import { Locator } from "playwright-core" */

/**
 * Returns the text that the button of a cell shows. Uses only the keyboard.
 * @param {Locator} cell
 * @returns {Promise<string>}
 */
async function wholeText(cell) {
  await cell.getByRole("button", { name: "Show all" }).press("Enter");
  // The page may have to fetch the text first, and the closed dialog still has the previous one.
  const text = await cell.page().locator("#whole[open] #whole-text").innerText();
  await cell.page().keyboard.press("Escape");
  return text;
}

test("tags, addresses, details and reasons wrap instead of being cut off", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const tags = { image: `registry.example/shop@sha256:${"0a".repeat(32)}`, role: "checkout", zone: "eu-west-1a" };
  const addresses = ["tls", "udp", "quic"].map((scheme) => `${scheme}://[2001:db8:1234:5678:9abc:def0:1234:5678]:7946`);
  const reason = "its ticket was issued for the cluster orders-production, but this node is in the cluster orders-staging";
  mock.members = [member(0), member(1, { tags, addresses })];
  mock.history = [{ event: "joined", at_ms: 1, node: member(1).node, tags }];
  mock.refusals = [{ address: "tcp://10.0.0.9:1", node: null, by_peer: false, reason, count: 1, age_seconds: 1 }];
  const page = await pageOf(t, mock);
  const ends = { "td.tags": /(0a){32}.*zone=eu-west-1a$/, "td.addresses": /quic:.*7946$/, ".details": /zone=eu-west-1a$/, ".why": /orders-staging$/ };
  for (const width of [1280, 900, 360]) {
    await page.setViewportSize({ width, height: 800 });
    for (const [selector, hasText] of Object.entries(ends)) {
      const cell = page.locator(selector, { hasText });
      await cell.scrollIntoViewIfNeeded();
      const hidden = await cell.evaluate((element) => element.scrollWidth - element.clientWidth);
      assert.equal(hidden, 0, `${selector} at ${width} pixels`);
    }
  }
});

test("a button shows all of a text that is too long for its cell", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const tags = Object.fromEntries(Array.from({ length: 60 }, (_, index) => [`key${100 + index}`, "v".repeat(100)]));
  const lines = Object.entries(tags).map(([key, value]) => `${key}=${value}`);
  const long = `${"word ".repeat(200)}end`;
  const rumor = { event: "rumor", origin: member(1).node };
  mock.members = [member(0), member(1, { tags })];
  mock.topics = () => [topic(long, 1)];
  mock.refusals = [{ address: "tcp://10.0.0.9:1", node: null, by_peer: false, reason: long, count: 1, age_seconds: 1 }];
  mock.history = [
    { event: "joined", at_ms: 3, node: member(1).node, tags },
    { ...rumor, at_ms: 2, bytes: 11, payload: { text: "1\n2\n3\n4\n5\n6", base64: null } },
    { ...rumor, at_ms: 1, bytes: 1 << 20, payload: { text: "x".repeat(2048), base64: null } },
  ];
  const page = await pageOf(t, mock);
  assert.equal(await wholeText(page.locator("td.tags")), lines.join("\n"));
  assert.equal(await wholeText(page.locator(".why")), long);
  assert.equal(await wholeText(page.locator("#topics-rows th")), long);
  await page.locator("#attention li").filter({ hasText: long }).waitFor();
  await page.locator("#events-kind").selectOption("all");
  const details = page.locator(".details");
  assert.equal(await wholeText(details.nth(0)), lines.join(", "));
  assert.equal(await wholeText(details.nth(1)), "1\n2\n3\n4\n5\n6");
  assert.match(await wholeText(details.nth(2)), /^x{2048}…\s+These are the first 2\.0 KiB of 1\.0 MiB.*rumormill events/);
});

test("a line break is shown as one, and a name stays on one line", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const text = "first\nsecond\r\n\tthird\u001b";
  const shown = /first\nsecond\n\t?third\\u\{1b\}/;
  mock.members = [member(0), member(1, { name: "two\nlines", tags: { note: text } })];
  mock.history = [{ event: "rumor", at_ms: 1, origin: member(1).node, payload: { text, base64: null } }];
  mock.refusals = [{ address: "tcp://10.0.0.9:1", node: null, by_peer: false, reason: text, count: 1, age_seconds: 1 }];
  mock.respondToChange = (response) => response.writeHead(409).end(JSON.stringify({ error: text }));
  const page = await pageOf(t, mock);
  await page.locator("#events-kind").selectOption("all");
  await page.getByRole("button", { name: "Reload configuration…" }).click();
  await page.getByRole("button", { name: "Reload", exact: true }).click();
  for (const selector of ["#confirm-text", "td.tags", ".details", ".why", "#attention li"]) {
    const element = page.locator(selector, { hasText: "first" });
    await element.scrollIntoViewIfNeeded();
    assert.match(await element.innerText(), shown, selector);
  }
  await page.locator("#members-rows th", { hasText: "two↵lines" }).waitFor();
});

// Each row has a name with a gap, and what the members have in that gap.
const SIMILAR_NAMES = [
  ["shop.checkout-7d9f8b6c54-*", "x2k9p", "7hq4d", "zt5mw"],
  ["checkout-service-*.shop.svc.cluster.local", "1", "10", "11"],
  ["api.production.*.internal.example.com", "paris", "tokyo", "lagos"],
  ["checkout-service-*-of-the-european-shop", "blue", "green", "red"],
  ["*.checkout.shop.svc.cluster.local", "db-0", "db-1", "db-2"],
];

for (const [pattern = "", ...parts] of SIMILAR_NAMES) {
  test(`the picture tells the names ${pattern} apart`, { skip: SKIP }, async (t) => {
    const mock = new Mock();
    mock.members = parts.map((part, index) => member(index, { name: pattern.replace("*", part) }));
    const page = await pageOf(t, mock);
    const labels = page.locator("#picture text:not(.ring)");
    await labels.nth(2).waitFor();
    const texts = await labels.allTextContents();
    assert.equal(new Set(texts).size, 3, texts.join(" "));
    for (const part of parts) assert.ok(texts.some((text) => text.includes(part)), `${part} in ${texts.join(" ")}`);
    assert.ok(texts.every((text) => text.length <= 16), texts.join(" "));
  });
}

test("no width hides a count or a time, or needs scrolling to the side for it", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const trouble = { gaps: 11, parked_jobs: { messages: 12, bytes: 1 }, dead_lettered: 13, dropped: { oldest: 14 }, refused: { full: 15 } };
  mock.topics = () => [topic("orders.europe.checkout.payments.retries.with-a-long-name", 1, trouble)];
  const page = await pageOf(t, mock);
  const cells = [
    ...["Gaps", "Parked jobs", "Dead letters", "Dropped", "Refused"].map((column, index) => ["topics", column, String(11 + index)]),
    ["transports", "Failed dials", "1"],
    ["members", "Round trip", "0.8 ms"],
  ];
  for (const width of [320, 700, 900, 1101, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    for (const [table, column, text = ""] of cells) {
      const cell = page.locator(`#${table}-rows [data-column="${column}"]`, { hasText: text });
      await cell.scrollIntoViewIfNeeded();
      const { overflow, isLabelled } = await cell.evaluate((element) => ({
        overflow: (element.closest(".scroll")?.scrollWidth ?? 0) - (element.closest(".scroll")?.clientWidth ?? 0),
        isLabelled: element.closest("table")?.tHead?.checkVisibility() || getComputedStyle(element, "::before").content !== "none",
      }));
      assert.deepEqual({ overflow, isLabelled }, { overflow: 0, isLabelled: true }, `${column} at ${width} pixels`);
    }
  }
});
