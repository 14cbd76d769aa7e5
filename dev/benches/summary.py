"""Prints the main figures of rumormill beside those of its peers, with the median and the range of several runs.

It takes about 15 minutes on two idle cores, and needs Linux, iproute2, util-linux, nftables, serf and nats-server. All
traffic stays in its own network namespaces. It reports each figure on standard error as soon as it has it.

If a part fails, the others still run. The table is then incomplete, and the exit code is 1. It is 3 if the table is
complete, but a run has shown a fault, such as a lost message or a live member that was dropped.
"""

import argparse
import asyncio
import math
import os
import resource
import statistics
import subprocess
import sys
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import hosts
from clusters import SERF, START_INTERVAL, Cluster, Network, System, levels, progress
from mass_changes import Fleet
from measure import executable, tables_of
from report import EXIT_FAULT, table, two_digits
from spread import Broadcasters

INSIDE = "RUMORMILL_SUMMARY_INSIDE"
OURS = "rumormill"
# The program that each part needs. A part is a method of `Summary`.
PARTS = {
    "kill": "rumormill",
    "memory": "rumormill",
    "broadcast": "rumormill",
    "zone": "rumormill",
    "messages": "transports",
    "calls": "calls",
    "topic": "broadcast",
}
# In seconds.
PROGRAM_TIMEOUT = 180


@dataclass(frozen=True)
class Extent:
    """The size of a run."""

    many_nodes: int = 100
    few_nodes: int = 10
    publishers: int = 32
    kills: int = 5
    rounds: int = 5
    # A node keeps the connections of its start for 90 s.
    idle_seconds: int = 140


QUICK = Extent(many_nodes=6, few_nodes=3, publishers=4, kills=1, rounds=1, idle_seconds=1)


class Summary:
    """The parts, and their figures so far."""

    def __init__(self, network: Network, programs: dict[str, Path], extent: Extent, runs: int) -> None:
        self.network = network
        self.programs = programs
        self.extent = extent
        self.runs = runs
        # The figure of each run, by row and system.
        self.figures: dict[str, dict[str, list[float]]] = {}
        self.clusters: list[Cluster] = []
        self.problems: list[str] = []
        self.is_complete = True

    async def measure(self, parts: list[str]) -> None:
        for number, part in enumerate(parts, 1):
            progress(f"part {number} of {len(parts)}: {part}")
            try:
                await getattr(self, part)()
            except (LookupError, OSError, ValueError, subprocess.SubprocessError):
                traceback.print_exc()
                self.problems.append(f"the part {part} has failed")
                self.is_complete = False
            self.stop_clusters()

    async def broadcast(self) -> None:
        size = self.extent.many_nodes
        for system in self.turns():
            cluster = Broadcasters(self.network, system, size)
            await self.start(cluster)
            await cluster.measure_rest()
            if cluster.phases["at rest"].missing:
                self.problems.append(f"{system.name} has lost broadcasts")
            self.add(f"seconds for a broadcast among {size} nodes, p99", system.name, cluster.phases["at rest"].p99)
            self.stop_clusters()

    async def kill(self) -> None:
        row = f"seconds until {self.extent.few_nodes} nodes drop a killed process on a live host"
        clusters = await self.start_small_clusters()
        runs = await asyncio.gather(*(hosts.kill(cluster, self.extent.kills, is_silent=False) for cluster in clusters))
        for cluster, seconds in zip(clusters, runs, strict=True):
            if not cluster.is_broken:
                self.add(row, cluster.system.name, statistics.mean(seconds))

    async def zone(self) -> None:
        size = self.extent.many_nodes
        for system in self.turns():
            fleet = Fleet(self.network, system, size)
            self.clusters.append(fleet)
            # A step that times out counts as infinitely slow.
            with suppress(TimeoutError):
                await fleet.measure_start()
            row = f"seconds until {size} starting nodes know each other"
            self.add(row, system.name, fleet.steps["all start"].seconds)
            await fleet.complete_start()
            with suppress(TimeoutError):
                await fleet.measure_lost_zone()
            row = f"seconds until {size - len(fleet.zone)} nodes drop a lost zone of {len(fleet.zone)}"
            self.add(row, system.name, fleet.steps["a third is cut off"].seconds)
            self.stop_clusters()

    async def memory(self) -> None:
        clusters = await self.start_small_clusters()
        await asyncio.sleep(self.extent.idle_seconds)
        for cluster in clusters:
            resident, _, _ = levels(cluster)
            self.add("resident MB of an idle node", cluster.system.name, resident / len(cluster.nodes))

    async def messages(self) -> None:
        rivals = {OURS: "rumormill, endpoint with `send_to`", "plain tokio, batched": "tokio, buffered by hand"}
        arguments = f"--only tcp/own-1KiB --rival buffered,send-to --rounds {self.extent.rounds} --ms 800"
        for output in self.outputs("transports", *arguments.split()):
            for name, rival in rivals.items():
                rate = number_in(output, f"tcp/own-1KiB | {rival}", "per second")
                self.add("messages/s of 1 KiB with `send_to`", name, rate)

    async def calls(self) -> None:
        columns = {OURS: OURS, "tarpc with TLS": "tarpc with TLS", "plain tarpc": "tarpc"}
        for load in ["1 caller, 64 B", "4 callers, 1 MB"]:
            for output in self.outputs("calls", "peers", load, "--rounds", str(self.extent.rounds), "--ms", "400"):
                for name, column in columns.items():
                    self.add(f"calls/s, {load}", name, number_in(output, load, column))

    async def topic(self) -> None:
        size = self.extent.publishers
        row = f"median ms for a topic message, 200/s from {size} nodes"
        arguments = f"topics load {size} {size} 256 200 --process-per-node --rounds 1"
        for output in self.outputs("broadcast", *arguments.split()):
            for name, column in {OURS: OURS, "plain nats-server": "nats-server"}.items():
                if number_in(output, "delivered, %", column) < 100:
                    self.problems.append(f"{name} has lost topic messages")
                self.add(row, name, number_in(output, "median latency, ms", column))

    def turns(self) -> list[System]:
        return [System(OURS, str(self.programs["rumormill"]), "tcp+udp"), SERF] * self.runs

    async def start(self, cluster: Cluster) -> None:
        self.clusters.append(cluster)
        await cluster.start_all(START_INTERVAL)
        await cluster.complete_start()

    async def start_small_clusters(self) -> list[Cluster]:
        """Starts a cluster for each run. They are nearly idle, so all runs can take place at once."""
        clusters = [Cluster(self.network, system, self.extent.few_nodes) for system in self.turns()]
        for cluster in clusters:
            await self.start(cluster)
        return clusters

    def stop_clusters(self) -> None:
        for cluster in self.clusters:
            if cluster.is_broken:
                self.problems.append(f"a cluster of {cluster} has failed")
                self.is_complete = False
            if cluster.false_failures and cluster.system != SERF:
                self.problems.append(f"a cluster of {cluster} has dropped a live member")
            cluster.stop()
            for node in cluster.nodes.values():
                node.process.wait()
        self.clusters.clear()

    def outputs(self, program: str, *arguments: str) -> Iterator[str]:
        """Yields what a benchmark prints in each run."""
        for _ in range(self.runs):
            yield subprocess.check_output([self.programs[program], *arguments], text=True, timeout=PROGRAM_TIMEOUT)

    def add(self, row: str, system: str, figure: float) -> None:
        self.figures.setdefault(row, {}).setdefault(system, []).append(figure)
        progress(f"{row}: {shown(figure)} ({system})")

    def table(self) -> str:
        rows = []
        for row, systems in self.figures.items():
            peers = [f"{name}: {self.cell(figures)}" for name, figures in systems.items() if name != OURS]
            rows.append([row, self.cell(systems.get(OURS, [])), "; ".join(peers)])
        return table(["figure", OURS, "peer"], rows)

    def cell(self, figures: list[float]) -> str:
        if len(figures) < self.runs:
            return "-"
        return f"{shown(statistics.median(figures))} ({shown(min(figures))} to {shown(max(figures))})"


