"""Runs two nodes beside plain TCP over links that are full or half broken, and prints Markdown tables.

    python3 dev/benches/links.py PATH_OF_THE_PROGRAM_link             loads them beyond their link or their handlers
    python3 dev/benches/links.py PATH_OF_THE_PROGRAM_link --paths     breaks their path; fails if a call does
    python3 dev/benches/links.py PATH_OF_THE_PROGRAM_link --streams   adds reordering, loss or a rival; needs BBR
    python3 dev/benches/links.py PATH_OF_THE_PROGRAM_link --only "stream udp 100 30"

`--only` runs those rows once whose work, transports, Mbit/s and round trip begin with these words.

Each node has a network namespace of its own with a tun device, and this script carries the packets between the two: at
a rate, with a delay, and behind a queue of 100 ms or one round trip that drops its tail. It needs Linux, iproute2 and
util-linux, changes nothing outside of its namespaces, and takes three to ten minutes.
"""

import ctypes
import fcntl
import heapq
import os
import random
import select
import statistics
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace

from path_faults import TCP, UDP, Fault, FaultyPath
from report import two_digits

INSIDE = "RUMORMILL_LINKS_INSIDE"
CLONE_NEWNET = 0x4000_0000
TUNSETIFF = 0x4004_54CA
TUN_WITHOUT_HEADER = 0x1001
# Seconds after the beginning of the load.
OUTAGE = (3, 6)
FAULT_BEGINS = 3
SHORT_OUTAGES = Fault(loss=1, outages=((1, 3), (8, 10.5)))
LINK_DOWN = Fault(outages=((1, 3), (8, 10.8)), sets_link_down=True)
# Seconds by which a reordered packet is late.
REORDER_DELAY = 0.003
RUNS = 3
TIMEOUT = 90


@dataclass(frozen=True)
class Cell:
    """A work of the program `link`, over one link."""

    work: str
    schemes: str
    mbit: int
    round_trip_ms: int
    fault: Fault | None = None
    # The shares of all packets that are reordered and lost, from the start.
    reordering: float = 0
    loss: float = 0
    # Those of the kernel's TCP, and of quic and wt.
    congestion_control: str = "cubic"
    quic_congestion_control: str = "cubic"
    # Whether the client's host also has a bridge with a container.
    has_bridge: bool = False

    def plain(self) -> "Cell":
        work = f"plain-{self.work}" if self.fault or self.work.endswith("latency") else "plain"
        return replace(self, work=work, schemes="tcp", quic_congestion_control="cubic")

    def over(self, *schemes: str) -> list["Cell"]:
        return [replace(self, schemes=scheme) for scheme in schemes]

    def with_bbr_over(self, *schemes: str) -> list["Cell"]:
        return replace(self, quic_congestion_control="bbr").over(*schemes)

    def __str__(self) -> str:
        option = " with BBR" if self.quic_congestion_control == "bbr" else ""
        return f"{self.schemes}{option} | {self.mbit} | {self.round_trip_ms}"


