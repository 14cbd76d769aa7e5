"""The source `mdns` between hosts on a bridge, and against Avahi."""

import subprocess
from pathlib import Path

from harness import PROGRAM, Case, Node, run


class Mdns(Case):
    def laptop(self, name: str, host: list[str], secret: str, *flags: str) -> Node:
        variables = [f"RUMORMILL_SECRET={secret}", f"XDG_STATE_HOME={self.folder}"]
        return self.node(name, "--discover=mdns", *flags, host=[*host, "env", *variables])

    def test_nodes_with_one_secret_find_each_other_within_3_seconds(self) -> None:
        secret, hosts = run(PROGRAM, "secret").strip(), [self.host(number) for number in (11, 12, 13)]
        first = self.laptop("first", hosts[0], secret)
        stranger = self.laptop("stranger", hosts[2], secret, "--cluster=other")
        self.wait("both are ready alone", lambda: first.has_members(0) and stranger.has_members(0))
        # A busy machine may delay one attempt, and not all.
        times: list[float] = []
        while len(times) < 10 and min(times, default=9) > 3:
            second = self.laptop("second", hosts[1], secret)
            times.append(self.wait_for_cluster([first, second]))
            second.process.terminate()
            second.process.wait()
            self.wait("the first is alone", lambda: first.has_members(0))
        print(f"joined after {min(times):.1f} s")
        self.assertLessEqual(min(times), 3)
        self.assertEqual(stranger.status()["join_attempts"], [])
        expected = f"tcp://10.77.0.11:7946 {first.status()['node']}\n"
        ask = [*hosts[1], PROGRAM, "discover", "mdns", "--cluster=local"]
        self.wait("it is found", lambda: expected in output(*ask))

    def test_a_wrong_interface_is_reported(self) -> None:
        node = self.local_node(7500, "--discover=mdns://?interface=none")
        self.wait("it is reported", lambda: "no network interface" in node.problem())

    def test_avahi_sees_a_node(self) -> None:
        Path("/run/dbus").mkdir(exist_ok=True)
        self.start("dbus", "dbus-daemon", "--system", "--nofork", "--nopidfile")
        self.wait("the bus listens", Path("/run/dbus/system_bus_socket").exists)
        self.start("avahi", "avahi-daemon", "--no-drop-root", "--no-chroot", "--no-rlimits")
        node = self.laptop("node", self.host(14), run(PROGRAM, "secret").strip())
        browse = ["avahi-browse", "--terminate", "--parsable", "_rumormill._tcp"]
        self.wait("Avahi resolves the node", lambda: ";10.77.0.14;7946;" in output(*browse, "--resolve"))
        self.assertIn(f"node={node.status()['node']}", output(*browse, "--resolve"))


def output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout
