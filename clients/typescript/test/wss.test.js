// WebSocket over TLS, with a certificate as web servers have them.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Broker, noBroker } from "./support/broker.js";
import { noBrowser, openPage, servePages } from "./support/browser.js";

const run = promisify(execFile);

/** Starts a broker with a certificate for 127.0.0.1. Returns its address, and the file of the certificate. */
async function start(t, origin) {
  const folder = await Broker.folder(t);
  const [cert, key] = [`${folder}/cert.pem`, `${folder}/key.pem`];
  const names = ["-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1"];
  const kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"];
  await run("openssl", ["req", "-x509", ...kind, "-nodes", "-keyout", key, "-out", cert, "-days", "2", ...names]);
  const broker = await Broker.start(t, {
    listen: [`wss://127.0.0.1:0?cert=${cert}&key=${key}&origins=${origin}`],
    args: ["--open"],
  });
  return { address: broker.address("wss"), cert };
}

test("Node.js connects with the authorities that it is told of", { skip: noBroker }, async (t) => {
  const { address, cert } = await start(t, "http://localhost");
  const program = `
    import { connect } from "${new URL("../dist/node.js", import.meta.url)}";
    const client = await connect("${address}");
    console.log((await client.publishAcknowledged("t", "x")).seq);
    await client.close();`;
  const args = ["--input-type=module", "--eval", program];
  const { stdout } = await run(process.execPath, args, { env: { ...process.env, NODE_EXTRA_CA_CERTS: cert } });
  assert.equal(stdout, "1\n");
  await assert.rejects(run(process.execPath, args), {
    stderr: /no broker could be reached: wss:.*self-signed certificate/,
  });
});

test("a page connects if the browser accepts the certificate", { skip: noBroker || noBrowser }, async (t) => {
  const origin = await servePages(t);
  const { address } = await start(t, origin);
  const publish = async (url) => {
    const { connect } = await import("/dist/index.js");
    const client = await connect(url);
    return (await client.publishAcknowledged("t", "x")).seq;
  };
  const page = await openPage(t, origin, ["--ignore-certificate-errors"]);
  assert.equal(await page.evaluate(publish, address), 1);
  const careful = await openPage(t, origin);
  await assert.rejects(careful.evaluate(publish, address), /no broker could be reached/);
});
