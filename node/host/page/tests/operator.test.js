// What an operator does with the page, against real nodes and brokers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { SKIP } from "./browser.js";
import { pageAt } from "./fixture.js";
import { Machine, NO_PROGRAM, freeAddress } from "./program.js";

/** @import { Page, Route } from "playwright-core" */

const options = { skip: SKIP || NO_PROGRAM };
const FULL = "full-0123456789abcdef";
const SERVICE = "service-0123456789abcdef";
const READ = "read-0123456789abcdef";
const NEW = "new-0123456789abcdef";

/**
 * @param {Page} page
 * @param {string} token
 */
async function enter(page, token) {
  await page.locator("#login-token").fill(token);
  await page.keyboard.press("Enter");
}

/**
 * Waits for an event with these texts, and returns its row.
 * @param {Page} page
 * @param {string} what
 * @param {string | RegExp} details
 */
async function eventRow(page, what, details) {
  const row = page.locator("#events tr", { hasText: what, has: page.locator(".details", { hasText: details }) });
  await row.waitFor();
  return row;
}

/**
 * Has the page wait for good for a response, so that no test depends on the speed of the machine.
 * @param {Page} page
 */
async function removeDeadlines(page) {
  await page.evaluate(() => void (AbortSignal.timeout = () => new AbortController().signal));
}

/**
 * Returns the first request of the page's next read, which waits until the test lets it go on.
 * @param {Page} page
 * @returns {Promise<Route>}
 */
async function holdNextRead(page) {
  await removeDeadlines(page);
  return new Promise((resolve) => void page.route("**/process", resolve, { times: 1 }));
}

test("the broadcasts of the viewed node appear, and a filter says what it hides", options, async (t) => {
  const machine = await Machine.of(t);
  await machine.node("alice");
  await machine.ask("alice", "broadcast", "hello, all");
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
  await eventRow(page, "rumor from alice (this node)", "hello, all");
  await machine.ask("alice", "broadcast", "and again");
  await eventRow(page, "rumor from alice (this node)", "and again");
  await page.locator("#events-kind").selectOption("members");
  await page.getByText("This filter hides 2 events.").waitFor();
});

test("the rumors of others appear at once, and can be read to their end", options, async (t) => {
  const machine = await Machine.of(t);
  await machine.node("alice");
  await machine.node("bob");
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
  await page.locator("#figures").getByText("2 of 2").waitFor();
  for (const [command, what, words] of /** @type {const} */ ([[["broadcast"], "rumor from bob", 20_000], [["send", "alice"], "message from bob", 10_000]])) {
    const text = `${"café ".repeat(words)}the end`;
    await machine.ask("bob", ...command, text);
    await (await eventRow(page, what, "café")).getByRole("button", { name: "Show all" }).click();
    await page.locator("#whole").waitFor();
    const shown = await page.locator("#whole-text").textContent();
    assert.ok(shown === text, `${what}: ${shown?.length} of ${text.length} characters`);
    await page.keyboard.press("Escape");
  }
});

test("nodes of other views that hang hold up nothing", options, async (t) => {
  const machine = await Machine.of(t);
  await machine.node("alice");
  const bob = await machine.node("bob");
  const views = Array.from({ length: 7 }, () => ["--view", machine.path("bob")]).flat();
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice"), ...views));
  await page.locator("#views", { hasText: /(bob, ){6}bob/ }).waitFor();
  await removeDeadlines(page);
  let held = 0;
  await new Promise((resolve) => void page.route("**/views/*", () => resolve((held += 1))));
  bob.kill("SIGSTOP");
  await page.locator("#attention li", { hasText: /^bob failed/ }).waitFor();
  await page.locator("#figures").getByText("1 of 2").waitFor();
  assert.ok(held <= 2, `${held} of the six connections that a browser opens`);
});

test("a view that hangs is dropped until it answers, and a viewed node that hangs is not connected", options, async (t) => {
  const machine = await Machine.of(t);
  await machine.node("alice");
  // It is no member of alice's cluster, so only its view can show that it hangs.
  const other = await machine.serve("other", "node", "--cluster", "other", "--open", "--listen", `unix://${machine.path("other.conn")}`);
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice"), "--view", machine.path("other")));
  const compared = page.locator("#views", { hasText: "see it differently" });
  await compared.waitFor();
  other.kill("SIGSTOP");
  await page.locator("#attention li", { hasText: `The view of ${machine.path("other")} is missing.` }).waitFor();
  await compared.waitFor({ state: "detached" });
  other.kill("SIGCONT");
  await compared.waitFor();
  const read = await holdNextRead(page);
  await page.getByText(/^No answer since/).waitFor();
  await read.continue();
  await page.getByText("connected", { exact: true }).waitFor();
});

test("a dashboard takes the token that has replaced its own", options, async (t) => {
  const machine = await Machine.of(t);
  const file = await machine.token("token", FULL);
  const first = await freeAddress();
  await machine.node("alice", "--admin-tcp", first, "--admin-token", file);
  const second = await freeAddress();
  await machine.node("bob", "--admin-tcp", second, "--admin-token", await machine.token("token of bob", FULL));
  const page = await pageAt(t, await machine.dashboard("--admin", `tcp://${first}`, "--token", file, "--view", `tcp://${second}`));
  await page.locator("#figures").getByText("2 of 2").waitFor();
  await machine.token("token", NEW);
  await machine.ask("alice", "reload");
  const dialog = page.locator("#login");
  await dialog.getByText("The token was replaced.").waitFor();
  assert.equal(await page.locator("#connection").textContent(), "no access");
  for (const close of [() => page.keyboard.press("Escape"), () => dialog.getByRole("button", { name: "Close" }).click()]) {
    await close();
    await page.getByRole("button", { name: "Enter token…" }).click();
  }
  await enter(page, FULL);
  await dialog.getByText("This is not the token.").waitFor();
  await enter(page, NEW);
  await page.getByText("connected", { exact: true }).waitFor();
  await machine.ask("alice", "tags", "role=db");
  await page.locator("#events tr", { hasText: "role=db" }).waitFor();
  await page.getByRole("button", { name: "Reload configuration…" }).click();
  await page.getByRole("button", { name: "Reload", exact: true }).click();
  await page.getByText("No key has changed.").waitFor();
  await page.reload();
  await page.locator("#views", { hasText: "where bob see" }).waitFor();
});

