// The programs of the README print what their comments say.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Broker, noBroker } from "./support/broker.js";

// In its folder, the package is found by its name.
const cwd = fileURLToPath(new URL("..", import.meta.url));
const readme = readFileSync(new URL("../README.md", import.meta.url), "utf8");
const programs = [...readme.matchAll(/^```js\n(.*?)^```$/gms)].map(([, code]) => code);

test("the programs of the README print what they say", { skip: noBroker }, async (t) => {
  assert.notEqual(programs.length, 0);
  const commands = [...readme.matchAll(/^rumormill broker (.*?) --listen /gm)].map(([, args]) => args);
  assert.equal(new Set(commands).size, 1, "the commands differ only in their addresses");
  const broker = await Broker.start(t, { listen: ["ws://127.0.0.1:0"], topics: [], args: commands[0].split(" ") });
  for (const program of programs) {
    const expected = [...program.matchAll(/console\.log\(.*\); \/\/ (.*)/g)].map(([, line]) => `${line}\n`);
    const code = program.replace("ws://127.0.0.1:4323", broker.address("ws"));
    const args = ["--input-type=module", "--eval", code];
    const env = { ...process.env, NO_COLOR: "1", FORCE_COLOR: undefined };
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, env, timeout: 60_000 });
    assert.notEqual(expected.length, 0);
    assert.equal(stdout, expected.join(""));
  }
});
