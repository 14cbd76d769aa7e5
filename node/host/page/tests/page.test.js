// The page in a browser, with a node that is made up.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { SKIP, launch, open } from "./browser.js";
import { Mock, member, topic } from "./mock.js";

/** @import { Browser } from "playwright-core" */

/** @type {Browser} */
let browser;

before(async () => {
  if (SKIP === false) browser = await launch();
});
after(async () => {
  await browser?.close();
  await Mock.stopAll();
});

const HOSTILE = [`<img src=x onerror="document.title='broken'">`, `"'><script>alert(1)</script>`, "&lt;b&gt;", "\u202egnp.exe", "مرحبا"];

test("names, topics, events and reasons of others stay text", { skip: SKIP }, async () => {
  const mock = new Mock();
  const failures = HOSTILE.map((reason) => ({ address: reason, reason }));
  const hostile = HOSTILE.map((name, index) => member(index + 1, { name, standing: "failed", reachable: false, failures }));
  mock.members = [member(0), ...hostile];
  mock.topics = () => HOSTILE.map((name) => topic(name, 1, { blocked: true }));
  mock.refusals = HOSTILE.map((reason) => ({ address: reason, node: null, by_peer: false, reason, count: 1, age_seconds: 1 }));
  mock.lastReload = { applied: false, at_ms: 0, changed: null, problem: HOSTILE[0] ?? "" };
  mock.history = HOSTILE.map((name) => ({ event: "failed", at_ms: Date.now(), node: "node1x", name, by: name }));
  mock.history.push({ event: HOSTILE[0] ?? "", at_ms: Date.now() });
  const { page, problems } = await open(browser, await mock.start());
  for (const last of ["#events tr >> nth=4", "#members-rows tr >> nth=5", "#topics-rows tr >> nth=4", "#refusals-rows tr >> nth=4"]) {
    await page.locator(last).waitFor({ state: "attached" });
  }
  const names = await page.locator("#members-rows th").allTextContents();
  const shown = HOSTILE.with(3, "\\u{202e}gnp.exe");
  assert.deepEqual(new Set(names), new Set(["member-0", ...shown]));
  assert.deepEqual(new Set(await page.locator("#topics-rows th").allTextContents()), new Set(shown));
  assert.equal(await page.locator("main img, main script, main b").count(), 0);
  assert.ok(!(await page.locator("main").innerText()).includes("\u202e"));
  assert.notEqual(await page.title(), "broken");
  assert.deepEqual(problems, []);
  await page.close();
  await mock.stop();
});

test("a lost connection shows, and comes back by itself", { skip: SKIP }, async () => {
  const mock = new Mock();
  const { page } = await open(browser, await mock.start());
  await page.getByText("connected", { exact: true }).waitFor();
  mock.setDown(true);
  await page.getByText(/^No connection since/).waitFor();
  mock.members = [member(0), member(1, { name: "a new member" })];
  mock.setDown(false);
  await page.getByText("a new member").first().waitFor();
  assert.equal(await page.locator("#lost").isVisible(), false);
  await mock.connected();
  mock.send({ event: "left", node: member(1).node, name: "a new member" });
  await page.getByText("a new member has left").first().waitFor();
  await page.close();
  await mock.stop();
});

test("a change is made only once it is confirmed", { skip: SKIP }, async () => {
  const mock = new Mock();
  mock.members = [member(0), member(1, { standing: "failed", name: "gone" })];
  const { page } = await open(browser, await mock.start());
  const forget = page.getByRole("button", { name: "Forget…" });
  await forget.click();
  const focused = page.locator(":focus");
  assert.equal(await focused.textContent(), "Cancel", "Enter changes nothing");
  await page.keyboard.press("Enter");
  await forget.click();
  await page.keyboard.press("Escape");
  assert.deepEqual(mock.changes, []);
  await forget.click();
  await page.getByRole("button", { name: "Forget", exact: true }).click();
  await page.getByText("gone is forgotten.").waitFor();
  assert.deepEqual(mock.changes, [`/forget?node=${member(1).node}`]);
  await page.getByRole("button", { name: "Close" }).click();
  await page.getByRole("button", { name: "Leave…" }).click();
  await page.getByRole("button", { name: "Leave", exact: true }).click();
  await page.getByText("The node has left the cluster.").waitFor();
  assert.equal(mock.changes.at(-1), "/leave");
  await page.close();
  await mock.stop();
});

