"""Hubs with the configurations in `deploy/`, and their leaf nodes, as processes on the loopback."""

import os
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[3] / "deploy"
PASSWORD = "test-password"
START_TIMEOUT = 60


class Process:
    """A server that listens for NATS clients at `port`."""

    def __init__(self, command: list[str], port: int, folder: Path) -> None:
        self.port, self._command, self._folder = port, command, folder
        self.start()

    def start(self) -> None:
        environment = os.environ | {"BROKER_PASSWORD": PASSWORD, "ROUTE_PASSWORD": PASSWORD}
        with (self._folder / "log").open("a") as log:
            self._process = subprocess.Popen(
                self._command, cwd=self._folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + START_TIMEOUT
        while self._process.poll() is None and time.monotonic() < deadline:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            time.sleep(0.02)
        raise RuntimeError(f"{self._command} has not started:\n{self.log()}")

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def log(self) -> str:
        return (self._folder / "log").read_text()


class Servers(ExitStack):
    """Starts servers. They are killed, and their files removed, at the end of `with`."""

    def __init__(self, nats_server: str, rumormill: str) -> None:
        super().__init__()
        self._nats_server, self._rumormill = nats_server, str(Path(rumormill).resolve())

    def hub(self) -> int:
        """Starts `hub.conf`, and returns its port for leaf nodes."""
        port, leaves = self._port(), self._port()
        config = (DEPLOY / "hub.conf").read_text().replace(":4223", f":{port}").replace(":7422", f":{leaves}")
        self._nats(config, port).wait_until_ready()
        return leaves

    def cluster(self) -> tuple[list[Process], list[int]]:
        """Starts `hub-cluster.conf` three times. Returns the servers, and their ports for leaf nodes."""
        routes, leaves, hubs = [self._port() for _ in range(3)], [self._port() for _ in range(3)], []
        for index in range(3):
            port, config = self._port(), (DEPLOY / "hub-cluster.conf").read_text()
            for old, new in {
                "hub-1": f"hub-{index + 1}",
                ":4223": f":{port}",
                "/var/lib/nats": "./data",
                '"10.0.0.1:7422': f'"127.0.0.1:{leaves[index]}',
                '"10.0.0.1:6222': f'"127.0.0.1:{routes[index]}',
                **{f"$ROUTE_{n}": f'"nats://route:{PASSWORD}@127.0.0.1:{at}"' for n, at in enumerate(routes, 1)},
            }.items():
                config = config.replace(old, new)
            hubs.append(self._nats(config, port))
        for hub in hubs:
            hub.wait_until_ready()
        return hubs, leaves

    def real_leaf(self, hub: int, *, has_password: bool) -> Process:
        port, login = self._port(), f"broker:{PASSWORD}@" if has_password else ""
        remote = f'leafnodes {{ remotes: [{{ url: "nats://{login}127.0.0.1:{hub}" }}] }}'
        leaf = self._nats(f'listen: "127.0.0.1:{port}"\n{remote}\n', port)
        leaf.wait_until_ready()
        return leaf

    def broker(self, hub: int, *, has_password: bool) -> Process:
        port, folder, uplink = self._port(), self._folder(), f"nats://127.0.0.1:{hub}"
        if has_password:
            (folder / "auth").touch(0o600)
            (folder / "auth").write_text(f"user broker {PASSWORD}\n")
            uplink += "?auth=auth"
        command = [self._rumormill, "broker", "--admin", "off", "--nats", f"127.0.0.1:{port}", "--uplink", uplink]
        broker = self._start(command, port, folder)
        broker.wait_until_ready()
        return broker

    def _nats(self, config: str, port: int) -> Process:
        folder = self._folder()
        (folder / "nats.conf").write_text(config)
        return self._start([self._nats_server, "--config", "nats.conf"], port, folder)

    def _start(self, command: list[str], port: int, folder: Path) -> Process:
        process = Process(command, port, folder)
        self.callback(process.kill)
        return process

    def _folder(self) -> Path:
        return Path(self.enter_context(tempfile.TemporaryDirectory(prefix="nats-hubs-")))

    def _port(self) -> int:
        """Reserves a port. The socket does not listen, so a server can bind it again and again."""
        reservation = self.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        port: int = reservation.getsockname()[1]
        return port
