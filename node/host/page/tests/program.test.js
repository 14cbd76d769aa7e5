// The page as `rumormill dashboard` serves it, with real nodes and a real broker.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { SKIP, launch, open } from "./browser.js";
import { NO_PROGRAM, runner } from "./program.js";

test("the dashboard shows a cluster, and a node that fails", { skip: SKIP || NO_PROGRAM }, async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "rumormill-page-"));
  t.after(() => rm(folder, { recursive: true, force: true }));
  const run = runner(t);
  const sockets = ["alice", "bob"].map((name) => join(folder, name));
  const [alice = "", bob = ""] = sockets;
  const common = ["--cluster", "page", "--open", "--preset", "local", "--listen", `unix://${folder}/alice.conn`];
  run("node", ...common, "--name", "alice", "--admin", alice);
  while (!existsSync(alice)) await new Promise((resolve) => setTimeout(resolve, 20));
  const second = common.with(-1, `unix://${folder}/bob.conn`);
  const other = run("node", ...second, "--name", "bob", "--admin", bob, "--join", `unix://${folder}/alice.conn`);
  const dashboard = run("dashboard", "--admin", alice, "--view", bob);
  const url = String((await dashboard.lines.next()).value);

  const browser = await launch();
  t.after(() => browser.close());
  const { page, problems } = await open(browser, url);
  const rows = page.locator("#members-rows tr");
  await rows.filter({ hasText: "bob" }).filter({ hasText: "unix" }).waitFor();
  assert.match(await page.title(), /page – rumormill$/);
  assert.ok(!page.url().includes("token"), "the address in the browser opens nothing");
  await page.reload();
  await rows.filter({ hasText: "bob" }).waitFor();
  other.child.kill("SIGKILL");
  await page.locator("#attention li").filter({ hasText: /^bob failed/ }).waitFor();
  await page.locator("#events tr").filter({ hasText: "bob has failed" }).waitFor();
  assert.doesNotMatch(await page.locator("#attention").innerText(), /alert rules/);
  assert.deepEqual(problems, []);
});

test("stopping a broker warns of its jobs, and shows their loss", { skip: SKIP || NO_PROGRAM }, async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "rumormill-page-"));
  t.after(() => rm(folder, { recursive: true, force: true }));
  const run = runner(t);
  const admin = join(folder, "admin");
  const address = `unix://${folder}/broker`;
  const broker = run("broker", "--admin", admin, "--listen", address, "--topic", "jobs:queue");
  assert.match(String((await broker.lines.next()).value), /^listening on /);
  assert.equal((await broker.lines.next()).value, "ready");
  await once(run("pub", "jobs", "work", "--count", "3", "--broker", address).child, "exit");
  const url = String((await run("dashboard", "--admin", admin).lines.next()).value);

  const browser = await launch();
  t.after(() => browser.close());
  const { page, problems } = await open(browser, url);
  await page.locator("#topics-rows").getByText("jobs").waitFor();
  await page.getByRole("button", { name: "Stop…" }).click();
  assert.match(await page.locator("#confirm-text").innerText(), /are lost\. Its queues have 3 jobs/);
  await page.getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByRole("button", { name: "Close" }).waitFor();
  assert.equal(await page.locator("#confirm-title").textContent(), "Messages were lost");
  assert.match(await page.locator("#confirm-text").innerText(), /not delivered 3 messages: 3 in jobs/);
  assert.deepEqual(problems, []);
});