test("a token that can only read is offered no change", { skip: SKIP }, async () => {
  const mock = new Mock();
  mock.isReadOnly = true;
  mock.members = [member(0), member(1, { standing: "failed", tags: { role: "db" } })];
  const { page } = await open(browser, await mock.start());
  await page.locator("#members-rows tr").filter({ hasText: /failed.*role=db/ }).waitFor();
  assert.equal(await page.getByRole("button", { name: /Forget|Leave|Reload/ }).count(), 0);
  await page.close();
  await mock.stop();
});

test("a replaced member is listed, and is neither missed nor counted", { skip: SKIP }, async () => {
  const mock = new Mock();
  const replaced = (/** @type {number} */ index) => member(index + 2, { name: `member-${index}`, standing: "failed", reachable: false, replaced_by: member(index).node });
  mock.members = [member(0), member(1), member(2), replaced(1), replaced(2)];
  const { page } = await open(browser, await mock.start());
  await page.locator("#members-rows tr").filter({ hasText: "member-2replaced" }).waitFor();
  await page.locator("#figures").getByText("3 of 3").waitFor();
  await page.locator("#attention li").filter({ hasText: "Nothing." }).waitFor();
  await page.getByRole("img", { name: /^2 of 2 other members are alive/ }).waitFor();
  await page.close();
  await mock.stop();
});

test("the page asks for the token, and again if it is wrong", { skip: SKIP }, async () => {
  const mock = new Mock();
  mock.token = "0123456789abcdef";
  const { page } = await open(browser, await mock.start());
  const input = page.locator("#login-token");
  await input.fill("wrong");
  await page.keyboard.press("Enter");
  await page.getByText("This is not the token.").waitFor();
  await input.fill(mock.token);
  await page.keyboard.press("Enter");
  await page.getByText("member-1").first().waitFor();
  await page.reload();
  await page.getByText("member-1").first().waitFor();
  await page.close();
  await mock.stop();
});

test("a divided network and a member that only some reach are shown", { skip: SKIP }, async () => {
  const mock = new Mock();
  // Nodes 0 to 2 reach each other, and so do 3 and 4. Only node 1 reaches node 5.
  const seen = (/** @type {number} */ by) =>
    Array.from({ length: 6 }, (_, index) => {
      const isReached = index < 5 ? index < 3 === by < 3 : by === 1;
      const lost = { standing: /** @type {const} */ ("failed"), reachable: false, round_trip_seconds: null };
      return member(index, { self: index === by, ...(isReached || index === by ? {} : lost) });
    });
  mock.members = seen(0);
  mock.others = [seen(1), seen(3)];
  const { page } = await open(browser, await mock.start());
  const attention = page.locator("#attention li");
  await attention.filter({ hasText: "3 of 5 other members are out of reach. The network may be divided." }).waitFor();
  await attention.filter({ hasText: /^member-4 failed .* But member-3 can reach it\./ }).waitFor();
  await attention.filter({ hasText: /^member-5 failed .* But member-1 can reach it\./ }).waitFor();
  await page.locator("#picture line >> nth=8").waitFor({ state: "attached" });
  assert.equal(await page.locator("#picture line.broken").count(), 3 + 2, "this node misses 3, and node 3 misses 1 and 2");
  assert.equal(await page.locator("#picture line.open").count(), 2 + 2);
  await page.close();
  await mock.stop();
});

test("members on a fallback are flagged, with one line for each cause", { skip: SKIP }, async () => {
  const mock = new Mock();
  const healthy = { fault: null, calls: "tcp", probes: "udp", relay: null, failed: [] };
  const failed = [{ transport: "tcp", address: "tcp://10.0.0.2:7946", reason: "<b>no answer</b>" }];
  const blocked = { ...healthy, fault: /** @type {const} */ ("fallback"), calls: "udp", failed };
  const bridged = { ...healthy, calls: "relay", probes: "relay", relay: member(1).node };
  const verdicts = [healthy, blocked, blocked, { ...bridged, fault: /** @type {const} */ ("relayed") }, bridged];
  mock.members = [member(0), ...verdicts.map((routes, index) => member(index + 1, { routes, through: routes.relay, round_trip_seconds: 0.001 }))];
  const { page } = await open(browser, await mock.start());
  const attention = page.locator("#attention li");
  const remedy = /<b>no answer<\/b>\. Check the firewalls.*rumormill ping --all/;
  await attention.filter({ hasText: /^member-2 and member-3 are not reached over tcp/ }).filter({ hasText: remedy }).waitFor();
  await attention.filter({ hasText: /^member-4 is reached only through member-1\./ }).waitFor();
  assert.equal(await attention.filter({ hasText: "member-5" }).count(), 0, "a short use of a relay is no fault");
  const cells = page.locator("#members-rows .reach");
  await cells.filter({ hasText: "tcp+udp" }).waitFor();
  assert.deepEqual(await page.locator("#members-rows .reach.warn").allTextContents(), ["udp (fallback)", "udp (fallback)", "through member-1"]);
  await page.close();
  await mock.stop();
});

