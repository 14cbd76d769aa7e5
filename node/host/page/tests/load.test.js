// The work of the page stays bounded with a large and busy cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SKIP, launch, open } from "./browser.js";
import { Mock, member, topic } from "./mock.js";

test("1,000 members, 1,000 topics and a flood of events change the page in place", { skip: SKIP }, async (t) => {
  const mock = new Mock();
  const members = Array.from({ length: 1000 }, (_, index) => member(index));
  mock.members = members;
  mock.topics = () => Array.from({ length: 1000 }, (_, index) => topic(`topic-${index}`, (Date.now() / 100) * index));
  t.after(() => Mock.stopAll());
  const browser = await launch();
  t.after(() => browser.close());
  const { page, problems } = await open(browser, await mock.start());
  for (const last of ["#members-rows tr >> nth=99", "#topics-rows tr >> nth=99", "#picture .dots path >> nth=999"]) {
    await page.locator(last).waitFor({ state: "attached" });
  }
  await mock.connected();
  // Elements are counted instead of time, which depends on the machine. A page that redraws its tables or
  // its picture removes thousands.
  const removed = await page.evaluateHandle(() => {
    const counter = { elements: 0 };
    const count = (/** @type {MutationRecord} */ record) => {
      for (const node of record.removedNodes) if (node instanceof Element) counter.elements += 1 + node.querySelectorAll("*").length;
    };
    new MutationObserver((records) => records.forEach(count)).observe(document.body, { childList: true, subtree: true });
    return counter;
  });
  for (let round = 1; round <= 3; round += 1) {
    for (const subject of members.slice(200 * round - 199, 200 * round + 1)) {
      subject.standing = "suspected";
      mock.send({ event: "suspected", node: subject.node, name: subject.name, by: member(1).node });
    }
    await page.locator("#figures").getByText(`${1000 - 200 * round} of 1,000`).waitFor();
  }
  await page.locator("#events tr >> nth=99").waitFor({ state: "attached" });
  const elements = await removed.evaluate((counter) => counter.elements);
  assert.ok(elements < 200, `${elements} elements were removed`);
  const all = await page.locator("*").count();
  assert.ok(all < 10_000, `the page has ${all} elements`);
  assert.deepEqual(problems, []);
});
