// A conn over a socket of Node.js, with any framing.

import type { Socket } from "node:net";
import { ByteQueue } from "../byte-queue.js";
import { type Conn, type DialOptions, MAX_UNSENT_BYTES } from "../conn.js";
import { asError } from "../errors.js";
import type { Framing } from "../framing.js";

export class SocketConn implements Conn {
  readonly #socket: Socket;
  readonly #framing: Framing;
  readonly #handler: DialOptions["handler"];
  readonly #received = new ByteQueue();
  #isOver = false;

  constructor(socket: Socket, framing: Framing, handler: DialOptions["handler"]) {
    this.#socket = socket;
    this.#framing = framing;
    this.#handler = handler;
    socket.setNoDelay(true);
    socket.on("data", (bytes: Uint8Array) => this.#receive(bytes));
    socket.on("drain", () => handler.onDrain());
    socket.on("error", (error) => this.#lose(error));
    socket.on("close", () => this.#lose(new Error("the broker closed the conn")));
    socket.on("end", () => this.#lose(new Error("the broker closed the conn")));
  }

  get isBusy(): boolean {
    return this.#socket.writableLength > MAX_UNSENT_BYTES;
  }

  send(frame: Uint8Array): void {
    this.#socket.cork();
    for (const part of this.#framing.encode(frame)) {
      this.#socket.write(part);
    }
    this.#socket.uncork();
  }

  close(): void {
    if (!this.#isOver) {
      this.#isOver = true;
      const last = this.#framing.encodeClose();
      if (last) {
        this.#socket.write(last);
      }
      this.#socket.end();
      // What arrives now is read and dropped: unread input would make the kernel reset the conn.
      const timer = setTimeout(() => this.#socket.destroy(), CLOSE_TIMEOUT_MS).unref();
      this.#socket.on("close", () => clearTimeout(timer));
    }
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isOver) {
      return;
    }
    this.#received.push(bytes);
    try {
      for (let next = this.#next(); next; next = this.#next()) {
        this.#handler.onFrame(next);
      }
    } catch (thrown) {
      this.#lose(asError(thrown));
    }
  }

  #next(): Uint8Array | undefined {
    return this.#isOver ? undefined : this.#framing.decode(this.#received);
  }

  #lose(error: Error): void {
    if (!this.#isOver) {
      this.#isOver = true;
      this.#socket.destroy();
      this.#handler.onLost(error);
    }
  }
}

const CLOSE_TIMEOUT_MS = 1000;
