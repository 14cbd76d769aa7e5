"""Compares `rumormill node` with serf at rest and with failures, and prints a Markdown table for each part.

  rest    what an idle node costs
  kill    `kill -9` of a member, until all others have dropped it
  silent  the same for a host that goes silent
  half    a member that half works: until it owns no keys, and until it is back

Both programs have their defaults for a LAN and a shared secret. Each process has a network namespace of its own, and
the clusters of one size run side by side, about 250 processes at a time. A run takes about six minutes, and two cores
suffice if they are otherwise idle.

The script needs Linux, iproute2, util-linux, nftables and serf, and changes nothing outside of its namespaces. Its exit
code is 1 if a cluster did not reach a state in time, or dropped a live member.
"""

import argparse
import asyncio
import base64
import json
import math
import os
import random
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

PARTS = ["rest", "kill", "silent", "half"]
TRANSPORTS = ["tcp+udp", "tcp", "tls", "unix", "udp", "quic"]
INSIDE = "RUMORMILL_HOSTS_INSIDE"
# Times in seconds.
WAIT_TIMEOUT = 90
JOIN_TIMEOUT = 3
RECOVERY_TIMEOUT = 120
FAULT_TIME = 60
# Serf takes so long for each kill that it begins none after this time.
SERF_KILL_TIME = 130
# The size of the clusters of the parts `silent` and `half`.
FEW = 10
# The router drops packets of the hosts in these sets, so that their senders notice nothing.
RULES = """
table ip faults {
    set cut { type ipv4_addr; }
    set sends { type ipv4_addr; }
    set gets { type ipv4_addr; }
    chain forward {
        type filter hook forward priority 0;
        ip saddr @cut drop
        ip daddr @cut drop
        ip saddr @sends numgen random mod 10 < 8 drop
        ip daddr @gets numgen random mod 10 < 8 drop
    }
}
"""
FAULTS = {
    "sends": "loses 80 % of what it sends",
    "gets": "loses 80 % of what it gets",
    "cut": "is cut off for 3 s in every 10",
}


@dataclass(frozen=True)
class System:
    """A program with its settings. Serf has no transports to choose."""

    name: str
    program: str
    transports: str = ""
    options: tuple[str, ...] = ()


SERF = System("serf", "serf")


@dataclass
class Host:
    address: str
    # The router's end of its link, and the command that enters its namespace.
    device: str
    enter: list[str]


@dataclass
class Node:
    """A process, and what it has reported of the other members."""

    name: str
    process: subprocess.Popen[bytes]
    live: set[str] = field(default_factory=set)
    degraded: set[str] = field(default_factory=set)
    failed_at: dict[str, float] = field(default_factory=dict)
    events: Counter[str] = field(default_factory=Counter)
    last_line: str = ""

    def gives_work_to(self, name: str) -> bool:
        return (name in self.live or name == self.name) and name not in self.degraded


