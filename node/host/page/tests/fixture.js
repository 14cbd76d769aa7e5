// One browser for the tests of a file, and a page for each test.

import assert from "node:assert/strict";
import { after, before } from "node:test";
import { SKIP, launch, open } from "./browser.js";

/** @import { TestContext } from "node:test" */
/** @import { Browser, Page } from "playwright-core" */
/** @import { Mock } from "./mock.js" */

/** @type {Browser} */
let browser;

before(async () => {
  if (SKIP === false) browser = await launch();
});
after(() => browser?.close());

/**
 * Starts a mock and opens its page, both until the end of the test. The test fails if the page throws.
 * @param {TestContext} t
 * @param {Mock} mock
 * @returns {Promise<Page>}
 */
export async function pageOf(t, mock) {
  const url = await mock.start();
  t.after(() => mock.stop());
  return pageAt(t, url);
}

/**
 * Opens a page until the end of the test, which fails if the page throws.
 * @param {TestContext} t
 * @param {string} url
 * @returns {Promise<Page>}
 */
export async function pageAt(t, url) {
  const { page, problems } = await open(browser, url);
  t.after(async () => {
    await page.close();
    assert.deepEqual(problems, []);
  });
  return page;
}

/**
 * Starts a mock and opens its page in several tabs, which share their connections to a server.
 * @param {TestContext} t
 * @param {Mock} mock
 * @param {number} count
 * @returns {Promise<Page[]>}
 */
export async function tabsOf(t, mock, count) {
  const url = await mock.start();
  t.after(() => mock.stop());
  const context = await browser.newContext();
  t.after(() => context.close());
  const tabs = [];
  while (tabs.length < count) {
    const { page, problems } = await open(context, url);
    t.after(() => assert.deepEqual(problems, []));
    tabs.push(page);
  }
  return tabs;
}
