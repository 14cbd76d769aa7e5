"""Compares the program as an agent for scripts with serf, and prints a Markdown table for each part.

  kill    from `kill -9` of a member to the start of a handler on another one
  query   from the start of the command until it has printed a reply of each member
  memory  the resident memory of two nodes and of `rumormill handle`, while a client makes calls over HTTP

Both programs have ten nodes, their defaults for a LAN and a shared secret, and take turns. The script needs Linux,
util-linux, iproute2 and serf, and runs in a network namespace of its own. A run takes about four minutes.
"""

import argparse
import base64
import math
import os
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from report import ratio, table, two_digits

PARTS = ["kill", "query", "memory"]
INSIDE = "RUMORMILL_AGENT_INSIDE"
NODES = 10
WAIT_TIMEOUT = 90
# The handler of both programs. It notes when it has started, and then what it has got.
RECORDER = '#!/bin/sh\nnow=$(date +%s.%N); echo "$now $(cat | tr "\\n" " ")" >>"$0.log"\n'


class Cluster:
    """Nodes on addresses of the loopback. The first one is the seed, has the handler for failures, and stays."""

    subnet: str
    # A line of a query that has a reply.
    reply_mark: str

    def __init__(self, stack: ExitStack, program: str, secret: str) -> None:
        self.stack, self.program, self.secret = stack, program, secret
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.recorder = self.directory / "record"
        self.recorder.write_text(RECORDER)
        self.recorder.chmod(0o700)
        self.nodes: dict[int, tuple[str, subprocess.Popen[bytes]]] = {}
        self.starts = 0

    def spawn(self, *command: str) -> subprocess.Popen[bytes]:
        """Starts a process that is killed with the stack, or when this script is."""
        environment = {**os.environ, "RUMORMILL_SECRET": self.secret}
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *command],
            env=environment,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def start(self) -> None:
        for index in range(NODES):
            self.start_node(index)
            wait_until(lambda: self.count_live() == len(self.nodes))

    def start_node(self, index: int) -> None:
        self.starts += 1
        name = f"n{self.starts}x"
        self.nodes[index] = (name, self.spawn(*self.node_command(index, name)))

    def kill(self) -> float:
        """Kills a member and replaces it. Returns the seconds until the handler has started."""
        # The pause covers a probe interval, and lets the gossip about the last join end.
        time.sleep(1.5 + random.random())
        index = random.randrange(1, NODES)
        name, process = self.nodes[index]
        killed_at = time.time()
        process.kill()

        def starts() -> list[float]:
            log = self.directory / "record.log"
            runs = (line.split(" ", 1) for line in (log.read_text().splitlines() if log.exists() else []))
            return [float(at) for at, text in runs if float(at) > killed_at and self.reports_failure(text, name)]

        wait_until(lambda: bool(starts()))
        process.wait()
        self.start_node(index)
        wait_until(lambda: self.count_live() == NODES)
        return starts()[0] - killed_at

    def query(self) -> float | None:
        """Returns the seconds until the last reply is printed, or None if one is missing."""
        began, replies = time.monotonic(), 0
        with subprocess.Popen(self.query_command(), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            for line in process.stdout or []:
                replies += self.reply_mark in line.decode()
                if replies == NODES:
                    # Serf's command would go on until its timeout.
                    process.kill()
                    return time.monotonic() - began
        return None

    def count_live(self) -> int:
        return subprocess.run(self.members_command(), capture_output=True, text=True, check=False).stdout.count("alive")

    def node_command(self, index: int, name: str) -> list[str]:
        raise NotImplementedError

    def members_command(self) -> list[str]:
        raise NotImplementedError

    def query_command(self) -> list[str]:
        raise NotImplementedError

    def reports_failure(self, text: str, name: str) -> bool:
        raise NotImplementedError


class Ours(Cluster):
    subnet = "127.0.1"
    reply_mark = " ok: "

    def admin(self, index: int) -> str:
        return f"--admin={self.directory}/{index}.sock"

    def start(self) -> None:
        super().start()
        self.spawn(self.program, "watch", self.admin(0), "--tag=role=web", "--", str(self.recorder))
        for index in range(NODES):
            self.spawn(self.program, "handle", self.admin(index), "load/1", "--from=any", "--", "uptime")

    def node_command(self, index: int, name: str) -> list[str]:
        options = ["--cluster=agent", f"--name={name}", "--tag=role=web", self.admin(index)]
        join = [f"--join={self.subnet}.1:7946"] if index else []
        return [self.program, "node", *options, f"--listen={self.subnet}.{index + 1}:7946", *join]

    def members_command(self) -> list[str]:
        return [self.program, "members", self.admin(0)]

    def query_command(self) -> list[str]:
        return [self.program, "query", self.admin(0), "--tag=role=web", "load/1"]

    def reports_failure(self, text: str, name: str) -> bool:
        return name not in text


class Serf(Cluster):
    subnet = "127.0.2"
    reply_mark = "Response from"

    def rpc(self, index: int) -> str:
        return f"-rpc-addr={self.subnet}.{index + 1}:7373"

    def node_command(self, index: int, name: str) -> list[str]:
        key = base64.b64encode(self.secret[-16:].encode()).decode()
        options = [f"-node={name}", "-tag=role=web", f"-encrypt={key}", "-event-handler=query:load=uptime"]
        role = f"-join={self.subnet}.1:7946" if index else f"-event-handler=member-failed={self.recorder}"
        return [self.program, "agent", *options, self.rpc(index), f"-bind={self.subnet}.{index + 1}:7946", role]

    def members_command(self) -> list[str]:
        return [self.program, "members", self.rpc(0)]

    def query_command(self) -> list[str]:
        return [self.program, "query", self.rpc(0), "-tag=role=web", "load"]

    def reports_failure(self, text: str, name: str) -> bool:
        return name in text


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError("a cluster has not reached a state in time")
        time.sleep(0.05)


def compare(
    title: str, clusters: list[Cluster], rounds: int, measure: Callable[[Cluster], float | None]
) -> list[list[str]]:
    """Returns a row with the median of each program. A round without a result counts as endless."""
    seconds = [[measure(cluster) or math.inf for cluster in clusters] for _ in range(rounds)]
    ours, serf = zip(*seconds, strict=True)

    def row(program: str, times: tuple[float, ...]) -> list[str]:
        median = statistics.median(times)
        figures = [two_digits(1000 * median), ratio(median, statistics.median(serf))]
        return [title, program, str(rounds), str(times.count(math.inf)), *figures]

    return [row("rumormill", ours), row("serf", serf)]


def memory_table(cluster: Ours, calls: int) -> str:
    """Has the first node call a handler of the second one."""
    handle = cluster.spawn(cluster.program, "handle", cluster.admin(1), "echo/1", "--from=any", "--", "cat")
    path = f"/call?to={cluster.nodes[1][0]}&protocol=echo/1"

    def call(number: int) -> bool:
        body = f"{number:0256}"
        with socket.socket(socket.AF_UNIX) as conn, conn.makefile("rb") as response:
            conn.connect(f"{cluster.directory}/0.sock")
            conn.sendall(f"POST {path} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            return response.read().endswith(body.encode())

    def resident(process: subprocess.Popen[bytes]) -> str:
        pages = int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])
        return f"{pages * os.sysconf('SC_PAGE_SIZE') / 1e6:.1f}"

    wait_until(lambda: call(0))
    rows, done = ["| resident MB after calls | calling node | serving node | `handle` |", "|---|---|---|---|"], 0
    with ThreadPoolExecutor(4) as threads:
        for total in [calls // 10, calls // 2, calls]:
            if not all(threads.map(call, range(done, total))):
                sys.exit("a call has failed")
            done = total
            cells = map(resident, [cluster.nodes[0][1], cluster.nodes[1][1], handle])
            rows.append(f"| {total} | {' | '.join(cells)} |")
    return "\n".join(rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rumormill", type=Path, help="a release build of the program")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--kills", type=int, default=9)
    parser.add_argument("--queries", type=int, default=21)
    parser.add_argument("--calls", type=int, default=100_000)
    arguments = parser.parse_args()
    if INSIDE not in os.environ:
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    program = str(arguments.rumormill.resolve())
    secret = subprocess.check_output([program, "secret"], text=True).strip()
    with ExitStack() as stack:
        ours = Ours(stack, program, secret)
        clusters = [ours, Serf(stack, "serf", secret)]
        for cluster in clusters:
            cluster.start()
        rows = []
        if "query" in arguments.parts:
            wait_until(lambda: all(cluster.query() for cluster in clusters))
            rows.extend(compare("until a query has all results", clusters, arguments.queries, pause_and_query))
        if "kill" in arguments.parts:
            rows.extend(compare("from a kill to the handler's start", clusters, arguments.kills, Cluster.kill))
        if rows:
            header = [f"{NODES} agents", "program", "rounds", "incomplete", "ms", "÷ serf"]
            print(table(header, rows), end="\n\n", flush=True)
        if "memory" in arguments.parts:
            print(memory_table(ours, arguments.calls))


def pause_and_query(cluster: Cluster) -> float | None:
    # The gossip about the last query ends meanwhile, and the next one begins anywhere in serf's interval.
    time.sleep(0.5 + random.random() / 5)
    return cluster.query()


if __name__ == "__main__":
    main()
