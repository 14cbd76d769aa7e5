"""Prints how long `rumormill ping --all` takes in a healthy cluster, and what a look at the members costs the others.

It needs Linux, iproute2, util-linux and nftables. All traffic stays in its own network namespaces. The exit code is 3
if `ping --all` has reported a fault.
"""

import argparse
import asyncio
import json
import os
import statistics
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from clusters import Cluster, Network, System, progress
from measure import executable
from report import EXIT_FAULT, table, two_digits

INSIDE = "RUMORMILL_PING_ALL_INSIDE"
# In seconds. By then, the nodes have dialled their neighbors, and have sent what a look makes them send.
REST_TIME = 10


class Untagged(Cluster):
    """Nodes with an admin socket whose programs use no state."""

    def command(self, index: int, name: str) -> list[str]:
        return [word for word in super().command(index, name) if not word.startswith("--tag")]

    async def run(self, index: int, *words: str) -> subprocess.CompletedProcess[str]:
        admin = f"--admin={self.network.directory}/{self.hosts[index].address}.admin"
        command = [self.system.program, *words, admin]
        return await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)

    async def dials_of_others(self) -> int:
        """Returns the connections that all nodes but the first have dialled."""
        statuses = [json.loads((await self.run(index, "status", "--json")).stdout) for index in self.nodes if index]
        return sum(counts["dialled"] for status in statuses for counts in status["transports"].values())

    async def dials_after(self, *words: str) -> int:
        before = await self.dials_of_others()
        await self.run(0, *words)
        await asyncio.sleep(REST_TIME)
        return await self.dials_of_others() - before


async def measure(cluster: Untagged, runs: int) -> bool:
    """Prints the table. Returns whether all runs have passed."""
    await cluster.start_slowly()
    await asyncio.sleep(3 * REST_TIME)
    dials = [str(await cluster.dials_after(command)) for command in ["status", "members"]]
    seconds, failed = [], 0
    for run in range(runs):
        start = time.monotonic()
        # Each run is on another node, which has few connections yet.
        result = await cluster.run((run + 1) % len(cluster.hosts), "ping", "--all")
        seconds.append(time.monotonic() - start)
        if result.returncode != 0:
            failed += 1
            progress(result.stdout.rpartition("\n\n")[2] + result.stderr)
    header = ["nodes", "`ping --all`: median, s", "longest, s", "false alarms", "dials of others after `status`"]
    row = [str(len(cluster.hosts)), two_digits(statistics.median(seconds)), two_digits(max(seconds)), str(failed)]
    print(table([*header, "after `members`"], [[*row, *dials]]))
    return failed == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--size", type=int, default=101, help="the number of nodes")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--built", type=Path, action="append", default=[], help="a folder of programs not to build")
    arguments = parser.parse_args()
    # Cargo may need the network, so the program is built before the namespace is entered.
    program = str(executable("rumormill", arguments.built))
    if INSIDE not in os.environ:
        # Debian installs nft there.
        os.environ["PATH"] += ":/usr/sbin"
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    with ExitStack() as stack:
        network = Network(stack)
        network.secret = subprocess.check_output([program, "secret"], text=True).strip()
        cluster = Untagged(network, System("tcp and udp", program, "tcp+udp"), arguments.size, has_admin=True)
        if not asyncio.run(measure(cluster, arguments.runs)):
            sys.exit(EXIT_FAULT)


if __name__ == "__main__":
    main()
