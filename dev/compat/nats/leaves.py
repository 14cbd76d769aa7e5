"""Runs the client programs with their conns at two leaf nodes of one hub, and compares their transcripts: once with two
nats-servers as the leaves, and once with two brokers.

A relay gives the conns of a program to the two leaves in turn. The programs take a PONG, or "no responders", as proof
that the server has handled all that came before. So the relay holds these back until that is true of both leaves.

A program runs until it asks for anything but its first server, since its later scenarios concern a single one.

CI does not run this. In the scenario "unsubscribe" a request races the end of a subscription at the other leaf, and
may get a timeout in place of "no responders".
"""

import argparse
import asyncio
import contextlib
import difflib
import itertools
import signal
import sys
from asyncio import StreamReader, StreamWriter
from collections import deque
from pathlib import Path

from hubs import Process, Servers

HERE = Path(__file__).resolve().parent
PROGRAM_TIMEOUT = 300
# So many lines show that a program has done more than to start.
MIN_LINES = 40


class Relay:
    def __init__(self, leaves: list[Process]) -> None:
        self._ports = [leaf.port for leaf in leaves]
        self._turns, self._marks = itertools.cycle(self._ports), itertools.count()
        # The event loop has only weak references to them.
        self._tasks: list[object] = []

    async def serve(self, from_client: StreamReader, to_client: StreamWriter) -> None:
        from_leaf, to_leaf = await asyncio.open_connection("127.0.0.1", next(self._turns))
        # For each PING that the leaf has got: what is held back until its PONG, or None if it is the client's.
        pings: deque[bytes | None] = deque()

        async def upwards() -> None:
            while op := await read_op(from_client):
                if op == b"PING\r\n":
                    pings.append(None)
                to_leaf.write(op)
            to_leaf.write_eof()

        async def downwards() -> None:
            while op := await read_op(from_leaf):
                if op == b"PONG\r\n" and (held := pings.popleft()):
                    to_client.write(held)
                elif op == b"PONG\r\n" or b"\nNATS/1.0 503" in op:
                    await self.settle()
                    pings.append(op)
                    to_leaf.write(b"PING\r\n")
                else:
                    to_client.write(op)

        self._tasks.append(asyncio.current_task())
        # Either side may close its conn at any time, and the run may end.
        with contextlib.closing(to_leaf), contextlib.closing(to_client), contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(upwards(), downwards(), return_exceptions=True)

    async def settle(self) -> None:
        """Waits until all that one leaf has handled has reached the other one."""
        for ports in (self._ports, self._ports[::-1]) * 2:
            (_, sender), (marks, receiver) = [await asyncio.open_connection("127.0.0.1", port) for port in ports]
            with contextlib.closing(sender), contextlib.closing(receiver):
                subject = b"_MARK.of.the.relay.%d" % next(self._marks)
                receiver.write(b'CONNECT {"verbose":false}\r\nSUB %b 1\r\n' % subject)
                sender.write(b'CONNECT {"verbose":false}\r\n')
                arrival = asyncio.create_task(marks.readuntil(b"\nMSG "))
                while not (await asyncio.wait([arrival], timeout=0.002))[0]:
                    sender.write(b"PUB %b 0\r\n\r\n" % subject)
                arrival.result()


async def read_op(reader: StreamReader) -> bytes:
    """Returns the next operation with its payload. It is empty at the end."""
    line = await reader.readline()
    if line.startswith((b"PUB ", b"HPUB ", b"MSG ", b"HMSG ")):
        return line + await reader.readexactly(int(line.split()[-1]) + 2)
    return line


async def transcript(command: list[str], leaves: list[Process]) -> list[str]:
    relay, lines, pipe = Relay(leaves), list[str](), asyncio.subprocess.PIPE
    server = await asyncio.start_server(relay.serve, "127.0.0.1", 0)
    program = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
    assert program.stdin
    assert program.stdout
    try:
        async with asyncio.timeout(PROGRAM_TIMEOUT):
            await relay.settle()
            async for line in program.stdout:
                if line == b"!start plain\n" and not lines:
                    program.stdin.write(b"%d\n" % server.sockets[0].getsockname()[1])
                elif line.startswith(b"!"):
                    break
                else:
                    lines.append(line.decode().removesuffix("\n"))
    finally:
        with contextlib.suppress(ProcessLookupError):
            program.kill()
        await program.wait()
        server.close()
    return without_jetstream(lines)


def without_jetstream(lines: list[str]) -> list[str]:
    """A broker offers the JetStream of its hub, which a real leaf does only with a domain. `durability.py` tests it."""
    start = lines.index("# jetstream")
    return lines[:start] + list(itertools.dropwhile(lambda line: not line.startswith("#"), lines[start + 1 :]))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nats-server", metavar="PATH", default="nats-server")
    parser.add_argument("--rumormill", metavar="PATH", required=True)
    parser.add_argument("--rust-client", metavar="PATH", default="nats-client", help="the program built from rust/")
    parser.add_argument("--only", action="append", choices=("python", "javascript", "rust"), help="repeatable")
    parser.add_argument("--cluster", action="store_true", help="attach the leaves to two servers of a cluster")
    parser.add_argument("--print", action="store_true", help="print the transcripts with the brokers, too")
    arguments = parser.parse_args()
    # As an exception, the signal ends the servers and removes their folders.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    commands = {
        "python": [sys.executable, "-B", str(HERE / "python_client.py")],
        "javascript": ["node", str(HERE / "javascript/client.js")],
        "rust": [arguments.rust_client],
    }
    results = []
    for name in arguments.only or commands:
        transcripts = []
        for start_leaf in (Servers.real_leaf, Servers.broker):
            with Servers(arguments.nats_server, arguments.rumormill) as servers:
                hubs = servers.cluster()[1][:2] if arguments.cluster else [servers.hub()] * 2
                leaves = [start_leaf(servers, hub, has_password=arguments.cluster) for hub in hubs]
                transcripts.append(asyncio.run(transcript(commands[name], leaves)))
        expected, actual = transcripts
        difference = list(difflib.unified_diff(expected, actual, "nats-server", "rumormill", lineterm=""))
        results.append(not difference and len(actual) >= MIN_LINES)
        print(f"{'ok' if results[-1] else 'FAILED'}: {name} at two leaves, {len(actual)} lines", flush=True)
        for line in [*difference, *(actual if arguments.print else [])]:
            print(line)
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
