"""Processes, hosts and nodes of a test. `.ci/discovery` runs the tests in namespaces of their own."""

import json
import os
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

PROGRAM = os.environ["TEST_PROGRAM"]
REPOSITORY = Path(__file__).resolve().parents[2]
# The bridge `lan` has this address, and a host has the same with its number at the end.
GATEWAY = "10.77.0.1"
DEADLINE = 90


def run(*command: str | Path, stdin: str | None = None) -> str:
    """Runs a command that has to succeed, and returns its output."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=DEADLINE, check=False)
    if done.returncode != 0:
        raise AssertionError(f"{command}: {done.stderr}{done.stdout}")
    return done.stdout


class Node:
    """A running `rumormill node`, and the command that prints its status."""

    def __init__(self, process: subprocess.Popen[bytes], status_command: Sequence[str | Path]) -> None:
        self.process = process
        self.status_command = status_command

    def status(self) -> dict[str, Any]:
        """Returns the status, which is empty until the node listens."""
        done = subprocess.run(self.status_command, capture_output=True, timeout=DEADLINE, check=False)
        return json.loads(done.stdout) if done.returncode == 0 else {}

    def has_members(self, count: int) -> bool:
        status = self.status()
        return bool(status.get("ready")) and status["members"].get("alive") == count

    def problem(self) -> str:
        """Returns the problems of all sources."""
        return "".join(source["problem"] or "" for source in self.status().get("sources", []))


class Case(unittest.TestCase):
    """A test with a folder, whose processes and hosts end with it."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def node(self, name: str, *flags: str | Path, host: Sequence[str] = ()) -> Node:
        admin = f"--admin={self.folder}/{name}.sock"
        process = self.start(name, *host, PROGRAM, "node", admin, *flags)
        return Node(process, [PROGRAM, "status", "--json", admin])

    def local_node(self, port: int, *flags: str | Path) -> Node:
        common = ["--cluster=local", "--open", "--preset=local", f"--listen=tcp://127.0.0.1:{port}"]
        return self.node(f"node-{port}", *common, *flags)

    def host(self, number: int) -> list[str]:
        """Adds a host to the bridge, and returns the words that run a command there."""
        name = f"host{number}"
        run("ip", "netns", "add", name)
        self.addCleanup(run, "ip", "netns", "delete", name)
        run("ip", "link", "add", name, "master", "lan", "up", "type", "veth", "peer", "eth0", "netns", name)
        self.addCleanup(run, "ip", "link", "delete", name)
        setup = f"link set lo up\naddress add 10.77.0.{number}/24 dev eth0\nlink set eth0 up\n"
        run("ip", "-netns", name, "-batch", "-", stdin=setup)
        return ["ip", "netns", "exec", name]

    def wait(self, what: str, condition: Callable[[], object]) -> float:
        """Waits for a condition, and returns the seconds that this took."""
        start = time.monotonic()
        while not condition():
            if time.monotonic() > start + DEADLINE:
                logs = [f"--- {log.name}\n{log.read_text()[-1500:]}" for log in sorted(self.folder.glob("*.log"))]
                self.fail("\n".join([f"waited in vain until {what}", *logs]))
            time.sleep(0.1)
        return time.monotonic() - start

    def wait_for_cluster(self, nodes: Sequence[Node]) -> float:
        return self.wait("all are one cluster", lambda: all(node.has_members(len(nodes) - 1) for node in nodes))
