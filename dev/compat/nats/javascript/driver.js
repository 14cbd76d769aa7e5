// The transcript, and requests to `compare.py`.

import { createInterface } from "node:readline";

const input = createInterface({ input: process.stdin });
const replies = input[Symbol.asyncIterator]();

// Not `console.log`, whose output depends on the variables for colours.
export const print = (line) => process.stdout.write(`${line}\n`);
export const close = () => input.close();

/** Sends a request, and returns the port of the server. */
export async function control(request) {
  print(`!${request}`);
  return Number((await replies.next()).value);
}
