// The script of the page that `browser.js` opens. It uses a server over WebSocket.

import { wsconnect } from "@nats-io/nats-core";
import { attempt, log, platform, run, start } from "./helpers.js";
import { runAll } from "./scenarios.js";

globalThis.runScenarios = async () => {
  Object.assign(platform, {
    print: globalThis.driverPrint,
    control: globalThis.driverControl,
    start: (setup) => globalThis.driverControl(`start ${setup} websocket`),
    dial: (port, options) => wsconnect({ servers: `ws://127.0.0.1:${port}`, ignoreClusterUpdates: true, ...options }),
  });
  await runAll();
  await run("tls", async () => {
    const port = await start("tls");
    log(await attempt(port, { servers: `wss://127.0.0.1:${port}` }));
  });
};