SHARES = [
    ("requests of 16 kB, offered at 10 times the bandwidth", Cell("requests", "tcp+udp", 10, 30)),
    ("replies of 16 kB, offered at 10 times the bandwidth", Cell("replies", "tcp+udp", 10, 30)),
    ("a topic, offered at twice the bandwidth", Cell("topic", "tcp+udp", 10, 30)),
    ("a topic, offered at twice the bandwidth", Cell("topic", "quic", 1, 100)),
    ("a stream", Cell("stream", "tcp+udp", 10, 30)),
    ("a stream", Cell("stream", "tcp+udp", 100, 250)),
    ("a stream", Cell("stream", "quic", 100, 250)),
    ("a stream", Cell("stream", "udp", 100, 30)),
    ("a stream", Cell("stream", "udp", 1, 100)),
    ("plain TCP beside a stream", Cell("rival", "udp", 1, 100)),
]
HANDLERS = Cell("handlers", "tcp+udp", 10, 30)
DELAYS = [
    ("a small call while 64 callers send 60 kB each", Cell("small", "tcp+udp", 10, 30)),
    ("a topic that uses half of the bandwidth catches up after an outage of 3 s", Cell("outage", "tcp+udp", 10, 30)),
]
PATHS = [
    ("none", Cell("large-requests", "udp+tcp", 100, 1, Fault())),
    ("MTU of 1,400", Cell("large-requests", "udp+tcp", 100, 1, Fault(mtu=1400))),
    ("MTU of 1,400", Cell("large-requests", "udp+tcp+quic", 100, 1, Fault(mtu=1400))),
    ("MTU of 1,400, large replies", Cell("large-replies", "tls", 100, 1, Fault(mtu=1400))),
    ("MTU of 1,400, large replies", Cell("large-replies", "ws", 100, 1, Fault(mtu=1400))),
    ("MTU of 1,400, large replies", Cell("large-replies", "wss", 100, 1, Fault(mtu=1400))),
    ("open connections are blocked", Cell("large-requests", "quic", 100, 1, Fault(loss=1, spares_new_flows=True))),
    ("open connections are blocked", Cell("large-requests", "wt", 100, 1, Fault(loss=1, spares_new_flows=True))),
    ("all TCP is dropped", Cell("large-requests", "udp+tcp", 100, 1, Fault(loss=1, protocol=TCP))),
    ("short outages, both call", Cell("two-way", "udp+tcp", 100, 1, SHORT_OUTAGES)),
    ("short outages, both call", Cell("two-way", "quic", 100, 1, SHORT_OUTAGES)),
    ("short outages of TCP, both call", Cell("two-way", "udp+tcp", 100, 1, replace(SHORT_OUTAGES, protocol=TCP))),
    (
        "short outages of one direction, both call",
        Cell("two-way", "tcp", 100, 1, replace(SHORT_OUTAGES, spares_client_packets=True)),
    ),
    ("a link goes down, both call", Cell("two-way", "udp", 100, 1, LINK_DOWN)),
    ("a link goes down, both call", Cell("two-way", "udp+tcp", 100, 1, LINK_DOWN)),
    ("a link goes down beside a bridge, both call", Cell("two-way", "udp+tcp", 100, 1, LINK_DOWN, has_bridge=True)),
]
# Nodes do not leave a route for its losses, so calls may fail here.
LOSSY_PATHS = [
    (
        "open TCP connections lose 10 %",
        Cell("large-requests", "udp+tcp", 100, 1, Fault(loss=0.1, protocol=TCP, spares_new_flows=True)),
    ),
    ("UDP loses 30 %", Cell("large-requests", "quic+tcp", 100, 1, Fault(loss=0.3, protocol=UDP))),
]
REORDERED = Cell("stream", "tcp", 50, 10, reordering=0.02)
LOSSY = Cell("stream", "tcp", 50, 40, loss=0.005, congestion_control="bbr")
SHARED = Cell("rival", "tcp", 50, 20)
LOSSY_CALLS = Cell("latency", "tcp", 100, 40, loss=0.01)
STREAMS = [
    (name, cell)
    for name, cells in [
        ("a stream, 2 % reordered", REORDERED.over("tcp", "quic", "wt")),
        ("a stream, 0.5 % lost, TCP uses BBR", LOSSY.over("tcp", "quic") + LOSSY.with_bbr_over("quic", "wt")),
        ("plain TCP beside a stream", SHARED.over("tcp", "quic") + SHARED.with_bbr_over("quic")),
    ]
    for cell in cells
]
LATENCIES = [("calls of 5 kB, 1 % lost", cell) for cell in LOSSY_CALLS.over("quic") + LOSSY_CALLS.with_bbr_over("quic")]


