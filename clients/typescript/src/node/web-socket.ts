// WebSockets (RFC 6455) for Node.js. Its own would buffer a message that is too long, and has no event for room to send.

import { createHash, randomBytes } from "node:crypto";
import { type ClientRequest, request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import type { Socket } from "node:net";
import type { Conn, Dial, DialOptions } from "../conn.js";
import { SUBPROTOCOL, withPathOption } from "../web-socket.js";
import { SocketConn } from "./socket-conn.js";
import { WebSocketFraming } from "./web-socket-framing.js";

/** Opens a conn to `ws://` or `wss://`. */
export const dialWebSocket: Dial = (url, options) =>
  new Promise<Conn>((resolve, reject) => {
    const key = randomBytes(16).toString("base64");
    const request = startUpgrade(url, key, options.signal);
    request.on("error", reject);
    request.on("response", (response) => {
      request.destroy();
      reject(new Error(`no WebSocket there: the reply is ${response.statusCode} ${response.statusMessage}`));
    });
    request.on("upgrade", (response, socket, head) => {
      if (response.headers["sec-websocket-accept"] === acceptOf(key)) {
        resolve(upgraded(socket, head, options));
      } else {
        socket.destroy();
        reject(new Error("no WebSocket there: the reply has a wrong Sec-WebSocket-Accept"));
      }
    });
    request.end();
  });

function startUpgrade(url: string, key: string, signal: AbortSignal): ClientRequest {
  const isSecure = new URL(url).protocol === "wss:";
  const headers = {
    connection: "Upgrade",
    upgrade: "websocket",
    "sec-websocket-key": key,
    "sec-websocket-protocol": SUBPROTOCOL,
    "sec-websocket-version": "13",
  };
  const target = new URL(withPathOption(url).replace(/^ws/i, "http"));
  return (isSecure ? httpsRequest : httpRequest)(target, { headers, signal, agent: false });
}

function upgraded(socket: Socket, head: Uint8Array, { handler, maxFrame }: DialOptions): Conn {
  if (head.length !== 0) {
    // The first bytes after the reply came together with it.
    socket.unshift(head);
  }
  return new SocketConn(socket, new WebSocketFraming(maxFrame, (frame) => socket.write(frame)), handler);
}

const acceptOf = (key: string): string =>
  createHash("sha1")
    .update(key + GUID)
    .digest("base64");

const GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
