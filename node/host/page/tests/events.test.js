// The list of events says what has changed, and hides nothing without saying so.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SKIP } from "./browser.js";
import { pageOf } from "./fixture.js";
import { Mock, member } from "./mock.js";

test("an event says what has changed in the tags, the readiness, the name and the addresses", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const about = (/** @type {number} */ index) => ({ event: "state", node: member(index).node, name: member(index).name, readiness: "ready" });
  mock.members = [member(0, { tags: { role: "web" } }), member(1, { tags: { zone: "b" } }), member(2, { tags: { gpu: "", role: "db" } })];
  mock.history = [
    { ...about(0), at_ms: 1, tags: { role: "web" } },
    { ...about(1), at_ms: 2, event: "joined" },
    { ...about(1), at_ms: 3, tags: { zone: "a" } },
    { ...about(1), at_ms: 3, tags: { zone: "b" }, former_tags: { zone: "a" }, former_readiness: "ready" },
  ];
  const page = await pageOf(t, mock);
  await mock.connected();
  mock.send({ ...about(2), tags: { role: "db" }, readiness: "draining", former_tags: { gpu: "", role: "db" }, former_readiness: "ready" });
  mock.send({ ...about(2), event: "updated", name: "renamed", addresses: ["tcp://10.0.1.2:7946"] });
  const rows = page.locator("#events tr");
  await rows.nth(5).waitFor();
  assert.deepEqual(await rows.evaluateAll((all) => all.map((row) => [...row.querySelectorAll("td")].map((cell) => cell.textContent))), [
    ["renamed has new addresses or a new name", "its name was member-2, added tcp://10.0.1.2:7946, removed tcp://10.0.0.2:7946"],
    ["member-2 is draining, and has changed its tags", "removed gpu"],
    ["member-1 has changed its tags", "zone=a → zone=b"],
    ["member-1 has reported its tags and readiness", "zone=a; ready"],
    ["member-1 has joined", ""],
    ["member-0 has reported its tags and readiness", "role=web; ready"],
  ]);
});

test("the stream has only the starts of payloads, and the page says if the rest is gone", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  mock.history = [{ event: "rumor", at_ms: 1, origin: member(1).node, bytes: 9000, payload: { text: "a".repeat(2048), base64: null } }];
  const page = await pageOf(t, mock);
  const request = page.waitForRequest(/events\?/);
  await page.reload();
  assert.match((await request).url(), /max_payload=2048/);
  await page.locator("#events").getByRole("button", { name: "Show all" }).waitFor();
  mock.history = [{ event: "joined", at_ms: 2, node: member(1).node }];
  await page.locator("#events").getByRole("button", { name: "Show all" }).click();
  await page.locator("#whole-text", { hasText: "The node has dropped the rest" }).waitFor();
});

test("a flood of rumors displaces no event of a member, and a withheld payload says so", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const rumor = { event: "rumor", at_ms: 2, origin: member(1).node, bytes: 6, payload: { text: "", base64: null } };
  mock.history = [{ event: "failed", at_ms: 1, node: member(2).node }, ...Array.from({ length: 500 }, () => rumor)];
  const page = await pageOf(t, mock);
  await page.locator("#events tr", { hasText: "member-2 has failed" }).waitFor();
  await page.locator("#events .details", { hasText: "6 B, which a token that can only read does not get" }).nth(99).waitFor();
  await page.locator("#events-kind").selectOption("members");
  await page.getByText("This filter hides 100 or more events.").waitFor();
  await page.locator("#events-kind").selectOption("messages");
  await page.getByText("This filter hides 1 event.").waitFor();
});

test("a flood before the page was opened hides no event of the other kind", { skip: SKIP }, async (t) => {
  const rumor = { event: "rumor", origin: member(1).node, bytes: 2, payload: { text: "hi", base64: null } };
  const failure = { event: "failed", node: member(2).node };
  for (const [first, flood, kind, text] of /** @type {const} */ ([[failure, rumor, "members", "member-2 has failed"], [rumor, failure, "messages", "rumor from member-1"]])) {
    const mock = new Mock();
    mock.history = [{ ...first, at_ms: 1 }, ...Array.from({ length: 4096 }, () => ({ ...flood, at_ms: 2 }))];
    const page = await pageOf(t, mock);
    await page.locator("#events-kind").selectOption(kind);
    await page.locator("#events tr", { hasText: text }).waitFor();
  }
});
