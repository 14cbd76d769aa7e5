// The transport of browsers over QUIC: WebTransport.

import { ByteQueue, concat } from "./byte-queue.js";
import { type Conn, type Dial, type DialOptions, MAX_UNSENT_BYTES } from "./conn.js";
import { asError } from "./errors.js";
import { type Framing, lengthPrefix } from "./framing.js";

/** Opens a conn to `wt://host:port`. */
export const dialWebTransport: Dial = async (url, options) => {
  const session = await openSession(url, options.signal);
  const giveUp = () => session.close();
  options.signal.addEventListener("abort", giveUp);
  try {
    return new WebTransportConn(session, await session.createBidirectionalStream(), options);
  } finally {
    options.signal.removeEventListener("abort", giveUp);
  }
};

/** Opens a session. The address has the hashes of the listener's certificates, or the browser knows their authority. */
export async function openSession(url: string, signal?: AbortSignal): Promise<WebTransport> {
  if (typeof WebTransport === "undefined") {
    throw new Error("there is no WebTransport here; use an address with ws:// or wss://");
  }
  signal?.throwIfAborted();
  const session = sessionOf(new URL(url));
  const giveUp = () => session.close();
  signal?.addEventListener("abort", giveUp);
  try {
    await session.ready;
    signal?.throwIfAborted();
    return session;
  } catch (thrown) {
    signal?.throwIfAborted();
    // Browsers tell pages no more, so that these cannot scan a network.
    const page = globalThis.location?.origin;
    const causes = `no broker answers, its \`origins\` do not list ${page}, or the address is old`;
    throw new Error(`the WebTransport could not be opened (${asError(thrown).message}; ${causes})`);
  } finally {
    signal?.removeEventListener("abort", giveUp);
  }
}

function sessionOf({ host, pathname, searchParams }: URL): WebTransport {
  const hashes = searchParams.get("cert_hash")?.split(",") ?? [];
  const serverCertificateHashes = hashes.map((hash) => ({ algorithm: "sha-256", value: bytesOfHex(hash) }));
  const query = searchParams.get("datagrams") === "true" ? "?datagrams=true" : "";
  const url = `https://${host}${searchParams.get("path") ?? (pathname || "/")}${query}`;
  return new WebTransport(url, hashes.length > 0 ? { serverCertificateHashes } : {});
}

const bytesOfHex = (text: string): Uint8Array<ArrayBuffer> =>
  Uint8Array.from(text.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16));

class WebTransportConn implements Conn {
  readonly #session: WebTransport;
  readonly #writer: WritableStreamDefaultWriter<Uint8Array>;
  readonly #framing: Framing;
  readonly #handler: DialOptions["handler"];
  readonly #received = new ByteQueue();
  #unsent = 0;
  #isOver = false;

  constructor(session: WebTransport, stream: WebTransportBidirectionalStream, { handler, maxFrame }: DialOptions) {
    this.#session = session;
    this.#writer = stream.writable.getWriter();
    this.#framing = lengthPrefix(maxFrame);
    this.#handler = handler;
    void this.#read(stream.readable.getReader());
  }

  get isBusy(): boolean {
    return this.#unsent > MAX_UNSENT_BYTES;
  }

  send(frame: Uint8Array): void {
    const bytes = concat(this.#framing.encode(frame));
    this.#unsent += bytes.length;
    // If the conn is lost, its reader says why.
    this.#writer.write(bytes).then(
      () => this.#onSent(bytes.length),
      () => {},
    );
  }

  close(): void {
    if (!this.#isOver) {
      this.#isOver = true;
      const end = () => this.#session.close();
      const timer = setTimeout(end, CLOSE_TIMEOUT_MS);
      this.#writer
        .close()
        .catch(() => {})
        .finally(() => {
          clearTimeout(timer);
          end();
        });
    }
  }

  async #read(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void> {
    try {
      for (let { done, value } = await reader.read(); !done && value; { done, value } = await reader.read()) {
        this.#received.push(value);
        for (let frame = this.#next(); frame; frame = this.#next()) {
          this.#handler.onFrame(frame);
        }
      }
      this.#lose(new Error("the broker closed the conn"));
    } catch (thrown) {
      this.#lose(asError(thrown));
    }
  }

  #next(): Uint8Array | undefined {
    return this.#isOver ? undefined : this.#framing.decode(this.#received);
  }

  #onSent(bytes: number): void {
    const wasBusy = this.isBusy;
    this.#unsent -= bytes;
    if (wasBusy && !this.isBusy && !this.#isOver) {
      this.#handler.onDrain();
    }
  }

  #lose(error: Error): void {
    if (!this.#isOver) {
      this.#isOver = true;
      this.#session.close();
      this.#handler.onLost(error);
    }
  }
}

const CLOSE_TIMEOUT_MS = 1000;
