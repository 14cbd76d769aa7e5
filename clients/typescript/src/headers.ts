// The headers of a message. On the wire, each is a line that ends with CR LF.

/** Headers to publish: an object, or pairs if a name comes several times. */
export type HeadersInit = Readonly<Record<string, string>> | Iterable<readonly [name: string, value: string]>;

/** The headers of a message that has arrived: names with values, in order. */
export class MessageHeaders implements Iterable<[name: string, value: string]> {
  readonly #bytes: Uint8Array;

  /** @internal */
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Returns the first value of a name, which is compared without regard to case. */
  get(name: string): string | undefined {
    return [...this].find(([other]) => other.toLowerCase() === name.toLowerCase())?.[1];
  }

  *[Symbol.iterator](): Iterator<[name: string, value: string]> {
    for (const line of new TextDecoder().decode(this.#bytes).split("\n")) {
      const colon = line.indexOf(":");
      if (colon >= 0) {
        yield [line.slice(0, colon), line.slice(colon + 1).trim()];
      }
    }
  }
}

/** Returns headers as they are sent. Throws a `TypeError`. */
export function encodeHeaders(headers: HeadersInit): Uint8Array {
  const pairs = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
  const lines = pairs.map(([name, value]) => {
    if (!/^[^\p{White_Space}\p{Cc}:]+$/u.test(name)) {
      throw new TypeError("the name of a header is empty, or has white space, a control character or a colon");
    }
    if (/[\r\n]/.test(value)) {
      throw new TypeError(`the value of the header ${name} has a line break`);
    }
    return `${name}: ${value}\r\n`;
  });
  return new TextEncoder().encode(lines.join(""));
}
