// The test vectors of docs/reference/wire.md, which the tests in Rust check, too.

import { readFileSync } from "node:fs";

const page = readFileSync(new URL("../../../../docs/reference/wire.md", import.meta.url), "utf8");
const [, section] = page.split("\n## Broker\n");
const rows = section.split("\n").map((line) => /^([A-Z][A-Za-z ]+): ([0-9a-f]+)$/.exec(line));

/** Bytes by name. */
export const vectors = new Map(rows.filter(Boolean).map(([, name, hex]) => [name, Buffer.from(hex, "hex")]));
