"""The part `spread` of hosts.py: how soon a broadcast, or an event of serf, reaches each member."""

import asyncio
import math
import re
import signal
import statistics
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from clusters import SERF, START_INTERVAL, WAIT_TIMEOUT, Cluster, Network, Node, System, progress
from report import ratio, table, two_digits

# Times in seconds.
SETTLE_TIME = 20
WAVE_TIME = 5
DELIVERY_TIMEOUT = 40
POLL_INTERVAL = 0.05
# An update replaces a tenth of the nodes in each wave.
WAVES = 3
SHARES = 10


@dataclass
class Broadcast:
    """When its command began, the nodes that are owed it, and when each has printed it."""

    began: float
    owed: set[str]
    arrived: dict[str, float] = field(default_factory=dict)


@dataclass
class Delays:
    """The seconds until each delivery, and the numbers of those that were owed and that never came."""

    median: float
    p99: float
    longest: float
    owed: int
    missing: int


class Broadcasters(Cluster):
    """A cluster in which each node broadcasts once when it has joined."""

    def __init__(self, network: Network, system: System, size: int) -> None:
        super().__init__(network, system, size, has_admin=True)
        self.broadcasts: dict[str, Broadcast] = {}
        self.phases: dict[str, Delays] = {}

    def command(self, index: int, name: str) -> list[str]:
        # This script has to keep its pace while the nodes are busy.
        return ["nice", "-n", "19", *super().command(index, name)]

    def on_line(self, node: Node, line: str) -> None:
        if (text := re.search(r"news-\d+", line)) and text[0] in self.broadcasts:
            self.broadcasts[text[0]].arrived.setdefault(node.name, time.monotonic())
        super().on_line(node, line)

    async def measure_start(self) -> None:
        await self.start_nodes(range(len(self.hosts)))
        await self.wait_for_start()
        await self.end_phase("in the start")

    async def measure_rest(self) -> None:
        size = len(self.hosts)
        await asyncio.sleep(SETTLE_TIME)
        for index in range(0, size, math.ceil(size / SHARES)):
            await asyncio.gather(self.broadcast(index), asyncio.sleep(1))
        await self.end_phase("at rest")

    async def measure_changes(self) -> None:
        await self.measure_rest()
        size = len(self.hosts)
        for wave in range(1, WAVES + 1):
            indexes = range(wave, size, SHARES)
            await asyncio.gather(*map(self.leave, indexes))
            await asyncio.gather(self.start_nodes(indexes), asyncio.sleep(WAVE_TIME))
        await self.end_phase("in an update")

    async def start_nodes(self, indexes: range) -> None:
        first_broadcasts = []
        for index in indexes:
            self.start_node(index)
            first_broadcasts.append(asyncio.create_task(self.broadcast(index)))
            await asyncio.sleep(START_INTERVAL if index else 0.5)
        await asyncio.gather(*first_broadcasts)

    async def leave(self, index: int) -> None:
        node = self.nodes.pop(index)
        self.victims.add(node.name)
        node.process.send_signal(signal.SIGINT)
        await until(lambda: node.process.poll() is not None)

    async def broadcast(self, index: int) -> None:
        node = self.nodes[index]
        host = self.hosts[index]
        admin = f"--admin={self.network.directory}/{host.address}.admin"
        words = ["event", "-coalesce=false"] if self.system == SERF else ["broadcast", admin]
        # A node prints its first members before its join is complete, so the later ones do not count.
        owed = {other.name for other in self.nodes.values() if other.live and other is not node}
        await until(lambda: bool(node.live))
        text = f"news-{time.monotonic_ns()}"
        self.broadcasts[text] = Broadcast(time.monotonic(), owed)
        command = self.network.start([*host.enter, self.system.program, *words, text])
        await until(lambda: command.poll() is not None)
        if command.returncode:
            progress(f"{self}: {node.name} has refused its broadcast")
            del self.broadcasts[text]

    def count_missing(self) -> int:
        running = {node.name for node in self.nodes.values()}
        return sum(len((sent.owed & running) - sent.arrived.keys()) for sent in self.broadcasts.values())

    async def end_phase(self, name: str) -> None:
        with suppress(TimeoutError):
            await until(lambda: not self.count_missing(), DELIVERY_TIMEOUT)
        delays = sorted(
            sent.arrived[node] - sent.began
            for sent in self.broadcasts.values()
            for node in sent.owed & set(sent.arrived)
        )
        missing = self.count_missing()
        self.phases[name] = Delays(
            delays[len(delays) // 2], delays[len(delays) * 99 // 100], delays[-1], len(delays) + missing, missing
        )
        self.broadcasts.clear()
        progress(f"{self}, {name}: {self.phases[name]}")


async def until(is_done: Callable[[], bool], seconds: float = WAIT_TIMEOUT) -> None:
    deadline = time.monotonic() + seconds
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"a node has not joined, broadcast or left within {seconds} s")
        await asyncio.sleep(POLL_INTERVAL)


def tables(clusters: list[Broadcasters]) -> list[str]:
    sizes = dict.fromkeys(len(cluster.hosts) for cluster in clusters)
    return [size_table([cluster for cluster in clusters if len(cluster.hosts) == size]) for size in sizes]


def size_table(clusters: list[Broadcasters]) -> str:
    """Returns the medians of the rounds, and the sums of their deliveries."""

    def rounds(phase: str, system: System) -> list[Delays]:
        return [cluster.phases[phase] for cluster in clusters if cluster.system == system and phase in cluster.phases]

    def seconds(rounds: list[Delays]) -> list[float]:
        figures = [(delays.median, delays.p99, delays.longest) for delays in rounds]
        return [statistics.median(column) for column in zip(*figures, strict=True)] or [math.nan] * 3

    def row(phase: str, system: System) -> list[str]:
        own = rounds(phase, system)
        counts = [sum(delays.owed for delays in own), sum(delays.missing for delays in own)]
        return [
            phase,
            system.name,
            str(len(own)),
            *map(two_digits, seconds(own)),
            *(str(count) if own else "-" for count in counts),
            ratio(seconds(own)[0], seconds(rounds(phase, SERF))[0]),
        ]

    phases = dict.fromkeys(phase for cluster in clusters for phase in cluster.phases)
    systems = dict.fromkeys(cluster.system for cluster in clusters)
    title = f"a broadcast among {len(clusters[0].hosts)} nodes"
    header = [title, "program", "rounds", "median, s", "p99, s", "longest, s", "owed", "missing", "median ÷ serf"]
    return table(header, (row(phase, system) for phase in phases for system in systems))
