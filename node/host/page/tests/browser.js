// Finds a browser, and opens pages in it.

import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import { chromium } from "playwright-core";

/** @import { Browser, Page } from "playwright-core" */

/** The path of Chromium, or null if there is none. */
export const CHROMIUM = find(["chromium", "chromium-browser", "google-chrome"]);

if (CHROMIUM === null && process.env["CI"] === "true") {
  throw new Error("no chromium is on the PATH, and CI=true forbids to skip the tests that need it");
}

/** Why browser tests are skipped here, or false. */
export const SKIP = CHROMIUM === null ? "no chromium is on the PATH" : false;

/**
 * @returns {Promise<Browser>}
 */
export function launch() {
  const args = ["--disable-quic", "--disable-component-update", "--disable-background-networking", "--disable-sync"];
  return chromium.launch({ executablePath: CHROMIUM ?? "", args });
}

/**
 * Opens a page that fails the test if it breaks its security policy or throws.
 * @param {{ newPage(options?: object): Promise<Page> }} browser or one of its contexts
 * @param {string} url
 * @param {Parameters<Browser["newPage"]>[0]} [options]
 * @returns {Promise<{ page: Page, problems: string[] }>}
 */
export async function open(browser, url, options) {
  const page = await browser.newPage(options);
  // Long enough for a busy machine.
  page.setDefaultTimeout(120_000);
  const problems = /** @type {string[]} */ ([]);
  page.on("pageerror", (error) => problems.push(String(error)));
  page.on("console", (message) => {
    if (message.text().includes("Content Security Policy")) problems.push(message.text());
  });
  await page.goto(url);
  return { page, problems };
}

/**
 * @param {string[]} names
 * @returns {string | null}
 */
function find(names) {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  for (const path of names.flatMap((name) => folders.map((folder) => join(folder, name)))) {
    try {
      accessSync(path, constants.X_OK);
      return path;
    } catch {
      // It is not there.
    }
  }
  return null;
}
