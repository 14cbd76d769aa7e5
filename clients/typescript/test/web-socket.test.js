// The WebSocket for Node.js, against a server that writes its frames byte by byte.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { createServer } from "node:http";
import { test } from "node:test";
import { dialWebSocket } from "../dist/node/web-socket.js";
import { waitFor } from "./support/wait.js";

const MAX_FRAME = 100_000;

/** Starts a server that calls `onConn` with each upgraded socket. Returns its address. */
async function serve(t, onConn) {
  const server = createServer((_, response) => response.writeHead(403).end("not for you"));
  server.on("upgrade", (request, socket) => {
    const accept = createHash("sha1").update(
      `${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`,
    );
    const head = ["HTTP/1.1 101 Switching Protocols", "Connection: Upgrade", "Upgrade: websocket"];
    assert.equal(request.headers["sec-websocket-protocol"], "rumormill");
    socket.write([...head, `Sec-WebSocket-Accept: ${accept.digest("base64")}`, "", ""].join("\r\n"));
    t.after(() => socket.destroy());
    onConn(socket);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  return `ws://127.0.0.1:${server.address().port}`;
}

/** Dials, and collects what happens on the conn. */
async function dial(t, url) {
  const seen = { frames: [], errors: [] };
  const handler = {
    onFrame: (frame) => seen.frames.push(Buffer.from(frame)),
    onDrain: () => {},
    onLost: (error) => seen.errors.push(error.message),
  };
  const conn = await dialWebSocket(url, { handler, maxFrame: MAX_FRAME, signal: new AbortController().signal });
  t.after(() => conn.close());
  return { conn, seen };
}

/** Encodes a frame as a server does. */
function frame(first, payload) {
  const length = Buffer.alloc(10);
  length[0] = first;
  if (payload.length < 126) {
    length[1] = payload.length;
    return Buffer.concat([length.subarray(0, 2), payload]);
  }
  if (payload.length < 65_536) {
    length[1] = 126;
    length.writeUInt16BE(payload.length, 2);
    return Buffer.concat([length.subarray(0, 4), payload]);
  }
  length[1] = 127;
  length.writeBigUInt64BE(BigInt(payload.length), 2);
  return Buffer.concat([length, payload]);
}

/** Decodes the frames of a client. Each is [first byte, payload]. */
function unmask(bytes) {
  const frames = [];
  for (let at = 0; at < bytes.length;) {
    assert.ok(bytes[at + 1] & 0x80, "it is masked");
    const short = bytes[at + 1] & 0x7f;
    const extended = { 126: 2, 127: 8 }[short] ?? 0;
    const length = extended ? Number(`0x${bytes.toString("hex", at + 2, at + 2 + extended)}`) : short;
    const start = at + 2 + extended + 4;
    const mask = bytes.subarray(start - 4, start);
    const payload = bytes.subarray(start, start + length).map((byte, index) => byte ^ mask[index % 4]);
    frames.push([bytes[at], payload]);
    at = start + length;
  }
  return frames;
}

test("messages of all lengths arrive, in pieces and in parts", async (t) => {
  const messages = [0, 1, 125, 126, 65_535, 65_536, MAX_FRAME].map((length) => Buffer.alloc(length, length));
  const url = await serve(t, async (socket) => {
    const bytes = Buffer.concat([
      ...messages.map((message) => frame(0x82, message)),
      // One message in three parts, with a Ping between them.
      frame(0x02, Buffer.from("ru")),
      frame(0x89, Buffer.from("alive?")),
      frame(0x00, Buffer.from("")),
      frame(0x80, Buffer.from("mor")),
    ]);
    for (let at = 0; at < bytes.length; at += 30_001) {
      await new Promise((resolve) => socket.write(bytes.subarray(at, at + 30_001), resolve));
    }
  });
  const { seen } = await dial(t, url);
  await waitFor(() => seen.frames.length === messages.length + 1);
  assert.deepEqual(seen.frames, [...messages, Buffer.from("rumor")]);
});

test("frames are masked, and Pings are answered", async (t) => {
  const received = [];
  const url = await serve(t, (socket) => {
    socket.on("data", (bytes) => received.push(bytes));
    socket.write(frame(0x89, Buffer.from("alive?")));
  });
  const { conn } = await dial(t, url);
  const pong = await waitFor(() => received.length > 0 && unmask(Buffer.concat(received))[0]);
  assert.deepEqual([pong[0], pong[1].toString()], [0x8a, "alive?"]);
  const messages = [0, 125, 126, 65_536].map((length) => Buffer.alloc(length, 3));
  for (const message of messages) {
    conn.send(message);
  }
  conn.close();
  const all = await waitFor(() => {
    const bytes = Buffer.concat(received);
    return bytes.length > 65_536 + 126 + 125 + 40 && unmask(bytes).slice(1);
  });
  assert.deepEqual(all, [...messages.map((message) => [0x82, message]), [0x88, Buffer.of(3, 232)]]);
});

test("a frame that is too long, or malformed, ends the conn before it is read", async (t) => {
  const tooLong = frame(0x82, Buffer.alloc(MAX_FRAME + 1)).subarray(0, 10);
  const cases = [
    [tooLong, /100001 bytes, and maxFrame is 100000/],
    [Buffer.concat([frame(0x02, Buffer.alloc(MAX_FRAME)), frame(0x80, Buffer.of(1))]), /maxFrame/],
    [Buffer.of(0xc2, 0), /malformed/],
    [Buffer.of(0x82, 0x80), /malformed/],
    [Buffer.of(0x89, 126), /malformed/],
    [frame(0x81, Buffer.from("text")), /opcode 1/],
    [frame(0x80, Buffer.of(1)), /opcode 0/],
    [frame(0x88, Buffer.concat([Buffer.of(3, 240), Buffer.from("too busy")])), /closed the conn \(too busy\)/],
  ];
  for (const [bytes, expected] of cases) {
    const { seen } = await dial(t, await serve(t, (socket) => socket.write(bytes)));
    const [error] = await waitFor(() => seen.errors.length > 0 && seen.errors);
    assert.match(error, expected);
    assert.deepEqual(seen.frames, []);
  }
});

test("a server that refuses is named with its status", async (t) => {
  const server = createServer();
  server.on("upgrade", (_, socket) => socket.end("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"));
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  const options = { handler: {}, maxFrame: MAX_FRAME, signal: new AbortController().signal };
  const dialled = dialWebSocket(`ws://127.0.0.1:${server.address().port}`, options);
  await assert.rejects(dialled, { message: "no WebSocket there: the reply is 403 Forbidden" });
});