test("the page follows restarts that it has not noticed", options, async (t) => {
  const machine = await Machine.of(t);
  let running = await machine.node("alice");
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
  await page.locator("#figures").getByText("1 of 1").waitFor();
  /** Replaces the process between two reads of the page. */
  const restart = async (/** @type {() => Promise<typeof running>} */ start) => {
    const read = await holdNextRead(page);
    running.kill("SIGTERM");
    await once(running, "exit");
    running = await start();
    await read.continue();
  };
  const broker = `unix://${machine.path("broker.conn")}`;
  await restart(() => machine.node("alice", "--set", `broker.listen=${broker}`, "--set", "topics=jobs:queue"));
  await page.locator("#topics-rows").getByText("jobs").waitFor();
  await restart(() => machine.serve("alice", "broker", "--listen", broker, "--topic", "news"));
  await page.locator("#topics-rows").getByText("news").waitFor();
  await page.locator("#events-section").waitFor({ state: "hidden" });
  await page.locator("#subtitle", { hasText: `at ${machine.path("alice")}` }).waitFor();
  await page.reload();
  await page.locator("#topics-rows").getByText("news").waitFor();
  await restart(() => machine.node("alice"));
  await page.locator("#topics").waitFor({ state: "hidden" });
  await machine.ask("alice", "tags", "role=db");
  await page.locator("#events tr", { hasText: "role=db" }).waitFor();
});

test("a full queue shows on a narrow screen, and an alert names the broker", options, async (t) => {
  const machine = await Machine.of(t);
  const address = `unix://${machine.path("broker.conn")}`;
  const queue = ["--topic", "jobs:queue", "--set", "topics.jobs.buffer_size=3", "--set", "topics.jobs.policy=drop-newest"];
  const broker = await machine.serve("broker", "broker", "--listen", address, ...queue);
  for (let job = 0; job < 5; job += 1) await machine.exitCode("pub", "jobs", "work", "--ack", "--broker", address);
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("broker")));
  await page.setViewportSize({ width: 360, height: 800 });
  await page.locator("#topics-rows [data-column=Refused]", { hasText: /^2$/ }).waitFor();
  await page.locator("#attention li", { hasText: "jobs has refused 2 messages because it was full" }).waitFor();
  broker.kill("SIGKILL");
  await page.locator("#attention li", { hasText: `${machine.path("broker")} does not answer` }).waitFor();
});

test("an event says which tags have changed", options, async (t) => {
  const machine = await Machine.of(t);
  await machine.node("alice", "--tag", "role=db", "--tag", "zone=a");
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
  await page.locator("#events tr").first().waitFor();
  await machine.ask("alice", "tags", "role=web", "disk=ssd");
  await eventRow(page, "alice has changed its tags", /^added disk=ssd, role=db → role=web$/);
  await machine.ask("alice", "drain");
  await eventRow(page, "alice is draining", "role=web");
  await machine.ask("alice", "tags", "zone=b");
  await eventRow(page, "alice has changed its tags", /^zone=a → zone=b$/);
  await machine.ask("alice", "ready");
  await eventRow(page, "alice is ready", "zone=b");
});

test("an event from before the page was opened says which tags have changed", options, async (t) => {
  const machine = await Machine.of(t);
  await machine.node("alice", "--tag", "role=db", "--tag", "zone=a");
  await machine.ask("alice", "tags", "--remove", "role");
  const page = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
  await eventRow(page, "alice has changed its tags", /^removed role=db$/);
});

test("only a client that may operate the node is offered its actions", options, async (t) => {
  const machine = await Machine.of(t);
  const address = await freeAddress();
  const files = { full: await machine.token("full", FULL), service: await machine.token("service", SERVICE), read: await machine.token("read", READ) };
  const tokens = ["--admin-token", files.full, "--admin-service-token", files.service, "--admin-read-token", files.read];
  await machine.node("alice", "--admin-tcp", address, ...tokens, "--set", `admin.service_socket=${machine.path("for services")}`);
  await machine.node("bob");
  const operator = await pageAt(t, await machine.dashboard("--admin", machine.path("alice")));
  await operator.locator("#figures").getByText("2 of 2").waitFor();
  await machine.ask("bob", "leave");
  const check = async (/** @type {Page} */ page, /** @type {number} */ actions, /** @type {string} */ client) => {
    await page.locator("#members-rows tr", { hasText: "bobleft" }).waitFor();
    assert.equal(await page.getByRole("button", { name: /Forget|Leave|Reload/ }).count(), actions, client);
    await page.close();
  };
  await check(operator, 3, "the admin socket");
  await check(await pageAt(t, await machine.dashboard("--admin", machine.path("for services"))), 0, "the socket for services");
  for (const [name, file] of Object.entries(files)) {
    await check(await pageAt(t, await machine.dashboard("--admin", `tcp://${address}`, "--token", file)), name === "full" ? 3 : 0, name);
  }
  for (const token of [READ, SERVICE, FULL]) {
    const page = await pageAt(t, `http://${address}/`);
    await enter(page, token);
    await check(page, token === FULL ? 3 : 0, token);
  }
});
