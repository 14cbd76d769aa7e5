"""Compares `rumormill node` with serf at rest and with failures, and prints a Markdown table for each part.

  rest    what an idle node costs
  kill    `kill -9` of a member, until all others have dropped it
  silent  the same for a host that goes silent
  half    a member that half works: until it owns no keys, and until it is back
  many    many hosts change at once; it runs only if it is named, one cluster at a time, for four minutes each
  spread  how soon a broadcast arrives: in the start, at rest and in an update; as `many`, for two minutes each

Both programs have their defaults for a LAN and a shared secret. Each process has a network namespace of its own, and
the clusters of one size run side by side, about 250 processes at a time. A run takes about six minutes, and two cores
suffice if they are otherwise idle.

The script needs Linux, iproute2, util-linux, nftables and serf, and changes nothing outside of its namespaces. Its exit
code is 3 if a cluster did not reach a state in time, or dropped a live member.
"""

import argparse
import asyncio
import math
import os
import random
import resource
import statistics
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

import mass_changes
import spread
from clusters import SERF, Cluster, Network, System, counters, levels, progress
from report import EXIT_FAULT, ratio, table, two_digits

# A cluster that needs the whole machine.
Large = TypeVar("Large", mass_changes.Fleet, spread.Broadcasters)

PARTS = ["rest", "kill", "silent", "half"]
TRANSPORTS = ["tcp+udp", "tcp", "tls", "unix", "udp", "quic"]
INSIDE = "RUMORMILL_HOSTS_INSIDE"
# Times in seconds.
JOIN_TIMEOUT = 3
RECOVERY_TIMEOUT = 120
FAULT_TIME = 60
# Serf takes so long for each kill that it begins none after this time.
SERF_KILL_TIME = 130
# The size of the clusters of the parts `silent` and `half`.
FEW = 10
# For a system of which no measured start has worked.
MAX_SLOW_STARTS = 2
FAULTS = {
    "sends": "loses 80 % of what it sends",
    "gets": "loses 80 % of what it gets",
    "cut": "is cut off for 3 s in every 10",
}


@dataclass
class Results:
    """The figures by system, and by the size of the cluster or the fault."""

    rest: dict[tuple[System, int], list[float]] = field(default_factory=dict)
    kill: dict[tuple[System, int], list[float]] = field(default_factory=dict)
    silent: dict[tuple[System, int], list[float]] = field(default_factory=dict)
    half: dict[tuple[System, str], list[str]] = field(default_factory=dict)
    many: list[mass_changes.Fleet] = field(default_factory=list)
    broadcasters: list[spread.Broadcasters] = field(default_factory=list)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rumormill", type=Path, help="a release build of the program")
    parser.add_argument("--parts", nargs="+", choices=[*PARTS, "many", "spread"], default=PARTS)
    parser.add_argument(
        "--transports", nargs="+", choices=TRANSPORTS, default=TRANSPORTS, help="later sizes use the first"
    )
    parser.add_argument("--sizes", nargs="+", type=int, default=[10, 50], help="of rest, kill, many and spread")
    parser.add_argument("--rounds", type=int, default=1, help="of many and spread")
    parser.add_argument("--starts", type=int, default=1, help="in each round; the first that works has all changes")
    parser.add_argument("--without-serf", action="store_true", help="for many and spread")
    parser.add_argument("--kills", type=int, default=20, help="for each row of kill and silent")
    parser.add_argument("--settle", type=int, default=110, help="seconds before a cluster is at rest, over 90")
    parser.add_argument("--seconds", type=int, default=30, help="for which the rest is measured")
    parser.add_argument("--older", type=Path, help="an earlier release, for rest, silent, many and spread")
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
    printed = [tables[part](results) for part in PARTS if part in arguments.parts]
    print("\n\n".join([*printed, *mass_changes.tables(results.many), *spread.tables(results.broadcasters)]))
    false_failures = sum(cluster.false_failures for cluster in clusters if cluster.system != SERF)
    # The table of `many` has a column for them.
    if arguments.parts != ["many"]:
        print("\n| in all rumormill clusters of this command | times |\n|---|---|")
        print(f"| a live member was reported as failed | {false_failures} |")
    if false_failures or any(cluster.is_broken for cluster in clusters):
        sys.exit(EXIT_FAULT)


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
        self.older: list[System] = []
        if arguments.older:
            older = str(arguments.older.resolve())
            self.older.append(System("tcp and udp, the older release", older, "tcp+udp"))
        self.baselines += self.older

    async def measure(self) -> None:
        first, *others = self.arguments.sizes
        await self.measure_size(first, self.ours, self.arguments.parts)
        for size in others:
            await self.measure_size(size, self.ours[:1], [it for it in self.arguments.parts if it in ("rest", "kill")])
        if "many" in self.arguments.parts:
            await self.measure_singly(mass_changes.Fleet, self.results.many)
        if "spread" in self.arguments.parts:
            await self.measure_singly(spread.Broadcasters, self.results.broadcasters)

    async def measure_singly(self, kind: type[Large], results: list[Large]) -> None:
        for size in self.arguments.sizes:
            for _ in range(self.arguments.rounds):
                results += await self.measure_round(kind, size)
        # The table shows where the other programs give up, and that is no failure of the run.
        self.clusters += [cluster for cluster in results if cluster.system == self.ours[0]]

    async def measure_round(self, kind: type[Large], size: int) -> list[Large]:
        """The systems start in turns. The first cluster of each that agrees goes through the changes."""
        systems = [self.ours[0], *self.older, *([] if self.arguments.without_serf else [SERF])]
        clusters: list[Large] = []

        def has_started(system: System) -> bool:
            return any(cluster.has_started for cluster in clusters if cluster.system == system)

        async def run(system: System, is_slow: bool) -> None:
            cluster = kind(self.network, system, size)
            await cluster.attempt(cluster.start_slowly if is_slow else cluster.measure_start)
            if not has_started(system):
                await cluster.attempt(cluster.measure_changes)
            elif isinstance(cluster, mass_changes.Fleet):
                # This time varies between runs.
                await cluster.attempt(cluster.measure_lost_zone)
            cluster.stop()
            for node in cluster.nodes.values():
                node.process.wait()
            clusters.append(cluster)

        for system in systems * self.arguments.starts:
            await run(system, is_slow=False)
        for system in systems * MAX_SLOW_STARTS:
            if not has_started(system):
                await run(system, is_slow=True)
        return clusters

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
            _, proportional, descriptors = await asyncio.to_thread(levels, cluster)
            totals = [*rates, proportional, descriptors]
            self.results.rest[cluster.system, len(cluster.hosts)] = [total / len(cluster.hosts) for total in totals]
        for cluster in clusters:
            cluster.stop()

    async def kill(self, cluster: Cluster, is_silent: bool) -> None:
        results = self.results.silent if is_silent else self.results.kill
        seconds = results.setdefault((cluster.system, len(cluster.hosts)), [])
        seconds += await kill(cluster, self.arguments.kills, is_silent)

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


