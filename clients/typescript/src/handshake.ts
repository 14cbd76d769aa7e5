// The client's side of the handshake.

import { timeoutOf } from "./address.js";
import type { Conn, ConnHandler, Dial } from "./conn.js";
import { asError, ConnectError, RefusedError } from "./errors.js";
import { formatNodeId, parseNodeId } from "./node-id.js";
import { isSignedByBroker, type Parties, publicBytes, signAsClient } from "./proof.js";
import { decode, type Welcome } from "./wire/broker-frame.js";
import { hello, NONCE_LENGTH, prove, withPulls } from "./wire/client-frame.js";

export interface HandshakeOptions {
  readonly key: CryptoKeyPair | undefined;
  readonly expectBroker: string | undefined;
  readonly maxFrame: number;
  readonly connectTimeout: number;
}

/** A conn after the handshake. */
export interface Established {
  readonly url: string;
  readonly conn: Conn;
  /** The length of the longest frame that the broker accepts. */
  readonly maxFrame: number;
  readonly publishWindow: number;
  readonly idleMs: number;
  /** Hands over what happens on the conn from now on. */
  attach(handler: ConnHandler): void;
}

/** Connects to the first broker that answers. The addresses are tried in turn. Throws a {@link ConnectError}. */
export async function connectAny(
  dial: Dial,
  urls: readonly string[],
  options: HandshakeOptions,
  signal: AbortSignal,
): Promise<Established> {
  const failures = [];
  for (const url of urls) {
    const limit = url === urls.at(-1) ? options.connectTimeout : timeoutOf(url, options.connectTimeout);
    const timeout = AbortSignal.timeout(limit);
    try {
      return await connect(dial, url, options, AbortSignal.any([signal, timeout]));
    } catch (thrown) {
      signal.throwIfAborted();
      const late = `it did not answer within ${limit} ms`;
      failures.push({ url, error: timeout.aborted ? new Error(late) : asError(thrown) });
    }
  }
  throw new ConnectError(failures);
}

async function connect(dial: Dial, url: string, options: HandshakeOptions, signal: AbortSignal): Promise<Established> {
  const { key, maxFrame } = options;
  const client = key && (await publicBytes(key));
  const reply = new Reply(signal);
  const conn = await dial(url, { handler: reply, maxFrame, signal });
  try {
    const clientNonce = withPulls(crypto.getRandomValues(new Uint8Array(NONCE_LENGTH)));
    conn.send(hello(clientNonce, client));
    const welcome = await reply.welcome;
    const broker = welcome.broker?.node;
    const parties = { client, broker, clientNonce, brokerNonce: welcome.nonce };
    await checkBroker(options.expectBroker, welcome, parties);
    if (key) {
      conn.send(prove(await signAsClient(key, parties)));
    }
    return {
      url,
      conn,
      maxFrame: welcome.maxFrame,
      publishWindow: welcome.publishWindow,
      idleMs: Math.max(welcome.idleMs, MIN_IDLE_MS),
      attach: (handler) => reply.attach(handler),
    };
  } catch (thrown) {
    conn.close();
    throw thrown;
  }
}

async function checkBroker(expected: string | undefined, { broker }: Welcome, parties: Parties): Promise<void> {
  if (expected === undefined) {
    return;
  }
  const isExpected = broker && formatNodeId(broker.node) === formatNodeId(parseNodeId(expected));
  const node = broker && Uint8Array.from(broker.node);
  const signature = broker && Uint8Array.from(broker.signature);
  if (!isExpected || !node || !signature || !(await isSignedByBroker(signature, { ...parties, broker: node }))) {
    throw new Error(`the broker is not proven to be ${expected}`);
  }
}

/** Waits for the Welcome. The broker sends nothing else before the client's next frame. */
class Reply implements ConnHandler {
  readonly welcome: Promise<Welcome>;
  #resolve: (welcome: Welcome) => void = () => {};
  #reject: (error: Error) => void = () => {};
  #next: ConnHandler | undefined;
  #lost: Error | undefined;

  constructor(signal: AbortSignal) {
    this.welcome = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    // The dial may fail before anything waits for the Welcome.
    this.welcome.catch(() => {});
    signal.addEventListener("abort", () => this.#reject(asError(signal.reason)), { once: true });
  }

  attach(handler: ConnHandler): void {
    this.#next = handler;
    const lost = this.#lost;
    if (lost) {
      queueMicrotask(() => handler.onLost(lost));
    }
  }

  onFrame(bytes: Uint8Array): void {
    if (this.#next) {
      this.#next.onFrame(bytes);
      return;
    }
    try {
      const frame = decode(bytes);
      if (frame.kind === "welcome") {
        this.#resolve(frame);
      } else if (frame.kind === "refused") {
        this.#reject(new RefusedError(frame.reason, frame.text));
      } else {
        this.#reject(new Error("no broker answers there: the reply to a Hello is not a Welcome"));
      }
    } catch (cause) {
      this.#reject(new Error(`no broker answers there: ${asError(cause).message}`, { cause }));
    }
  }

  onDrain(): void {
    this.#next?.onDrain();
  }

  onLost(error: Error): void {
    this.#lost = error;
    this.#reject(error);
    this.#next?.onLost(error);
  }
}

/** The minimum for a broker's idle timeout. */
const MIN_IDLE_MS = 100;