test("the names of pods keep their end, and those of hosts their start", { skip: SKIP }, async () => {
  const mock = new Mock();
  const pods = ["x2k9p", "7hq4d", "zt5mw"];
  const name = (/** @type {string} */ pod) => `checkout-service-of-the-european-shop-7d9f8b6c54-${pod}`;
  mock.members = [...pods.map(name), "ip-10-0-1-17.ec2.internal"].map((text, index) => member(index, { name: text }));
  const { page } = await open(browser, await mock.start());
  for (const pod of pods) await page.locator("#picture text").filter({ hasText: new RegExp(`….*${pod}$`) }).waitFor();
  await page.locator("#picture text").filter({ hasText: "ip-10-0-1-17" }).waitFor();
  const cells = page.locator("#members-rows .name");
  await cells.nth(3).waitFor();
  for (const width of [1280, 360]) {
    await page.setViewportSize({ width, height: 800 });
    const hidden = await cells.evaluateAll((all) => all.map((cell) => cell.scrollWidth - cell.clientWidth));
    assert.deepEqual(hidden, [0, 0, 0, 0], `${width} pixels`);
  }
  await page.close();
  await mock.stop();
});

test("lost jobs, a search for the cluster and a failed join need attention", { skip: SKIP }, async () => {
  const mock = new Mock();
  const { page, problems } = await open(browser, await mock.start());
  const attention = page.locator("#attention li");
  await attention.filter({ hasText: "Nothing." }).waitFor();
  mock.looking = "it has <just> started";
  await attention.filter({ hasText: /still looking for its cluster.*it has <just> started/ }).waitFor();
  mock.metrics = 'rumormill_ready 0\nrumormill_topic_given_up_total{topic="jobs"} 34000\n';
  mock.joinAttempts = [{ address: "tcp://10.0.0.9:7946", reason: "it is of another cluster" }];
  await attention.filter({ hasText: /has given up messages .*topic jobs, 34,000 since it started/ }).waitFor();
  await attention.filter({ hasText: /cannot join.*10\.0\.0\.9:7946: it is of another cluster/ }).waitFor();
  assert.equal(await attention.count(), 2);
  mock.setDown(true);
  await attention.filter({ hasText: "member-0 does not answer" }).waitFor();
  assert.deepEqual(problems, []);
  await page.close();
  await mock.stop();
});

test("members are sorted with numbers in their order, and found by tags", { skip: SKIP }, async () => {
  const mock = new Mock();
  mock.members = [member(0), member(10, { tags: { role: "db", zone: "a" } }), member(2, { tags: { role: "db", zone: "b" }, readiness: "draining" })];
  const { page } = await open(browser, await mock.start());
  await page.locator("#members-rows tr").filter({ hasText: /tcp:\/\/10\.0\.0\.2:7946.*role=db\s+zone=b/ }).waitFor();
  for (const [search, expected] of [["", "0 2 10"], ["role=db,zone!=b", "10"], ["zone", "2 10"], ["zone!=a", "0 2"], ["!zone", "0"], ["zone == a", "10"], ["draining", "2"], ["10.0.0.2:", "2"]]) {
    await page.getByLabel("Find").first().fill(search ?? "");
    const rows = (expected ?? "").split(" ").map((number) => `member-${number}alive`);
    await page.locator("#members-rows").filter({ hasText: new RegExp(`^${rows.join("(?:(?!member-).)*")}(?:(?!member-).)*$`) }).waitFor();
  }
  await page.locator("#figures polyline[points*=' ']").waitFor({ state: "attached" });
  await page.close();
  await mock.stop();
});

