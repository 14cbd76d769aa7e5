"""Clusters of processes in network namespaces of their own, for the parts of hosts.py."""

import asyncio
import base64
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

# In seconds.
WAIT_TIMEOUT = 90
START_INTERVAL = 0.05
SLOW_START_INTERVAL = 0.3
REJOIN_TIME = 5
# A cluster of over 100 nodes may take longer than WAIT_TIMEOUT.
TIMEOUT_PER_NODE = 0.9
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
        self.has_started = False
        self.is_broken = False
        self.timeout = max(WAIT_TIMEOUT, TIMEOUT_PER_NODE * size)

    def __str__(self) -> str:
        return f"{len(self.hosts)} of {self.system.name}"

    async def start(self) -> None:
        await self.start_all(START_INTERVAL)
        await self.wait_for_start()

    async def start_slowly(self) -> None:
        """A start that is not measured, and so spares the processors and helps serf."""
        await self.start_all(SLOW_START_INTERVAL)
        await self.complete_start()

    async def complete_start(self) -> None:
        """Waits until the running nodes know each other, and repairs the joins that serf has missed."""
        with suppress(TimeoutError):
            await self.wait(self.is_complete, REJOIN_TIME)
        for index, node in self.nodes.items():
            # If the gossip of serf has missed a node, a further join gives it the members of the seed.
            if self.system == SERF and not self.is_complete(node):
                join = self.network.start([*self.hosts[index].enter, "serf", "join", self.hosts[0].address])
                await asyncio.to_thread(join.wait)
        await self.wait_for_start()

    async def start_all(self, interval: float) -> None:
        for index in range(len(self.hosts)):
            self.start_node(index)
            await asyncio.sleep(interval if index else 0.2)

    async def wait_for_start(self) -> None:
        await self.wait(self.is_complete)
        self.has_started = True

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
        if match := re.search(r"EventMember(Join|Failed|Leave): (\S+)", line):
            event, name = {"Join": "joined", "Failed": "failed", "Leave": "left"}[match[1]], match[2]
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
        elif event == "left":
            node.live.discard(name)
        elif event == "failed":
            node.live.discard(name)
            node.failed_at[name] = time.monotonic()
            self.false_failures += not self.may_fail(name, node)

    def may_fail(self, name: str, at: Node) -> bool:
        """Whether a node is right to report a member as failed."""
        return name in self.victims

    async def follow_readiness(self, index: int) -> None:
        """The output of a node lacks the changes of readiness, which its admin API has."""
        node = self.nodes[index]
        reader, writer = await asyncio.open_unix_connection(
            self.network.directory / f"{self.hosts[index].address}.admin"
        )
        writer.write(b"GET /events HTTP/1.0\r\nHost: localhost\r\n\r\n")
        async for line in reader:
            # A quiet stream has spaces as heartbeats.
            if line.lstrip().startswith(b"{") and (fields := json.loads(line))["event"] == "state":
                node.events[fields["name"]] += 1
                (node.degraded.discard if fields["readiness"] == "ready" else node.degraded.add)(fields["name"])

    async def wait(self, is_done: Callable[[Node], bool], seconds: float | None = None) -> None:
        """Waits until the condition holds for each node."""
        deadline = time.monotonic() + (seconds or self.timeout)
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


def progress(text: str) -> None:
    print(time.strftime("%X"), text, file=sys.stderr)
