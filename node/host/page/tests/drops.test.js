// The list of what was dropped or refused.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { SKIP } from "./browser.js";
import { pageAt, pageOf } from "./fixture.js";
import { Mock } from "./mock.js";
import { Machine, NO_PROGRAM } from "./program.js";

/** @import { Page } from "playwright-core" */

/** Counters of routine, of what the protocols repair by themselves, and of what the list of events reports. */
const NO_LOSSES = [
  "rumormill_admin_missed_total",
  "rumormill_gossip_refused_total",
  "rumormill_rumors_refused_total",
  "rumormill_rumors_last_batches_dropped_total",
  "rumormill_state_dropped_total",
];

/**
 * Waits for the list, and returns the texts of its cells.
 * @param {Page} page
 */
async function drops(page) {
  await page.locator("#transports-rows tr, #topics-rows tr").first().waitFor({ state: "attached" });
  await page.locator("#drops:not([hidden])").waitFor({ state: "attached" });
  return page.locator("#drops-rows tr").evaluateAll((rows) => rows.map((row) => [...row.children].map((cell) => cell.textContent)));
}

for (const kind of ["node", "broker"]) {
  test(`a ${kind} lists what its topics have refused`, { skip: SKIP || NO_PROGRAM }, async (t) => {
    const machine = await Machine.of(t);
    const address = `unix://${machine.path("broker.conn")}`;
    const keys = [`broker.listen=${address}`, "topics=jobs:queue", "topics.jobs.buffer_size=1", "topics.jobs.policy=drop-newest"];
    const args = keys.flatMap((key) => ["--set", key]);
    await (kind === "node" ? machine.node("alice", ...args) : machine.serve("alice", "broker", "--listen", address, ...args.slice(2)));
    for (let job = 0; job < 3; job += 1) await machine.exitCode("pub", "jobs", "work", "--ack", "--broker", address);
    const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
    assert.deepEqual(await drops(page), [["full", "messages for topics of the broker", "2"]]);
    assert.equal(await page.locator("#drops-none").getAttribute("hidden"), "");
  });
}

test("the drops of all topics are added up by reason", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  mock.metrics = `rumormill_topic_dropped_total{topic="a",reason="oldest"} 90
rumormill_topic_dropped_total{topic="a",reason="newest"} 0
rumormill_topic_dropped_total{topic="b",reason="oldest"} 5
rumormill_messages_dropped_total{class="control",reason="too_large"} 1000
`;
  const expected = [["too large", "probes not sent", "1,000"], ["oldest", "messages in topics of the broker", "95"]];
  assert.deepEqual(await drops(await pageOf(t, mock)), expected);
});

test("each counter of drops or refusals in the reference has a row", { skip: SKIP }, async (t) => {
  const reference = readFileSync(new URL("../../../../docs/reference/metrics.md", import.meta.url), "utf8");
  const names = reference.match(/rumormill_\w*(dropped|refused|rejected|overflowed|lost|missed|given_up|without_topic|broker_evicted|while_closing)_total/g);
  const losses = [...new Set(names).difference(new Set(NO_LOSSES))];
  const mock = new Mock();
  mock.metrics = losses.map((name, index) => `${name} ${index + 1}\n`).join("");
  const counts = (await drops(await pageOf(t, mock))).map((row) => Number(row[2]));
  assert.deepEqual(losses.filter((_, index) => !counts.includes(index + 1)), [], "add them to DROPS in tables.js");
});