def enter_new_host(address: str, congestion_control: str) -> int:
    """Moves this thread and its later children to a new namespace, and returns the device there."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "no network namespace")
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wire", TUN_WITHOUT_HEADER))
    ip("link set lo up", f"address add {address}/32 dev wire")
    set_link_up(congestion_control)
    return device


def set_link_up(congestion_control: str) -> None:
    """Also adds the route, which a link loses when it goes down."""
    ip("link set wire up txqueuelen 20000", f"route add 10.78.0.0/24 dev wire congctl {congestion_control}")


def add_bridge() -> None:
    """Adds a bridge as Docker has it while a container runs."""
    ip(
        "link add docker0 up type bridge",
        "address add 172.17.0.1/16 dev docker0",
        "link add veth0 up master docker0 type veth peer name container",
        "link set container up",
    )


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def carry(devices: list[int], cell: Cell, drops: Callable[[bytes], bool]) -> None:
    """Carries the packets of both directions."""
    max_queue = max(0.1, cell.round_trip_ms / 1000)
    free_at = dict.fromkeys(devices, 0.0)
    under_way: dict[int, list[tuple[float, bytes]]] = {device: [] for device in devices}
    while True:
        due = min((packets[0][0] for packets in under_way.values() if packets), default=time.monotonic() + 1)
        readable, _, _ = select.select(devices, [], [], max(due - time.monotonic(), 0.0005))
        now = time.monotonic()
        for device in readable:
            packet = os.read(device, 2048)
            if free_at[device] <= now + max_queue and not drops(packet) and random.random() >= cell.loss:
                free_at[device] = max(free_at[device], now) + len(packet) / (cell.mbit * 125_000)
                delay = cell.round_trip_ms / 2000 + (REORDER_DELAY if random.random() < cell.reordering else 0)
                heapq.heappush(under_way[device], (free_at[device] + delay, packet))
        for packets, to in zip(under_way.values(), reversed(devices), strict=True):
            while packets and packets[0][0] <= now:
                # A device that is down refuses the packet.
                with suppress(OSError):
                    os.write(to, heapq.heappop(packets)[1])


def measure(cell: Cell) -> list[float]:
    """Returns the figures of a cell. It needs a process of its own."""
    if cell.work == "two-way":
        # A change of connections races with senders on other threads, however few cores there are.
        os.environ["TOKIO_WORKER_THREADS"] = "4"
    with ExitStack() as stack:

        def start(work: str) -> subprocess.Popen[bytes]:
            command = ["timeout", str(TIMEOUT), sys.argv[1], work, cell.schemes, str(cell.mbit * 125_000)]
            command += [f"transports.{scheme}.congestion={cell.quic_congestion_control}" for scheme in ("quic", "wt")]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=0))
            stack.callback(process.terminate)
            assert process.stdout and process.stdout.readline(), f"{work} has not started"
            return process

        devices = [enter_new_host("10.78.0.1", cell.congestion_control)]
        start("serve")
        devices.append(enter_new_host("10.78.0.2", cell.congestion_control))
        if cell.has_bridge:
            add_bridge()
        path = FaultyPath(cell.fault or Fault(loss=1))
        threading.Thread(target=carry, args=(devices, cell, path.drops), daemon=True).start()
        client = start(cell.work)
        if cell.fault and cell.fault.sets_link_down:
            for begins, ends in cell.fault.outages:
                threading.Timer(begins, ip, ["link set wire down"]).start()
                threading.Timer(ends, set_link_up, [cell.congestion_control]).start()
        elif cell.fault and cell.fault.outages:
            for begins, ends in cell.fault.outages:
                threading.Timer(begins, path.is_broken.set).start()
                threading.Timer(ends, path.is_broken.clear).start()
        elif cell.fault:
            threading.Timer(FAULT_BEGINS, path.is_broken.set).start()
        if cell.work != "outage":
            return [float(figure) for figure in client.communicate()[0].split()]
        threading.Timer(OUTAGE[0], path.is_broken.set).start()
        threading.Timer(OUTAGE[1], path.is_broken.clear).start()
        return [float(client.communicate()[0]) - OUTAGE[1]]


def print_paths() -> None:
    """Prints the most failed calls of any run, and the medians of the other figures."""
    rows = PATHS + LOSSY_PATHS
    cells = dict.fromkeys(each for _, cell in rows for each in (cell, cell.plain()))
    with ProcessPoolExecutor(4, max_tasks_per_child=1) as pool:
        runs = {cell: [pool.submit(measure, cell) for _ in range(RUNS)] for cell in cells}

    def columns(cell: Cell) -> str:
        failed, *times = zip(*(run.result() for run in runs[cell]), strict=True)
        medians = [statistics.median(each) for each in times]
        return " | ".join([f"{max(failed):.0f}", *("-" if it == float("inf") else two_digits(it) for it in medians)])

    heads = "failed calls | slowest, ms | median at the end, ms"
    print(f"| fault | transports | {heads} | plain TCP: {heads} |\n{'|---' * 8}|")
    for name, cell in rows:
        print(f"| {name} | {cell.schemes} | {columns(cell)} | {columns(cell.plain())} |")
    if any(run.result()[0] for _, cell in PATHS for run in runs[cell]):
        sys.exit("calls have failed on a path that nodes should get around")


def print_shares(rows: list[tuple[str, Cell]], figures: dict[Cell, float]) -> None:
    print("| throughput | transports | Mbit/s | round trip, ms | ÷ link | ÷ plain TCP |\n|---|---|---|---|---|---|")
    for name, cell in rows:
        print(f"| {name} | {cell} | {figures[cell]:.2f} | {figures[cell] / figures[cell.plain()]:.2f} |")


def print_streams() -> None:
    """Prints the medians of the runs."""
    cells = dict.fromkeys(each for _, cell in STREAMS + LATENCIES for each in (cell, cell.plain()))
    with ProcessPoolExecutor(3, max_tasks_per_child=1) as pool:
        runs = {cell: [pool.submit(measure, cell) for _ in range(RUNS)] for cell in cells}
    print_shares(STREAMS, {cell: statistics.median(run.result()[0] for run in runs[cell]) for cell in cells})

    def columns(cell: Cell) -> str:
        figures = zip(*(run.result() for run in runs[cell]), strict=True)
        return " | ".join(two_digits(statistics.median(each)) for each in figures)

    heads = "median, ms | p99, ms"
    print(f"\n| latency | transports | Mbit/s | round trip, ms | {heads} | plain TCP: {heads} |\n{'|---' * 8}|")
    for name, cell in LATENCIES:
        print(f"| {name} | {cell} | {columns(cell)} | {columns(cell.plain())} |")


def print_loads() -> None:
    cells = dict.fromkeys([cell for _, cell in SHARES + DELAYS] + [HANDLERS] + [cell.plain() for _, cell in SHARES])
    figures: dict[Cell, float] = {}
    # The packets of a quick link need a processor of their own.
    for jobs, is_quick in [(3, False), (1, True)]:
        some = [cell for cell in cells if (cell.mbit > 10) == is_quick]
        with ProcessPoolExecutor(jobs, max_tasks_per_child=1) as pool:
            figures.update(zip(some, (figure for (figure,) in pool.map(measure, some)), strict=True))
    print_shares(SHARES, figures)
    print("\n| latency | transports | Mbit/s | round trip, ms | seconds |\n|---|---|---|---|---|")
    for name, cell in DELAYS:
        print(f"| {name} | {cell} | {two_digits(figures[cell])} |")
    print("\n| busy handlers | transports | Mbit/s | round trip, ms | calls ÷ capacity |\n|---|---|---|---|---|")
    print(f"| each holds its thread for 10 ms, 10 times too many calls | {HANDLERS} | {figures[HANDLERS]:.2f} |")


def print_only(words: list[str]) -> None:
    """Prints the raw figures of one run of each row that matches."""
    rows = [
        (name, cell)
        for name, cell in SHARES + DELAYS + PATHS + LOSSY_PATHS + STREAMS + LATENCIES
        if [cell.work, cell.schemes, str(cell.mbit), str(cell.round_trip_ms)][: len(words)] == words
    ]
    if not rows:
        sys.exit("no row matches")
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        for name, cell in rows:
            print(f"{name} | {cell} |", *(f"{figure:.2f}" for figure in pool.submit(measure, cell).result()))


def main() -> None:
    are_options_valid = sys.argv[2:] in ([], ["--paths"], ["--streams"]) or sys.argv[2:-1] == ["--only"]
    if len(sys.argv) < 2 or sys.argv[1].startswith("-") or not are_options_valid:
        sys.exit(__doc__)
    if INSIDE not in os.environ:
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    if "--paths" in sys.argv:
        print_paths()
    elif "--only" in sys.argv:
        print_only(sys.argv[3].split())
    elif "--streams" in sys.argv:
        print_streams()
    else:
        print_loads()


if __name__ == "__main__":
    main()