async def kill(cluster: Cluster, kills: int, is_silent: bool) -> list[float]:
    """Kills and replaces one member at a time, and returns the seconds until all others had dropped each."""
    seconds: list[float] = []

    async def kill_one() -> None:
        # The pause covers a probe interval, and lets the gossip about the last join end.
        await asyncio.sleep(random.random() + (0.5 if is_silent else 1.5))
        # While the last node has not joined, no victim is known to all. The first host has the seed, and stays.
        await cluster.wait(lambda _: any(index > 0 for index in cluster.known_to_all()))
        index = random.choice([index for index in cluster.known_to_all() if index])
        victim = cluster.nodes.pop(index)
        cluster.victims.add(victim.name)
        if is_silent:
            await cluster.network.set_fault("cut", cluster.hosts[index], True)
        killed_at = time.monotonic()
        victim.process.kill()
        await cluster.wait(lambda node: victim.name not in node.live)
        seconds.append(max(node.failed_at[victim.name] for node in cluster.nodes.values()) - killed_at)
        if is_silent:
            await cluster.network.set_fault("cut", cluster.hosts[index], False)
        victim.process.wait()
        cluster.start_node(index)
        # If the gossip of serf misses a member, that learns of the join only after a minute.
        with suppress(TimeoutError):
            await cluster.wait(cluster.is_complete, JOIN_TIMEOUT)

    deadline = time.monotonic() + (SERF_KILL_TIME if cluster.system == SERF else math.inf)
    while len(seconds) < kills and time.monotonic() < deadline and not cluster.is_broken:
        await cluster.attempt(kill_one)
    cluster.stop()
    progress(f"{'silent' if is_silent else 'killed'} among {cluster}: " + " ".join(f"{it:.2f}" for it in seconds))
    return seconds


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


def rest_table(results: Results) -> str:
    header = ["a node at rest", "nodes", "bytes/s", "CPU, ms/s", "proportional MB", "descriptors"]
    rows = ([system.name, str(size), *map(two_digits, figures)] for (system, size), figures in results.rest.items())
    return table(header, rows)


def kill_table(results: Results) -> str:
    return times_table("`kill -9`, until all have dropped it", results.kill)


def silent_table(results: Results) -> str:
    return times_table("a silent host, until all have dropped it", results.silent)


def times_table(title: str, results: dict[tuple[System, int], list[float]]) -> str:
    def row(system: System, size: int) -> list[str]:
        seconds, serf = results[system, size], results.get((SERF, size)) or [math.nan]
        mean = statistics.mean(seconds)
        times = [two_digits(mean), two_digits(max(seconds)), ratio(mean, statistics.mean(serf))]
        return [system.name, str(size), str(len(seconds)), *times]

    rows = (row(*key) for key, seconds in results.items() if seconds)
    return table([title, "nodes", "times", "mean, s", "longest, s", "mean ÷ serf"], rows)


def half_table(results: Results) -> str:
    header = [
        f"a fault of one member in {FEW}",
        "program",
        "until it gets no work",
        "until it gets work again",
        "most events in the minute",
    ]
    keys = sorted(results.half, key=lambda key: (list(FAULTS).index(key[1]), key[0] == SERF))
    rows = ([FAULTS[fault], "serf" if it == SERF else "rumormill", *results.half[it, fault]] for it, fault in keys)
    return table(header, rows)


if __name__ == "__main__":
    main()
