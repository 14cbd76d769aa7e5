// Datagrams, for messages that are worthless when they are late.

import { openSession } from "./web-transport.js";

/**
 * A conn of a browser whose messages are datagrams: each arrives whole or not at all, and they may overtake each other.
 * It needs a listener with `datagrams=true`. The broker has none, since its topics lose nothing silently.
 *
 * It is an async iterator of what arrives. The loop ends when the conn is closed, and throws if it is lost.
 */
export class DatagramConn implements AsyncIterable<Uint8Array> {
  readonly #session: WebTransport;
  readonly #writer: WritableStreamDefaultWriter<Uint8Array>;

  private constructor(session: WebTransport) {
    this.#session = session;
    // The specification has replaced `writable`. Safari has only its successor, and older browsers lack that.
    const datagrams: Datagrams = session.datagrams;
    this.#writer = (datagrams.createWritable?.() ?? datagrams.writable).getWriter();
  }

  /** Connects to an address such as `wt://host:port?cert_hash=...&datagrams=true`. */
  static async connect(url: string, options: { readonly signal?: AbortSignal } = {}): Promise<DatagramConn> {
    return new DatagramConn(await openSession(url, options.signal));
  }

  /** Sends a message of at most 1,149 bytes. Resolves when there is room for the next one. */
  async send(message: Uint8Array): Promise<void> {
    if (message.length > MAX_DATAGRAM) {
      throw new RangeError(`the message has ${message.length} bytes; a datagram has room for ${MAX_DATAGRAM}`);
    }
    await this.#writer.write(message);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    const reader: ReadableStreamDefaultReader<Uint8Array> = this.#session.datagrams.readable.getReader();
    try {
      for (let { done, value } = await reader.read(); !done && value; { done, value } = await reader.read()) {
        yield value;
      }
    } finally {
      reader.releaseLock();
    }
  }

  close(): void {
    this.#session.close();
  }
}

interface Datagrams {
  readonly writable: WritableStream<Uint8Array>;
  createWritable?(): WritableStream<Uint8Array>;
}

const MAX_DATAGRAM = 1149;
