// Runs the program for tests.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** @import { AddressInfo } from "node:net" */
/** @import { TestContext } from "node:test" */

const TARGET = process.env["CARGO_TARGET_DIR"] ?? fileURLToPath(new URL("../../../../target", import.meta.url));
const PROGRAM = process.env["RUMORMILL"] ?? join(TARGET, "debug", "rumormill");
/** The program of nodes and brokers, which may be that of the last release. */
const SERVER = process.env["RUMORMILL_SERVER"] ?? PROGRAM;

/** Why tests with the program are skipped here, or false. */
export const NO_PROGRAM = process.env["CI"] !== "true" && !existsSync(PROGRAM) ? `there is no ${PROGRAM}: run \`cargo build\`` : false;

/**
 * Returns a function that runs the program until the end of a test.
 * @param {TestContext} t
 */
export function runner(t) {
  return (/** @type {string[]} */ ...args) => {
    const child = spawn(["node", "broker"].includes(args[0] ?? "") ? SERVER : PROGRAM, args, { stdio: ["ignore", "pipe", "inherit"] });
    t.after(() => child.kill("SIGKILL"));
    return { child, lines: createInterface({ input: child.stdout })[Symbol.asyncIterator]() };
  };
}

/** The processes and the files of one test. */
export class Machine {
  #run;
  #folder;

  /** @param {TestContext} t */
  static async of(t) {
    const folder = await mkdtemp(join(tmpdir(), "rumormill-page-"));
    t.after(() => rm(folder, { recursive: true, force: true, maxRetries: 10 }));
    return new Machine(t, folder);
  }

  /**
   * @param {TestContext} t
   * @param {string} folder
   */
  constructor(t, folder) {
    this.#run = runner(t);
    this.#folder = folder;
  }

  /**
   * Returns the path of a file. The admin socket of a node or a broker has its name.
   * @param {string} name
   */
  path(name) {
    return join(this.#folder, name);
  }

  /**
   * Writes a file with a token, and returns its path.
   * @param {string} name
   * @param {string} token
   */
  async token(name, token) {
    await writeFile(this.path(name), token, { mode: 0o600 });
    return this.path(name);
  }

  /**
   * Starts a node, which joins alice.
   * @param {string} name
   * @param {string[]} more
   */
  node(name, ...more) {
    const seed = name === "alice" ? [] : ["--join", `unix://${this.path("alice.conn")}`];
    const listen = ["--listen", `unix://${this.path(`${name}.conn`)}`];
    return this.serve(name, "node", "--cluster", "page", "--open", "--name", name, ...listen, ...seed, ...more);
  }

  /**
   * Starts a node or a broker, and waits until its admin API answers.
   * @param {string} name
   * @param {string[]} args
   */
  async serve(name, ...args) {
    const { child } = this.#run(...args, "--admin", this.path(name));
    while ((await this.exitCode("status", "--admin", this.path(name))) !== 0) {
      assert.equal(child.exitCode, null, `${name} has ended`);
      await setTimeout(50);
    }
    return child;
  }

  /**
   * Runs a command, which has to succeed, against a node or a broker.
   * @param {string} name
   * @param {string[]} args
   */
  async ask(name, ...args) {
    assert.equal(await this.exitCode(...args, "--admin", this.path(name)), 0, args[0]);
  }

  /** @param {string[]} args */
  async exitCode(...args) {
    return (await once(this.#run(...args).child, "exit"))[0];
  }

  /**
   * Starts a dashboard, and returns its address.
   * @param {string[]} args
   */
  async dashboard(...args) {
    return String((await this.#run("dashboard", ...args).lines.next()).value);
  }
}

/** Returns an address that the system has chosen. A node does not print the port of its admin API. */
export async function freeAddress() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = /** @type {AddressInfo} */ (server.address());
  await once(server.close(), "close");
  return `127.0.0.1:${port}`;
}
