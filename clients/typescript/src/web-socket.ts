// The transport of browsers: their own WebSocket.

import { type Conn, type Dial, type DialOptions, MAX_UNSENT_BYTES, tooLong } from "./conn.js";

/** The subprotocol that clients offer. */
export const SUBPROTOCOL = "rumormill";

/** Returns the URL of an address whose path may be in the option `path`, as listeners print it. */
export function withPathOption(address: string): string {
  const url = new URL(address);
  const path = url.searchParams.get("path");
  if (path === null || url.pathname !== "/") return address;
  url.pathname = path;
  url.searchParams.delete("path");
  return url.href;
}

/** Opens a conn with the WebSocket of the browser. */
export const dialWebSocket: Dial = (url, options) =>
  new Promise((resolve, reject) => {
    const socket = new WebSocket(withPathOption(url), SUBPROTOCOL);
    const giveUp = () => {
      socket.close();
      reject(options.signal.reason);
    };
    const fail = ({ code, reason }: CloseEvent) => {
      options.signal.removeEventListener("abort", giveUp);
      // Browsers tell pages no more, so that these cannot scan a network.
      const page = globalThis.location?.origin;
      const details = reason || `code ${code}; there is no broker, or its \`origins\` do not list ${page}`;
      reject(new Error(`the WebSocket could not be opened (${details})`));
    };
    options.signal.addEventListener("abort", giveUp);
    socket.binaryType = "arraybuffer";
    socket.onclose = fail;
    socket.onopen = () => {
      options.signal.removeEventListener("abort", giveUp);
      resolve(new BrowserConn(socket, options));
    };
  });

class BrowserConn implements Conn {
  readonly #socket: WebSocket;
  readonly #options: DialOptions;
  #drainTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(socket: WebSocket, options: DialOptions) {
    this.#socket = socket;
    this.#options = options;
    socket.onmessage = ({ data }) => this.#receive(data);
    socket.onclose = ({ code, reason }) => {
      this.#end(new Error(`the conn was closed (${reason || `code ${code}`})`));
    };
  }

  get isBusy(): boolean {
    return this.#socket.bufferedAmount > MAX_UNSENT_BYTES;
  }

  send(frame: Uint8Array<ArrayBuffer>): void {
    this.#socket.send(frame);
    if (this.isBusy) {
      this.#drainTimer ??= setTimeout(() => this.#checkDrained(), DRAIN_INTERVAL_MS);
    }
  }

  close(): void {
    clearTimeout(this.#drainTimer);
    this.#socket.onmessage = null;
    this.#socket.onclose = null;
    this.#socket.close();
  }

  #receive(data: unknown): void {
    if (!(data instanceof ArrayBuffer)) {
      this.#end(new Error("no broker answers there: it sent text"));
    } else if (data.byteLength > this.#options.maxFrame) {
      this.#end(new Error(tooLong(data.byteLength, this.#options.maxFrame)));
    } else {
      this.#options.handler.onFrame(new Uint8Array(data));
    }
  }

  /** A WebSocket has no event for this. */
  #checkDrained(): void {
    this.#drainTimer = undefined;
    if (this.isBusy) {
      this.#drainTimer = setTimeout(() => this.#checkDrained(), DRAIN_INTERVAL_MS);
    } else {
      this.#options.handler.onDrain();
    }
  }

  #end(error: Error): void {
    this.close();
    this.#options.handler.onLost(error);
  }
}

const DRAIN_INTERVAL_MS = 10;