class Network:
    """Namespaces that are routed through this one, and the processes in them."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.secret = ""
        self.hosts = 0
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        subprocess.run(["nft", "-f", "-"], input=RULES, text=True, check=True)

    def start(self, command: list[str], output: int = subprocess.DEVNULL) -> subprocess.Popen[bytes]:
        """Starts a process that is killed with the stack, or when this script is."""
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *command], stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT
        )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def add_host(self) -> Host:
        """The neighbors are permanent, since the whole machine shares one small table for the others."""
        holder = self.start(["unshare", "-n", "sleep", "infinity"])
        while Path(f"/proc/{holder.pid}/ns/net").readlink() == Path("/proc/self/ns/net").readlink():
            time.sleep(0.001)
        subnet, mac = f"10.{self.hosts >> 8}.{self.hosts & 255}", "02:00:00:00:00:01"
        host = Host(f"{subnet}.2", f"h{self.hosts}", ["nsenter", f"--target={holder.pid}", "--net"])
        self.hosts += 1

        def configure(device: str, own: int, other: int) -> str:
            return (
                f"link set {device} address {mac} addrgenmode none\naddr add {subnet}.{own}/24 dev {device}\n"
                f"link set {device} up\nneigh add {subnet}.{other} lladdr {mac} dev {device} nud permanent\n"
            )

        outside = f"link add {host.device} type veth peer name eth0 netns {holder.pid}\n" + configure(host.device, 1, 2)
        inside = configure("eth0", 2, 1) + f"link set lo up\nroute add default via {subnet}.1\n"
        subprocess.run(["ip", "-batch", "-"], input=outside, text=True, check=True)
        subprocess.run([*host.enter, "ip", "-batch", "-"], input=inside, text=True, check=True)
        return host

    async def set_fault(self, fault: str, host: Host, is_on: bool) -> None:
        command = ["nft", "add" if is_on else "delete", "element", "ip", "faults", fault, f"{{ {host.address} }}"]
        await asyncio.to_thread(subprocess.run, command, check=True)


class Cluster:
    """A node on each host. All join the first one."""

    def __init__(self, network: Network, system: System, size: int, has_admin: bool = False) -> None:
        self.network, self.system, self.has_admin = network, system, has_admin
        self.hosts = [network.add_host() for _ in range(size)]
        self.nodes: dict[int, Node] = {}
        self.starts = 0
        # The names by id.
        self.names: dict[str, str] = {}
        # The members that may be reported failed, and the reports of others.
        self.victims: set[str] = set()
        self.false_failures = 0
        self.is_broken = False

    def __str__(self) -> str:
        return f"{len(self.hosts)} of {self.system.name}"

    async def start(self) -> None:
        for index in range(len(self.hosts)):
            self.start_node(index)
            await asyncio.sleep(0.05 if index else 0.2)
        await self.wait(self.is_complete)

    def stop(self) -> None:
        self.victims.update(node.name for node in self.nodes.values())
        for node in self.nodes.values():
            node.process.kill()

    def start_node(self, index: int) -> None:
        name, self.starts = f"n{self.starts}", self.starts + 1
        process = self.network.start([*self.hosts[index].enter, *self.command(index, name)], subprocess.PIPE)
        node = self.nodes[index] = Node(name, process)
        assert process.stdout
        output, rest = process.stdout, b""

        def read() -> None:
            nonlocal rest
            data = os.read(output.fileno(), 1 << 16)
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                self.on_line(node, line.decode(errors="replace"))
            if not data:
                asyncio.get_running_loop().remove_reader(output)
                output.close()

        asyncio.get_running_loop().add_reader(output, read)

    def command(self, index: int, name: str) -> list[str]:
        own, seed, directory = self.hosts[index].address, self.hosts[0].address, self.network.directory
        if self.system == SERF:
            key = base64.b64encode(self.network.secret[-16:].encode()).decode()
            join = [f"-retry-join={seed}:7946", "-retry-interval=1s"] if index else []
            return ["serf", "agent", "-profile=lan", f"-node={name}", f"-bind={own}:7946", f"-encrypt={key}", *join]

        def address(scheme: str, host: str) -> str:
            return f"unix://{directory}/{host}" if scheme == "unix" else f"{scheme}://{host}:7946"

        schemes = self.system.transports.split("+")
        # With a tag, all nodes have the state of each member, as they do if a program has tables of owners.
        admin = [f"--admin={directory}/{own}.admin", "--tag=role=worker"] if self.has_admin else ["--admin=off"]
        return [
            *["env", f"RUMORMILL_SECRET={self.network.secret}", self.system.program, "node", "--json"],
            *["--cluster=hosts", f"--name={name}", *admin, *self.system.options],
            *(f"--listen={address(scheme, own)}" for scheme in schemes),
            *([f"--join={address(schemes[0], seed)}"] if index else []),
            *([f'--set=reach.directories=["{directory}"]'] if "unix" in schemes else []),
        ]

    def on_line(self, node: Node, line: str) -> None:
        node.last_line = line
        if match := re.search(r"EventMember(Join|Failed): (\S+)", line):
            event, name = {"Join": "joined", "Failed": "failed"}[match[1]], match[2]
        elif line.startswith("{"):
            fields = json.loads(line)
            # Released programs may print a join without the name.
            if fields.get("event") == "started":
                self.names[fields["node"]] = node.name
            event = fields.get("event", "")
            name = fields.get("name") or self.names.get(fields.get("node", ""), "")
        else:
            return
        if name == node.name:
            return
        node.events[name] += 1
        if event in ("joined", "returned"):
            node.live.add(name)
        elif event == "failed":
            node.live.discard(name)
            node.failed_at[name] = time.monotonic()
            self.false_failures += name not in self.victims

    async def follow_readiness(self, index: int) -> None:
        """The output of a node lacks the changes of readiness, which its admin API has."""
        node = self.nodes[index]
        reader, writer = await asyncio.open_unix_connection(
            self.network.directory / f"{self.hosts[index].address}.admin"
        )
        writer.write(b"GET /events HTTP/1.0\r\nHost: localhost\r\n\r\n")
        async for line in reader:
            if line.startswith(b"{") and (fields := json.loads(line))["event"] == "state":
                node.events[fields["name"]] += 1
                (node.degraded.discard if fields["readiness"] == "ready" else node.degraded.add)(fields["name"])

    async def wait(self, is_done: Callable[[Node], bool], seconds: float = WAIT_TIMEOUT) -> None:
        """Waits until the condition holds for each node."""
        deadline = time.monotonic() + seconds
        while late := next((node for node in self.nodes.values() if not is_done(node)), None):
            if time.monotonic() > deadline:
                raise TimeoutError(f"{late.name} has {len(late.live)} members, and last printed: {late.last_line}")
            await asyncio.sleep(0.1)

    def known_to_all(self) -> list[int]:
        """Returns the hosts whose nodes are live members of all others."""
        nodes = self.nodes.values()
        return [at for at, node in self.nodes.items() if all(it is node or node.name in it.live for it in nodes)]

    def is_complete(self, node: Node) -> bool:
        return len(node.live) == len(self.nodes) - 1

    async def attempt(self, work: Callable[[], Awaitable[None]]) -> None:
        """Does the work unless earlier work has failed. The other clusters go on either way."""
        try:
            if not self.is_broken:
                await work()
        except (IndexError, OSError) as error:
            self.is_broken = True
            self.stop()
            progress(f"{self} has failed: {error}")


@dataclass
class Results:
    """The figures by system, and by the size of the cluster or the fault."""

    rest: dict[tuple[System, int], list[float]] = field(default_factory=dict)
    kill: dict[tuple[System, int], list[float]] = field(default_factory=dict)
    silent: dict[tuple[System, int], list[float]] = field(default_factory=dict)
    half: dict[tuple[System, str], list[str]] = field(default_factory=dict)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rumormill", type=Path, help="a release build of the program")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument(
        "--transports", nargs="+", choices=TRANSPORTS, default=TRANSPORTS, help="later sizes use the first"
    )
    parser.add_argument("--sizes", nargs="+", type=int, default=[10, 50], help="of the clusters of rest and kill")
    parser.add_argument("--kills", type=int, default=20, help="for each row of kill and silent")
    parser.add_argument("--settle", type=int, default=110, help="seconds before a cluster is at rest, over 90")
    parser.add_argument("--seconds", type=int, default=30, help="for which the rest is measured")
    parser.add_argument("--older", type=Path, help="the program of an earlier release, for a row of rest and silent")
    arguments = parser.parse_args()
    if INSIDE not in os.environ:
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    with ExitStack() as stack:
        network = Network(stack)
        network.secret = subprocess.check_output([arguments.rumormill.resolve(), "secret"], text=True).strip()
        run = Run(network, arguments)
        asyncio.run(run.measure())
    results, clusters = run.results, run.clusters
    tables = {"rest": rest_table, "kill": kill_table, "silent": silent_table, "half": half_table}
    print("\n\n".join(tables[part](results) for part in PARTS if part in arguments.parts))
    false_failures = sum(cluster.false_failures for cluster in clusters if cluster.system != SERF)
    print("\n| in all clusters of rumormill | times |\n|---|---|")
    print(f"| a live member was reported as failed | {false_failures} |")
    sys.exit(false_failures > 0 or any(cluster.is_broken for cluster in clusters))


class Run:
    """The clusters of all parts."""

    def __init__(self, network: Network, arguments: argparse.Namespace) -> None:
        self.network, self.arguments, self.results = network, arguments, Results()
        self.clusters: list[Cluster] = []
        program = str(arguments.rumormill.resolve())
        self.ours = [System(name.replace("+", " and "), program, name) for name in arguments.transports]
        self.usual = System("tcp and udp", program, "tcp+udp")
        off = ("--set=gossip.crash_detection=false",)
        self.baselines = [System("tcp and udp, without crash detection", program, "tcp+udp", off)]
        if arguments.older:
            older = str(arguments.older.resolve())
            self.baselines.append(System("tcp and udp, the older release", older, "tcp+udp"))

    async def measure(self) -> None:
        first, *others = self.arguments.sizes
        await self.measure_size(first, self.ours, self.arguments.parts)
        for size in others:
            await self.measure_size(size, self.ours[:1], [it for it in self.arguments.parts if it in ("rest", "kill")])

    async def measure_size(self, size: int, ours: list[System], parts: list[str]) -> None:
        def create(systems: list[System], size: int, is_wanted: bool) -> list[Cluster]:
            return [Cluster(self.network, system, size) for system in systems if is_wanted]

        over_network = [system for system in ours if system.transports != "unix"]
        idle = create([*over_network[:1], *self.baselines, *over_network[1:], SERF], size, "rest" in parts)
        killed = create([*ours, SERF], size, "kill" in parts)
        silent = create([self.usual, *self.baselines, SERF], FEW, "silent" in parts)
        faults = [(fault, system) for fault in FAULTS for system in [self.usual, SERF] if "half" in parts]
        half = [(fault, Cluster(self.network, system, FEW, has_admin=True)) for fault, system in faults]
        clusters = [*idle, *killed, *silent, *(cluster for _, cluster in half)]
        self.clusters += clusters
        # One cluster starts at a time, since their handshakes would starve each other.
        for cluster in clusters:
            progress(f"starting {cluster}")
            await cluster.attempt(cluster.start)
        async with asyncio.TaskGroup() as tasks:
            for cluster in [*killed, *silent]:
                tasks.create_task(self.kill(cluster, is_silent=cluster in silent))
            for fault, cluster in half:
                tasks.create_task(self.half(cluster, fault))
            if idle:
                tasks.create_task(self.rest(idle))

    async def rest(self, clusters: list[Cluster]) -> None:
        # A node keeps the connections of its start for 90 s.
        await asyncio.sleep(self.arguments.settle)
        progress("measuring the rest")
        clusters = [cluster for cluster in clusters if not cluster.is_broken]
        began, before = time.monotonic(), [counters(cluster) for cluster in clusters]
        await asyncio.sleep(self.arguments.seconds)
        seconds, after = time.monotonic() - began, [counters(cluster) for cluster in clusters]
        for cluster, first, last in zip(clusters, before, after, strict=True):
            rates = [(end - start) / seconds for start, end in zip(first, last, strict=True)]
            totals = [*rates, *await asyncio.to_thread(levels, cluster)]
            self.results.rest[cluster.system, len(cluster.hosts)] = [total / len(cluster.hosts) for total in totals]
        for cluster in clusters:
            cluster.stop()

    async def kill(self, cluster: Cluster, is_silent: bool) -> None:
        key = (cluster.system, len(cluster.hosts))
        seconds = (self.results.silent if is_silent else self.results.kill).setdefault(key, [])

        async def kill_one() -> None:
            # The pause covers a probe interval, and lets the gossip about the last join end.
            await asyncio.sleep(random.random() + (0.5 if is_silent else 1.5))
            # While the last node has not joined, no victim is known to all. The first host has the seed, and stays.
            await cluster.wait(lambda _: any(index > 0 for index in cluster.known_to_all()))
            index = random.choice([index for index in cluster.known_to_all() if index])
            victim = cluster.nodes.pop(index)
            cluster.victims.add(victim.name)
            if is_silent:
                await self.network.set_fault("cut", cluster.hosts[index], True)
            killed_at = time.monotonic()
            victim.process.kill()
            await cluster.wait(lambda node: victim.name not in node.live)
            seconds.append(max(node.failed_at[victim.name] for node in cluster.nodes.values()) - killed_at)
            if is_silent:
                await self.network.set_fault("cut", cluster.hosts[index], False)
            victim.process.wait()
            cluster.start_node(index)
            # If the gossip of serf misses a member, that learns of the join only after a minute.
            with suppress(TimeoutError):
                await cluster.wait(cluster.is_complete, JOIN_TIMEOUT)

        deadline = time.monotonic() + (SERF_KILL_TIME if cluster.system == SERF else math.inf)
        while len(seconds) < self.arguments.kills and time.monotonic() < deadline and not cluster.is_broken:
            await cluster.attempt(kill_one)
        cluster.stop()
        progress(f"{'silent' if is_silent else 'killed'} among {cluster}: " + " ".join(f"{it:.2f}" for it in seconds))

    async def half(self, cluster: Cluster, fault: str) -> None:
        async def measure() -> None:
            self.results.half[cluster.system, fault] = await half_working(cluster, fault)

        indexes = cluster.nodes if cluster.system != SERF and not cluster.is_broken else []
        followers = [asyncio.create_task(cluster.follow_readiness(index)) for index in indexes]
        # The faults cost processor time, which would slow most kills.
        await asyncio.sleep(50 if "kill" in self.arguments.parts else 15)
        await cluster.attempt(measure)
        for follower in followers:
            follower.cancel()
        cluster.stop()


async def half_working(cluster: Cluster, fault: str) -> list[str]:
    """Lets the last node have the fault for a minute, and returns the cells of its row."""
    host, (*observers, victim) = cluster.hosts[-1], cluster.nodes.values()
    # Reports of failures are among the events, and the victim may report any member.
    cluster.victims.update(node.name for node in cluster.nodes.values())
    for node in observers:
        node.events.clear()
    began, is_on, last_work = time.monotonic(), False, 0.0
    while (elapsed := time.monotonic() - began) < FAULT_TIME:
        if is_on != (fault != "cut" or elapsed % 10 < 3):
            is_on = not is_on
            await cluster.network.set_fault(fault, host, is_on)
        if any(node.gives_work_to(victim.name) for node in observers):
            last_work = elapsed
        await asyncio.sleep(0.1)
    events = max(node.events[victim.name] for node in observers)
    if is_on:
        await cluster.network.set_fault(fault, host, False)
    healed = time.monotonic()
    while not all(node.gives_work_to(victim.name) for node in cluster.nodes.values()):
        if time.monotonic() - healed > RECOVERY_TIMEOUT:
            raise TimeoutError(f"the member that {FAULTS[fault]} has not come back")
        await asyncio.sleep(0.1)
    # A member that is out only in the last period of the cuts has not shown that it stays out.
    out = f"{last_work:.0f} s" if last_work < FAULT_TIME - 10 else "never"
    return [out, f"{time.monotonic() - healed:.0f} s", str(events)]


def counters(cluster: Cluster) -> list[float]:
    """Returns the bytes that its hosts have sent, with the headers of Ethernet, and its processor time in ms."""
    devices = {f"{host.device}:" for host in cluster.hosts}
    rows = (line.split() for line in Path("/proc/net/dev").read_text().splitlines())
    # These are the ids that clock_getcpuclockid(3) returns.
    clocks = (~node.process.pid << 3 | 2 for node in cluster.nodes.values())
    return [sum(int(row[1]) for row in rows if row[0] in devices), 1e3 * sum(map(time.clock_gettime, clocks))]


def levels(cluster: Cluster) -> list[float]:
    """Returns the resident and the proportional megabytes of its processes, and their descriptors."""
    folders = [Path(f"/proc/{node.process.pid}") for node in cluster.nodes.values()]
    rollups = [(folder / "smaps_rollup").read_text().split() for folder in folders]
    memory = [sum(int(words[words.index(kind) + 1]) for words in rollups) * 1024 / 1e6 for kind in ["Rss:", "Pss:"]]
    return [*memory, sum(len(list((folder / "fd").iterdir())) for folder in folders)]


def rest_table(results: Results) -> str:
    def row(system: System, size: int) -> list[str]:
        own, serf = results.rest[system, size], results.rest.get((SERF, size), [math.nan] * 5)
        cells = [
            f"{figure:.{digits}f}" + ("" if system == SERF else f" ({figure / theirs:.2f})")
            for figure, theirs, digits in zip(own, serf, [0, 2, 1, 1, 1], strict=True)
        ]
        return [system.name, str(size), *cells]

    header = ["a node at rest (÷ serf)", "nodes", "bytes/s", "processor, ms/s", "resident MB", "proportional MB"]
    return table([*header, "descriptors"], (row(*key) for key in results.rest))


def kill_table(results: Results) -> str:
    return times_table("`kill -9`, until all have dropped it", results.kill)


def silent_table(results: Results) -> str:
    return times_table("a silent host, until all have dropped it", results.silent)


def times_table(title: str, results: dict[tuple[System, int], list[float]]) -> str:
    def row(system: System, size: int) -> list[str]:
        seconds, serf = results[system, size], results.get((SERF, size)) or [math.nan]
        mean = statistics.mean(seconds)
        times = [f"{mean:.2f} s", f"{max(seconds):.2f} s", f"{mean / statistics.mean(serf):.2f}"]
        return [system.name, str(size), str(len(seconds)), *times]

    rows = (row(*key) for key, seconds in results.items() if seconds)
    return table([title, "nodes", "times", "mean", "longest", "mean ÷ serf"], rows)


def half_table(results: Results) -> str:
    header = [f"one of {FEW}", "program", "without work from", "back after healing", "most events in the minute"]
    keys = sorted(results.half, key=lambda key: (list(FAULTS).index(key[1]), key[0] == SERF))
    rows = ([FAULTS[fault], "serf" if it == SERF else "rumormill", *results.half[it, fault]] for it, fault in keys)
    return table(header, rows)


def table(header: list[str], rows: Iterable[list[str]]) -> str:
    lines = ["| " + " | ".join(cells) + " |" for cells in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def progress(text: str) -> None:
    print(time.strftime("%X"), text, file=sys.stderr)


if __name__ == "__main__":
    main()
