"""Prints the resident memory that each client and each subscription takes in nats-server and in `rumormill broker`.

Each figure is the growth of a new server's resident set on Linux, divided by the number of clients or subscriptions.
Both servers have their default limits, and a refusal is an error.
"""

import argparse
import re
import resource
import socket
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from servers import NatsServer, Rumormill, Server

TIMEOUT = 120
CHUNK = 10_000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nats-server", metavar="PATH")
    parser.add_argument("--rumormill", metavar="PATH")
    parser.add_argument("--clients", type=int, default=10_000)
    parser.add_argument("--subscriptions", type=int, default=1_000_000)
    arguments = parser.parse_args()
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    programs: dict[type[Server], str | None] = {NatsServer: arguments.nats_server, Rumormill: arguments.rumormill}
    for kind, program in programs.items():
        if program:
            client = bytes_for_each(kind, program, open_clients, arguments.clients)
            subscription = bytes_for_each(kind, program, subscribe, arguments.subscriptions)
            print(f"{kind.NAME}: {client} bytes for a client, {subscription} for a subscription")


def bytes_for_each(kind: type[Server], program: str, load: Callable[[ExitStack, int, int], None], count: int) -> int:
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        server = kind(program, "plain", Path(folder))
        stack.callback(server.close)
        connect(stack, server.port)
        before = resident(server)
        load(stack, server.port, count)
        return (resident(server) - before) // count


def open_clients(stack: ExitStack, port: int, count: int) -> None:
    for _ in range(count):
        connect(stack, port)


def subscribe(stack: ExitStack, port: int, count: int) -> None:
    """Subscribes as a client does that has a subscription for the reply to each request."""
    conn = connect(stack, port)
    for first in range(0, count, CHUNK):
        exchange(conn, "".join(f"SUB _INBOX.{sid:022} {sid}\r\n" for sid in range(first, min(first + CHUNK, count))))


def connect(stack: ExitStack, port: int) -> socket.socket:
    conn = stack.enter_context(socket.create_connection(("127.0.0.1", port), TIMEOUT))
    exchange(conn, 'CONNECT {"verbose":false}\r\n')
    return conn


def exchange(conn: socket.socket, operations: str) -> None:
    conn.sendall(f"{operations}PING\r\n".encode())
    received = b""
    while b"PONG\r\n" not in received:
        received += (more := conn.recv(4096))
        if not more or b"-ERR" in received:
            raise RuntimeError(f"the server has refused: {received[-200:]!r}")


def resident(server: Server) -> int:
    match = re.search(r"VmRSS:\s*(\d+) kB", Path(f"/proc/{server.pid}/status").read_text())
    assert match
    return int(match[1]) << 10


if __name__ == "__main__":
    main()
