"""Runs client programs against nats-server and rumormill, and compares their transcripts. `.ci/nats-clients` calls it.

A program prints its transcript, and gets a folder with certificates as its argument. A line that begins with `!` is a
request to this driver, which replies with the server's port on the program's standard input:

    !start SETUP            starts a server in place of the current one; `servers.py` has the setups. The port is 0 if
                            the server does not have this one
    !start SETUP websocket  does the same, and the port is that for WebSocket
    !kill                   kills the server with SIGKILL
    !restart                starts the killed server at the same port
    !signal NAME            sends a signal, such as SIGUSR2
    !health-check           opens a conn and closes it at once
    !monitor                adds what the monitoring routes say to the transcript

Both transcripts have to equal `expected/PROGRAM.txt`, so two servers that fail alike do not pass. A line there that
begins with `[nats-server] ` or `[rumormill] ` is an intended difference, and is expected of that server alone.
"""

import argparse
import difflib
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from servers import NatsServer, Rumormill, Server, make_certificates

HERE = Path(__file__).resolve().parent
PROGRAMS = ("raw", "python", "javascript", "browser", "rust")
PROGRAM_TIMEOUT = 300


class Run:
    """One run of a program against one kind of server."""

    def __init__(self, kind: type[Server], server_program: str, folder: Path) -> None:
        self._kind, self._server_program, self._folder = kind, server_program, folder
        self._servers: list[Server] = []

    def transcript(self, command: list[str]) -> list[str]:
        pipe = subprocess.PIPE
        with subprocess.Popen([*command, self._folder], stdin=pipe, stdout=pipe, encoding="utf-8") as program:
            watchdog = threading.Timer(PROGRAM_TIMEOUT, program.kill)
            watchdog.start()
            try:
                lines = self._serve(program)
                code = program.wait()
            finally:
                watchdog.cancel()
                program.kill()
                for server in self._servers:
                    server.close()
        return [*lines, f"(exit code {code})"] if code else lines

    def last_log(self) -> str:
        return self._servers[-1].log if self._servers else ""

    def _serve(self, program: "subprocess.Popen[str]") -> list[str]:
        assert program.stdin
        assert program.stdout
        lines: list[str] = []
        for line in program.stdout:
            if line.startswith("!"):
                print(self._obey(line[1:].split(), lines), file=program.stdin, flush=True)
            else:
                lines.append(line.removesuffix("\n"))
        return lines

    def _obey(self, request: list[str], transcript: list[str]) -> int:
        match request:
            case ["start", setup, *over]:
                if not self._kind.has(setup):
                    return 0
                if self._servers:
                    self._servers[-1].close()
                is_websocket = over == ["websocket"]
                self._servers.append(self._kind(self._server_program, setup, self._folder, is_websocket=is_websocket))
            case ["kill"]:
                self._servers[-1].kill()
            case ["restart"]:
                self._servers[-1].start()
            case ["signal", name]:
                self._servers[-1].send_signal(name)
            case ["health-check"]:
                socket.create_connection(("127.0.0.1", self._servers[-1].port)).close()
            case ["monitor"]:
                transcript += monitor(self._servers[-1])
            case _:
                raise ValueError(f"unknown request {request}")
        return self._servers[-1].port


def monitor(server: Server) -> list[str]:
    """Returns those fields of the monitoring routes that are the same in each run."""
    varz, conns = server.monitor("/varz"), server.monitor("/connz?subs=detail")["connections"]
    lines = [f"/healthz: {server.monitor('/healthz')}"]
    lines.append(
        f"/varz: {[(key, varz[key]) for key in ('connections', 'max_connections', 'max_payload', 'in_bytes')]}"
    )
    for conn in conns:
        details = conn["subscriptions_list_detail"]
        groups = [(it["subject"], it["qgroup"], it["msgs"]) for it in details if "qgroup" in it]
        lines.append(f"/connz: {[conn[key] for key in ('name', 'lang', 'type', 'in_msgs', 'in_bytes')]} {groups}")
    return lines


def main() -> int:
    arguments = parse_arguments()
    # As an exception, the signal ends the servers and removes the folder.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    commands = {
        "raw": [sys.executable, "-B", str(HERE / "raw_client.py")],
        "python": [sys.executable, "-B", str(HERE / "python_client.py")],
        "javascript": ["node", str(HERE / "javascript/client.js")],
        "browser": ["node", str(HERE / "javascript/browser.js")],
        "rust": [arguments.rust_client],
    }
    servers: dict[type[Server], str | None] = {NatsServer: arguments.nats_server, Rumormill: arguments.rumormill}
    results = []
    with tempfile.TemporaryDirectory(prefix="nats-clients-") as folder:
        make_certificates(Path(folder))
        for name in arguments.only or PROGRAMS:
            for kind, path in servers.items():
                if not path:
                    continue
                run = Run(kind, path, Path(folder))
                if arguments.print:
                    print(*run.transcript(commands[name]), sep="\n")
                else:
                    results.append(check(run, name, commands[name], kind.NAME))
    return 0 if all(results) else 1


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nats-server", metavar="PATH", help="run against this nats-server")
    parser.add_argument("--rumormill", metavar="PATH", help="run against this rumormill")
    parser.add_argument("--rust-client", metavar="PATH", default="nats-client", help="the program built from rust/")
    parser.add_argument("--only", action="append", choices=PROGRAMS, help="run this program alone; repeatable")
    parser.add_argument("--print", action="store_true", help="print the transcripts, and compare nothing")
    arguments = parser.parse_args()
    if not arguments.nats_server and not arguments.rumormill:
        parser.error("name a server with --nats-server or --rumormill")
    return arguments


def check(run: Run, name: str, command: list[str], server: str) -> bool:
    """Prints how a transcript differs from the expected one, and returns whether they are equal."""
    start = time.monotonic()
    actual = run.transcript(command)
    difference = list(difflib.unified_diff(expected(name, server), actual, f"expected/{name}.txt", server, lineterm=""))
    result = "FAILED" if difference else "ok"
    print(f"{result}: {name} with {server}, {len(actual)} lines in {time.monotonic() - start:.1f} s", flush=True)
    if difference:
        print(*difference, "The log of the last server ends with:", *run.last_log().splitlines()[-10:], sep="\n")
    return not difference


def expected(name: str, server: str) -> list[str]:
    lines = (HERE / "expected" / f"{name}.txt").read_text(encoding="utf-8").splitlines()
    marks = (f"[{NatsServer.NAME}] ", f"[{Rumormill.NAME}] ")
    return [it for line in lines if not (it := line.removeprefix(f"[{server}] ")).startswith(marks)]


if __name__ == "__main__":
    sys.exit(main())
