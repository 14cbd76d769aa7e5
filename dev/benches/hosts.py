"""Compares clusters of `rumormill node` and of serf, with each process in a network namespace of its own.

Both have their defaults for a LAN, TCP and UDP, and a shared secret. The processes start one after the other, and join
the first one. The script prints the time from the last start until all see all, and what a node costs at rest.
It needs Linux, iproute2, util-linux and serf, and changes nothing outside of its namespaces.
"""

import argparse
import base64
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

START_TIMEOUT = 180
INSIDE = "RUMORMILL_HOSTS_INSIDE"
FIGURES = [
    "seconds until all see all",
    "CPU at rest, ms/s",
    "resident MB",
    "proportional MB",
    "bytes/s at rest",
    "descriptors",
]


@dataclass
class System:
    name: str
    # The command of a node, from its address and that of the node to join.
    command: Callable[[str, str | None], list[str]]
    # Matches the line of a member that has joined, and that of one that has failed.
    joined: bytes
    failed: bytes
    reports_itself: bool


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rumormill", type=Path, help="a release build of the program")
    parser.add_argument("--nodes", type=int, default=200)
    parser.add_argument("--interval", type=float, default=0, help="seconds from one start to the next")
    parser.add_argument("--settle", type=int, default=120, help="seconds before the cluster counts as at rest")
    parser.add_argument("--seconds", type=int, default=30, help="for which the rest is measured")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    if INSIDE not in os.environ:
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    systems = [rumormill(arguments.rumormill.resolve()), serf()]
    with ExitStack() as stack:
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        hosts = [add_host(stack, number) for number in range(arguments.nodes)]
        rounds = [[measure(system, hosts, arguments) for system in systems] for _ in range(arguments.rounds)]
    print(f"{f'{arguments.nodes} nodes':<28}{'rumormill':>10}{'serf':>10}{'ratio':>7}")
    for index, name in enumerate(FIGURES):
        ours, theirs = (statistics.median(both[side][index] for both in rounds) for side in range(2))
        print(f"{name:<28}{ours:>10.2f}{theirs:>10.2f}{ours / theirs:>7.2f}")


def rumormill(program: Path) -> System:
    secret = subprocess.run([program, "secret"], capture_output=True, text=True, check=True).stdout.strip()

    def command(address: str, seed: str | None) -> list[str]:
        listen = [f"--listen={scheme}://{address}:7946" for scheme in ["udp", "tcp"]]
        join = [f"--join=tcp://{seed}:7946"] if seed else []
        node = [str(program), "node", "--cluster=hosts", "--admin=off", f"--name={address}"]
        return ["env", f"RUMORMILL_SECRET={secret}", *node, *listen, *join]

    return System("rumormill", command, rb"(?m)^\S+ +(?:joined|returned) ", rb"(?m)^\S+ +failed ", False)


def serf() -> System:
    key = base64.b64encode(os.urandom(16)).decode()

    def command(address: str, seed: str | None) -> list[str]:
        join = [f"-retry-join={seed}:7946", "-retry-interval=1s"] if seed else []
        return ["serf", "agent", "-profile=lan", f"-node={address}", f"-bind={address}:7946", f"-encrypt={key}", *join]

    return System("serf", command, rb"EventMemberJoin", rb"EventMemberFailed", True)


def address_of(number: int) -> str:
    return f"10.{number >> 8}.{number & 255}.2"


def start(stack: ExitStack, command: list[str], log: Path | None = None) -> subprocess.Popen[bytes]:
    """Starts a process that is killed with the stack, or when this script is."""
    with (log or Path(os.devnull)).open("wb") as output:
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *command], stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def add_host(stack: ExitStack, number: int) -> list[str]:
    """Routes a new namespace through this one, and returns the command that enters it.

    With a bridge, each host would have all others in the table of neighbors, which the whole machine shares.
    """
    holder = start(stack, ["unshare", "-n", "sleep", "infinity"])
    while Path(f"/proc/{holder.pid}/ns/net").readlink() == Path("/proc/self/ns/net").readlink():
        time.sleep(0.001)
    enter, address = ["nsenter", f"--target={holder.pid}", "--net"], address_of(number)
    router = address.removesuffix("2") + "1"

    def configure(device: str, own: str) -> str:
        return f"link set {device} addrgenmode none\naddr add {own}/24 dev {device}\nlink set {device} up\n"

    outside = f"link add h{number} type veth peer name eth0 netns {holder.pid}\n" + configure(f"h{number}", router)
    inside = configure("eth0", address) + f"link set lo up\nroute add default via {router}\n"
    subprocess.run(["ip", "-batch", "-"], input=outside, text=True, check=True)
    subprocess.run([*enter, "ip", "-batch", "-"], input=inside, text=True, check=True)
    return enter


def measure(system: System, hosts: list[list[str]], arguments: argparse.Namespace) -> list[float]:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        logs = [directory / str(number) for number in range(len(hosts))]
        pids, seconds = [], arguments.seconds
        for number, (enter, log) in enumerate(zip(hosts, logs, strict=True)):
            time.sleep(arguments.interval)
            command = system.command(address_of(number), address_of(0) if number else None)
            pids.append(start(stack, [*enter, *command], log).pid)
        began = time.monotonic()
        wait_for_all(system, logs, began)
        took = time.monotonic() - began
        time.sleep(arguments.settle)
        cpu, sent = cpu_seconds(pids), sent_bytes()
        time.sleep(seconds)
        cpu, sent = cpu_seconds(pids) - cpu, sent_bytes() - sent
        memory = [sum(megabytes(pid, kind) for pid in pids) for kind in ["Rss:", "Pss:"]]
        descriptors = sum(len(list(Path(f"/proc/{pid}/fd").iterdir())) for pid in pids)
        totals = [1e3 * cpu / seconds, *memory, sent / seconds, descriptors]
        figures = [took, *(total / len(hosts) for total in totals)]
        failures = sum(len(re.findall(system.failed, log.read_bytes())) for log in logs)
        print(system.name, *(f"{figure:.2f}" for figure in figures), f"with {failures} false failures", file=sys.stderr)
        return figures


def wait_for_all(system: System, logs: list[Path], began: float) -> None:
    """Reads one log at a time, which takes little from the nodes."""
    for log in logs:
        while True:
            text = log.read_bytes()
            live = len(re.findall(system.joined, text)) - len(re.findall(system.failed, text))
            if live >= len(logs) - (not system.reports_itself):
                break
            if time.monotonic() - began > START_TIMEOUT:
                sys.exit(f"a node of {system.name} sees only {live} members:\n{text[-2000:].decode()}")
            time.sleep(0.05)


def cpu_seconds(pids: list[int]) -> float:
    # This is the id that clock_getcpuclockid(3) returns.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def megabytes(pid: int, kind: str) -> float:
    """The proportional size divides the pages of the program among the processes that share them."""
    words = Path(f"/proc/{pid}/smaps_rollup").read_text().split()
    return int(words[words.index(kind) + 1]) * 1024 / 1e6


def sent_bytes() -> int:
    """Returns the bytes that all hosts have sent, with the headers of Ethernet."""
    rows = (line.split() for line in Path("/proc/net/dev").read_text().splitlines())
    return sum(int(row[1]) for row in rows if re.fullmatch(r"h\d+:", row[0]))


if __name__ == "__main__":
    main()
