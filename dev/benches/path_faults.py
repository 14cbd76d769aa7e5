"""Decides which IPv4 packets a path drops that only half works."""

import random
import threading
from dataclasses import dataclass

TCP = 6
UDP = 17
CLIENT = bytes([10, 78, 0, 2])


@dataclass(frozen=True)
class Fault:
    """What a broken path drops: all packets beyond its MTU, and a share of the others."""

    mtu: int = 1500
    loss: float = 0
    # None stands for all protocols.
    protocol: int | None = None
    spares_new_flows: bool = False
    spares_client_packets: bool = False
    # The seconds after the beginning of the load at which it begins and ends. Without any, it lasts.
    outages: tuple[tuple[float, float], ...] = ()
    # Whether the client's interface is down during the outages, so that its host reports the fault at once.
    sets_link_down: bool = False


class FaultyPath:
    """A path that has its fault while `is_broken` is set."""

    def __init__(self, fault: Fault) -> None:
        self.fault = fault
        self.is_broken = threading.Event()
        self.old_flows: set[tuple[int, bytes]] = set()

    def drops(self, packet: bytes) -> bool:
        protocol = packet[9]
        flow = (protocol, packet[20:24])
        if not self.is_broken.is_set():
            self.old_flows.add(flow)
            return False
        if len(packet) > self.fault.mtu:
            return True
        if self.fault.spares_new_flows and flow not in self.old_flows:
            return False
        if self.fault.spares_client_packets and packet[12:16] == CLIENT:
            return False
        return self.fault.protocol in (None, protocol) and random.random() < self.fault.loss