def shown(figure: float) -> str:
    return "timeout" if math.isinf(figure) else two_digits(figure).replace(" ", ",")


def number_in(output: str, row: str, column: str) -> float:
    """Returns a number of the first table row that begins with `row`."""
    for head, *lines in map(str.splitlines, tables_of(output)):
        for line in lines:
            if line.startswith(f"| {row} |"):
                cells = dict(zip(head[2:-2].split(" | "), line[2:-2].split(" | "), strict=True))
                return float(cells[column].replace(" ", ""))
    raise LookupError(f"no row '{row}' in:\n{output}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="zone also times the start")
    parser.add_argument("--runs", type=int, default=3, help="for each figure")
    parser.add_argument("--quick", action="store_true", help="small runs, to see that everything works")
    parser.add_argument("--built", type=Path, action="append", default=[], help="a folder of programs not to build")
    arguments = parser.parse_args()
    # Cargo may need the network, so the programs are built before the namespace is entered.
    programs = {PARTS[part]: executable(PARTS[part], arguments.built) for part in arguments.parts}
    if INSIDE not in os.environ:
        # Debian installs nats-server and nft there.
        os.environ["PATH"] += ":/usr/sbin"
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    with ExitStack() as stack:
        network = Network(stack)
        if "rumormill" in programs:
            network.secret = subprocess.check_output([programs["rumormill"], "secret"], text=True).strip()
        summary = Summary(network, programs, QUICK if arguments.quick else Extent(), arguments.runs)
        try:
            asyncio.run(summary.measure(arguments.parts))
        finally:
            print(summary.table(), flush=True)
    for problem in summary.problems:
        progress(problem)
    if summary.problems:
        sys.exit(EXIT_FAULT if summary.is_complete else 1)


if __name__ == "__main__":
    main()
