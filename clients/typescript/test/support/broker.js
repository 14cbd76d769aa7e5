// Starts the program `rumormill` as a broker, for tests.

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

const repository = fileURLToPath(new URL("../../../..", import.meta.url));
const target = resolve(repository, process.env.CARGO_TARGET_DIR ?? "target");
const PROGRAM = process.env.RUMORMILL ?? program("rumormill");

/** Returns the path of a program that cargo has built. */
export function program(name) {
  return join(target, "debug", name);
}

/** Why tests with a broker cannot run, or `false`. With `CI=true` they run, and fail. */
export const noBroker = missing(PROGRAM, "build it with `cargo build --bin rumormill`");

/** Returns a reason to skip if a file is missing. */
export function missing(file, hint) {
  return existsSync(file) || process.env.CI === "true" ? false : `there is no ${file}: ${hint}`;
}

/** Echoes messages at an address until the end of the test `t`. Returns the address as bound. */
export async function serve(t, address) {
  const running = spawn(PROGRAM, ["serve", address], { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => running.kill("SIGKILL"));
  for await (const line of createInterface(running.stdout)) {
    if (line.startsWith("listening on ")) {
      running.stdout.resume();
      return line.replace("listening on ", "");
    }
  }
  throw new Error("the program has ended");
}

/** A running broker. */
export class Broker {
  #process;
  #folder;
  #args;
  #listen;
  /** The addresses at which it listens. */
  addresses = [];

  /** Returns a folder that is removed at the end of the test `t`. */
  static async folder(t) {
    const folder = await mkdtemp(join(tmpdir(), "rumormill-"));
    t.after(() => rm(folder, { force: true, recursive: true }));
    return folder;
  }

  /** Starts a broker with `--set` for each setting and further `args`, and stops it at the end of the test `t`. */
  static async start(t, { listen = ["tcp://127.0.0.1:0"], topics = ["t", "q:queue"], set = [], args = [] } = {}) {
    const broker = new Broker();
    broker.#folder = await Broker.folder(t);
    broker.#args = [...topics.flatMap((topic) => ["--topic", topic]), ...set.flatMap((it) => ["--set", it]), ...args];
    t.after(() => broker.kill());
    broker.#listen = listen.map((address) => address.replace("FOLDER", broker.#folder));
    await broker.#run(broker.#listen);
    return broker;
  }

  /** Returns its address with this scheme. */
  address(scheme = "tcp") {
    return this.addresses.find((address) => address.startsWith(`${scheme}://`));
  }

  /** Starts it again, at the same addresses. */
  async restart() {
    await this.kill();
    const again = (listen) => `${this.address(listen.split(":")[0]).split("?")[0]}${new URL(listen).search}`;
    await this.#run(this.#listen.map(again));
  }

  /** Ends it without a farewell, unless another signal is given. */
  async kill(signal = "SIGKILL") {
    const running = this.#process;
    if (running && running.exitCode === null && running.signalCode === null) {
      const ended = new Promise((resolve) => running.once("exit", resolve));
      running.kill(signal);
      await ended;
    }
  }

  /** Lets it do nothing, until it is killed. */
  pause() {
    this.#process.kill("SIGSTOP");
  }

  async #run(listen) {
    const admin = join(this.#folder, "admin.sock");
    const args = ["broker", "--admin", admin, ...listen.flatMap((it) => ["--listen", it]), ...this.#args];
    const running = spawn(PROGRAM, args, { stdio: ["ignore", "pipe", "pipe"] });
    this.#process = running;
    let errors = "";
    running.stderr.on("data", (text) => {
      errors += text;
    });
    const addresses = [];
    for await (const line of createInterface(running.stdout)) {
      if (line === "ready") {
        running.stdout.resume();
        this.addresses = addresses;
        return;
      }
      addresses.push(line.replace("listening on ", ""));
    }
    throw new Error(`the broker has ended: ${errors}`);
  }
}
