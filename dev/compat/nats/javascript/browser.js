// Runs the scenarios in Chromium, over WebSocket, and prints what happens. `compare.py` runs it.

import { once } from "node:events";
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { chromium } from "playwright-core";
import * as driver from "./driver.js";

const entryPoints = [fileURLToPath(new URL("page.js", import.meta.url))];
const bundle = await build({
  entryPoints,
  bundle: true,
  write: false,
  keepNames: true,
  external: ["crypto", "node:*"],
});
// A page from the loopback may connect to the loopback without asking the user.
const site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end()).listen(
  0,
  "127.0.0.1",
);
await once(site, "listening");
const args = ["--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
try {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  await page.exposeFunction("driverPrint", driver.print);
  await page.exposeFunction("driverControl", driver.control);
  await page.goto(`http://127.0.0.1:${site.address().port}`);
  await page.addScriptTag({ content: bundle.outputFiles[0].text });
  await page.evaluate(() => globalThis.runScenarios());
} finally {
  await browser.close();
  site.close();
  driver.close();
}