test("a fast network of eight fills the picture, and no label covers another", { skip: SKIP }, async () => {
  const mock = new Mock();
  mock.members = Array.from({ length: 8 }, (_, index) => member(index, { round_trip_seconds: index === 0 ? null : 0.0002 + index * 0.00002 }));
  const { page } = await open(browser, await mock.start());
  await page.locator("#picture text", { hasText: "member-7" }).waitFor();
  const boxes = await page.locator("#picture text").evaluateAll((texts) => texts.map((it) => it.getBoundingClientRect().toJSON()));
  assert.equal(await page.locator("#picture text", { hasText: "member-" }).count(), 8);
  const covered = boxes.filter((a) => boxes.some((b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom));
  assert.deepEqual(covered, []);
  const width = await page.locator("#picture .dots").evaluate((it) => /** @type {SVGGElement} */ (it).getBBox().width);
  assert.ok(200 < width, `${width} of 520`);
  await page.close();
  await mock.stop();
});

test("a phone and a reader of the screen get all of it", { skip: SKIP }, async () => {
  const mock = new Mock();
  const name = "a-very-long-name-".repeat(12);
  mock.members = [member(0), member(1, { name }), member(2, { standing: "failed", name })];
  mock.topics = () => [topic(name, 1)];
  const { page } = await open(browser, await mock.start(), { viewport: { width: 390, height: 844 } });
  await page.locator("#topics-rows tr").waitFor();
  await page.getByRole("button", { name: "Forget…" }).scrollIntoViewIfNeeded();
  const cut = await page.evaluate(() => {
    const buttons = [...document.querySelectorAll("button")].filter((it) => it.checkVisibility());
    const isCut = (/** @type {Element} */ it) => 390 < it.getBoundingClientRect().right || (it.closest(".scroll")?.scrollLeft ?? 0) !== 0;
    return buttons.filter(isCut).map((it) => it.textContent);
  });
  assert.deepEqual(cut, []);
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  assert.ok(width <= 390, `${width}`);
  await page.getByRole("img", { name: /^1 of 2 other members are alive/ }).waitFor();
  const unnamed = await page.evaluate(() => {
    const fields = [...document.querySelectorAll("input, select")];
    return fields.filter((it) => !(/** @type {HTMLInputElement} */ (it).labels?.length)).length;
  });
  assert.equal(unnamed, 0, "every field has a label");
  mock.send({ event: "failed", node: member(1).node, name: "bob" });
  await page.getByRole("status").filter({ hasText: "bob has failed" }).waitFor();
  await page.close();
  await mock.stop();
});

test("of a process that has ended, the page says only that it does not answer", { skip: SKIP }, async () => {
  for (const joinAttempts of [[], [{ address: "tcp://10.0.0.9:7946", reason: "no answer" }]]) {
    // A process is not ready while it leaves.
    const mock = Object.assign(new Mock(), { metrics: "rumormill_ready 0\n", joinAttempts });
    const { page } = await open(browser, await mock.start());
    const attention = page.locator("#attention li > span");
    await attention.filter({ hasText: /takes no work|cannot join/ }).waitFor();
    mock.setDown(true);
    await attention.filter({ hasText: "does not answer" }).waitFor();
    assert.deepEqual(await attention.allTextContents(), ["member-0 does not answer on /metrics."]);
    await page.close();
    await mock.stop();
  }
});

test("no long word makes the page wider than a phone", { skip: SKIP }, async () => {
  const mock = new Mock();
  const word = "W".repeat(200);
  const failures = [{ address: word, reason: word }];
  const long = { name: word, tags: { [word]: word }, addresses: [word] };
  mock.members = [member(0, long), member(1, { ...long, through: member(0).node }), member(2, { ...long, standing: "failed", failures })];
  mock.others = [mock.members.map((it, index) => ({ ...it, self: index === 1 }))];
  mock.topics = () => [topic(word, 1, { blocked: true })];
  mock.refusals = [{ address: word, node: null, by_peer: false, reason: word, count: 1, age_seconds: 1 }];
  mock.history = [{ event: "failed", at_ms: 1, node: member(2).node, name: word }];
  const { page } = await open(browser, await mock.start(), { viewport: { width: 320, height: 640 } });
  for (const part of ["#subtitle", "#attention", "#events", "#members-rows", "#topics-rows", "#refusals-rows"]) {
    await page.locator(part, { hasText: "WWW" }).waitFor({ state: "attached" });
  }
  await page.locator("#views", { hasText: "see it differently" }).waitFor();
  // A section is laid out only when it is in sight.
  for (const section of await page.locator("section:visible").all()) {
    await section.scrollIntoViewIfNeeded();
    assert.equal(await section.evaluate((it) => it.scrollWidth - it.clientWidth), 0, String(await section.getAttribute("id")));
  }
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 320);
  await page.close();
  await mock.stop();
});

test("a node that is in its cluster and not ready has no problem with joining", { skip: SKIP }, async () => {
  const joinAttempts = [{ address: "tcp://10.0.0.9:7946", reason: "no answer" }];
  const mock = Object.assign(new Mock(), { metrics: "rumormill_ready 0\n", joinAttempts, hasJoined: true });
  const { page } = await open(browser, await mock.start());
  const attention = page.locator("#attention li > span");
  await attention.first().waitFor();
  assert.deepEqual(await attention.allTextContents(), ["member-0 listens, but takes no work in its cluster."]);
  await page.close();
  await mock.stop();
});
