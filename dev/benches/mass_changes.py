"""The part `many` of hosts.py: a cluster starts, is starved, and loses a third of its hosts in several ways."""

import asyncio
import math
import signal
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from clusters import SERF, START_INTERVAL, Cluster, Network, Node, System, counters, progress
from report import ratio, table, two_digits

# Times in seconds.
SETTLE_TIME = 30
PAUSE = 10
FAULT_TIME = 30
REST_WINDOW = 5
# The scheduler's weight of a process with the niceness 19, as a share of the usual one.
NICE_WEIGHT = 15 / 1024


@dataclass
class Step:
    """What it has taken until all nodes agreed. A step that has timed out has taken infinitely long."""

    seconds: float = math.inf
    processor_seconds: float = math.inf
    false_failures: int = 0


class Fleet(Cluster):
    """A cluster of which every third host is in the zone that has the faults."""

    def __init__(self, network: Network, system: System, size: int) -> None:
        super().__init__(network, system, size, has_admin=True)
        self.zone = range(2, size, 3)
        self.steps: dict[str, Step] = {}
        self.counted_failures = 0
        # The names in the zone, while it is cut off.
        self.cut_off: set[str] = set()

    def command(self, index: int, name: str) -> list[str]:
        # This script has to keep its pace while the nodes are busy.
        return ["nice", "-n", "19", *super().command(index, name)]

    def may_fail(self, name: str, at: Node) -> bool:
        return super().may_fail(name, at) or (name in self.cut_off) != (at.name in self.cut_off)

    def processor_seconds(self) -> float:
        return counters(self)[1] / 1e3

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        step = self.steps[name] = Step()
        began = time.monotonic()
        before = self.processor_seconds()
        try:
            yield
            step.seconds = time.monotonic() - began
            step.processor_seconds = self.processor_seconds() - before
        finally:
            self.count_false_failures()
            progress(f"{self}, {name}: {step}")

    def count_false_failures(self) -> None:
        """Adds the new ones to the latest step."""
        if latest := next(reversed(self.steps.values()), None):
            latest.false_failures += self.false_failures - self.counted_failures
        self.counted_failures = self.false_failures

    async def pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
        self.count_false_failures()

    async def measure_start(self) -> None:
        with self.step("all start"):
            await self.start()

    async def measure_changes(self) -> None:
        await self.pause(SETTLE_TIME - REST_WINDOW)
        rest = await self.load()
        await self.partition()
        await self.end_zone("a third leaves", signal.SIGINT)
        with self.step("new nodes replace that third"):
            for index in self.zone:
                self.start_node(index)
                await asyncio.sleep(START_INTERVAL)
            await self.wait(self.is_complete)
        await self.pause(PAUSE)
        await self.starve(rest)
        await self.end_zone("a third is killed", signal.SIGKILL)

    async def load(self) -> float:
        """Returns the processor time of the next seconds."""
        before = self.processor_seconds()
        await asyncio.sleep(REST_WINDOW)
        return self.processor_seconds() - before

    async def measure_lost_zone(self) -> None:
        await self.pause(SETTLE_TIME)
        await self.cut_zone_off(0)

    async def cut_zone_off(self, min_seconds: float) -> None:
        self.cut_off = {self.nodes[index].name for index in self.zone}
        zone = "{ " + ", ".join(self.hosts[index].address for index in self.zone) + " }"
        rules = f"ip saddr {zone} ip daddr != {zone} drop\nip saddr != {zone} ip daddr {zone} drop\n"
        nft(f"table ip split {{ chain forward {{ type filter hook forward priority 0;\n{rules}}}\n}}")
        heal_at = time.monotonic() + min_seconds
        try:
            with self.step("a third is cut off"):
                await self.wait(lambda node: node.name in self.cut_off or not node.live & self.cut_off)
            await self.pause(heal_at - time.monotonic())
        finally:
            nft("delete table ip split")

    async def partition(self) -> None:
        await self.cut_zone_off(FAULT_TIME)
        with self.step("the partition heals"):
            await self.wait(self.is_complete)
        # The suspicions that the healing has caused end in this time.
        await self.pause(2 * PAUSE)
        self.cut_off = set()

    async def end_zone(self, name: str, how: signal.Signals) -> None:
        gone = [self.nodes.pop(index) for index in self.zone]
        names = {node.name for node in gone}
        self.victims |= names
        try:
            with self.step(name):
                for node in gone:
                    node.process.send_signal(how)
                await self.wait(lambda node: not node.live & names)
        finally:
            for node in gone:
                node.process.kill()
                node.process.wait()

    async def starve(self, rest: float) -> None:
        """Runs busy loops that weigh nine times as much as all nodes, and waits for at most twice the load at rest."""
        count = math.ceil(9 * len(self.nodes) * NICE_WEIGHT)
        loops = [self.network.start(["sh", "-c", "while :; do :; done"]) for _ in range(count)]
        await asyncio.sleep(FAULT_TIME)
        for loop in loops:
            loop.kill()
        with self.step("recovery from CPU overload"):
            async with asyncio.timeout(self.timeout):
                while await self.load() > 2 * rest or not all(map(self.is_complete, self.nodes.values())):
                    pass


def nft(rules: str) -> None:
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)


def tables(fleets: list[Fleet]) -> list[str]:
    sizes = dict.fromkeys(len(fleet.hosts) for fleet in fleets)
    return [size_table([fleet for fleet in fleets if len(fleet.hosts) == size]) for size in sizes]


def size_table(fleets: list[Fleet]) -> str:
    """Returns the medians of the times, and the sums of the false reports."""
    systems = list(dict.fromkeys(fleet.system for fleet in fleets))

    def runs(name: str, system: System) -> list[Step]:
        return [fleet.steps[name] for fleet in fleets if fleet.system == system and name in fleet.steps]

    def median(figures: list[float]) -> float:
        return statistics.median(figures or [math.nan])

    def row(name: str, system: System) -> list[str]:
        steps = runs(name, system)
        seconds = median([step.seconds for step in steps])
        return [
            name,
            system.name,
            str(len(steps)),
            str(sum(math.isinf(step.seconds) for step in steps)),
            f"over {fleets[0].timeout:.0f}" if math.isinf(seconds) else two_digits(seconds),
            two_digits(median([step.processor_seconds for step in steps])),
            str(sum(step.false_failures for step in steps)),
            *([ratio(seconds, median([step.seconds for step in runs(name, SERF)]))] if SERF in systems else []),
        ]

    title = f"{len(fleets[0].hosts)} nodes"
    header = [title, "program", "runs", "timed out", "seconds", "CPU seconds", "false failures"]
    if SERF in systems:
        header.append("seconds ÷ serf")
    names = dict.fromkeys(name for fleet in fleets for name in fleet.steps)
    return table(header, (row(name, system) for name in names for system in systems if runs(name, system)))
