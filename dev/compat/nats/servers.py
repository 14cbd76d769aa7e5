"""nats-server and `rumormill broker` as processes, with equivalent configurations."""

import contextlib
import json
import queue
import re
import signal
import socket
import subprocess
import tempfile
import threading
import urllib.request
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any
from urllib.parse import quote

# The client programs have the same credentials, and the seed of this nkey.
TOKEN = "test-token"
USER, PASSWORD = "alice", "test-password"
# The hash of the password U*U.
BCRYPT = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
NKEY = "UCFIRY65OQE7DFP5KLNS2PF2LVZMUZYJX4OZIEQ36N2IQANUB5XVZ45L"
MAX_SUBSCRIPTIONS = 3
START_TIMEOUT = 30

# In `certificate-users` and `anonymous`, the user `guest` may not subscribe to `secret`. In `group`, the
# user may subscribe to `orders` only in the group `workers`.
TLS_SETUPS = ("tls", "tls-1.2", "tls-first", "mutual-tls", "certificate-users")
LOGIN_SETUPS = ("token", "user", "nkey", "bcrypt", "anonymous", "group")
SETUPS = ("plain", "restartable", "few-subscriptions", *LOGIN_SETUPS, *TLS_SETUPS)


class Server(ABC):
    """A running server. Its files are in `folder`, where `make_certificates` has been."""

    NAME: str
    # Matches the output of a server that is ready.
    READY: str
    # These capture the ports in that output.
    TCP_PORT: str
    WEBSOCKET_PORT: str
    MONITOR_PORT: str

    def __init__(self, program: str, setup: str, folder: Path, *, is_websocket: bool = False) -> None:
        if setup not in SETUPS:
            raise ValueError(f"no setup '{setup}'; known: {', '.join(SETUPS)}")
        self.program, self.setup, self.folder = program, setup, folder
        self.is_websocket = is_websocket
        self.log = ""
        # The port for the clients, over TCP or WebSocket.
        self.port = 0
        self._reservation = socket.socket()
        if setup == "restartable":
            # Bound but not listening: the server can bind the port, and no other program is given it in between.
            self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self._reservation.bind(("127.0.0.1", 0))
            self.port = self._reservation.getsockname()[1]
        self.start()

    def start(self) -> None:
        """Starts the process, at its former port if it had one, and waits until it accepts conns."""
        self._process = subprocess.Popen(
            self._command(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        outputs: queue.Queue[str | None] = queue.Queue()
        self._reader = threading.Thread(target=self._read_log, args=(outputs,), daemon=True)
        self._reader.start()
        output = None
        try:
            with contextlib.suppress(queue.Empty):
                output = outputs.get(timeout=START_TIMEOUT)
        finally:
            if output is None:
                self.close()
        if output is None:
            raise RuntimeError(f"{self.NAME} has not started with setup '{self.setup}':\n{self.log}")
        self.port = int(re.findall(self.WEBSOCKET_PORT if self.is_websocket else self.TCP_PORT, output)[0])
        self._monitor_port = int(re.findall(self.MONITOR_PORT, output)[0])

    @classmethod
    def has(cls, setup: str) -> bool:
        return setup in SETUPS

    @property
    def pid(self) -> int:
        return self._process.pid

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
        self._reader.join()

    def send_signal(self, name: str) -> None:
        self._process.send_signal(signal.Signals[name])

    def monitor(self, route: str) -> dict[str, Any]:
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(f"http://127.0.0.1:{self._monitor_port}{route}", timeout=START_TIMEOUT) as response:
            answer: dict[str, Any] = json.load(response)
        return answer

    def close(self) -> None:
        self.kill()
        self._reservation.close()

    @abstractmethod
    def _command(self) -> list[str]: ...

    def _read_log(self, outputs: "queue.Queue[str | None]") -> None:
        assert self._process.stdout
        start, ready = len(self.log), None
        with self._process.stdout as lines:
            for line in lines:
                self.log += line
                if not ready and (ready := re.search(self.READY, self.log[start:])):
                    outputs.put(self.log[start:])
        outputs.put(None)

    def _write(self, text: str) -> str:
        """Returns the path of a new file that only its owner can read."""
        with tempfile.NamedTemporaryFile("w", dir=self.folder, delete=False) as file:
            file.write(text + "\n")
        return file.name


class NatsServer(Server):
    NAME = "nats-server"
    READY = r"Server is ready"
    TCP_PORT = r"client connections on 127\.0\.0\.1:(\d+)"
    WEBSOCKET_PORT = r"websocket clients on wss?://127\.0\.0\.1:(\d+)"
    MONITOR_PORT = r"http monitor on 127\.0\.0\.1:(\d+)"

    @classmethod
    def has(cls, setup: str) -> bool:
        """TLS before `INFO` came with version 2.10.4."""
        return setup != "tls-first"

    def _command(self) -> list[str]:
        # The default timeouts of 2 s are too short for a busy machine.
        tls = {"cert_file": f"{self.folder}/server.pem", "key_file": f"{self.folder}/server.key", "timeout": 30}
        ca = {"ca_file": f"{self.folder}/ca.pem"}
        guest = {"user": "guest", "permissions": {"subscribe": {"deny": ["secret"]}}}
        alice = {"user": USER, "password": PASSWORD}
        in_group = {"subscribe": {"allow": ["orders workers"]}}
        configs: dict[str, dict[str, object]] = {
            "token": {"authorization": {"token": TOKEN, "timeout": 30}},
            "user": {"authorization": {"user": USER, "password": PASSWORD, "timeout": 30}},
            "nkey": {"authorization": {"users": [{"nkey": NKEY}], "timeout": 30}},
            "tls": {"tls": tls},
            "tls-1.2": {"tls": tls},
            "mutual-tls": {"tls": {**tls, **ca, "verify": True}},
            "certificate-users": {
                "tls": {**tls, **ca, "verify_and_map": True},
                "authorization": {"users": [{"user": "CN=client"}, {**guest, "user": "guest@example.org"}]},
            },
            "bcrypt": {"authorization": {"user": USER, "password": BCRYPT, "timeout": 30}},
            "anonymous": {
                "authorization": {"users": [alice, {**guest, "password": "unused"}], "timeout": 30},
                "no_auth_user": "guest",
            },
            "group": {"authorization": {"users": [{**alice, "permissions": in_group}], "timeout": 30}},
            "few-subscriptions": {"max_subscriptions": MAX_SUBSCRIPTIONS},
        }
        config = {"host": "127.0.0.1", "port": self.port or -1, "http": "127.0.0.1:-1", **configs.get(self.setup, {})}
        if self.is_websocket:
            security = {"tls": tls} if self.setup in TLS_SETUPS else {"no_tls": True}
            config["websocket"] = {"host": "127.0.0.1", "port": -1, "handshake_timeout": "30s", **security}
        return [self.program, "--config", self._write(json.dumps(config, indent=2, ensure_ascii=False))]


class Rumormill(Server):
    NAME = "rumormill"
    READY = r"\nready\n"
    TCP_PORT = r"listening on nats://127\.0\.0\.1:(\d+)"
    WEBSOCKET_PORT = r"listening on nats\+ws://127\.0\.0\.1:(\d+)"
    MONITOR_PORT = r"listening on nats\+http://127\.0\.0\.1:(\d+)"

    def _command(self) -> list[str]:
        options = self._options()
        command = [self.program, "broker", "--admin", "off", "--set", "server.handshake_timeout=30s"]
        command += ["--nats", f"127.0.0.1:{self.port}{'?' if options else ''}{'&'.join(options)}"]
        command += ["--listen", "nats+http://127.0.0.1:0"]
        if self.is_websocket:
            command += ["--open", "--listen", f"nats+ws://127.0.0.1:0?{'&'.join(['origins=*', *options])}"]
        if self.setup == "few-subscriptions":
            command += ["--set", f"server.max_subscriptions={MAX_SUBSCRIPTIONS}"]
        if self.setup in ("certificate-users", "anonymous"):
            command += ["--config", self._write(f'[[topics]]\nname = "secret"\nsubscribe = ["name:{USER}"]')]
        if self.setup == "group":
            access = f'subscribe = []\nsubscribe_in_group = ["name:{USER} workers"]'
            command += ["--config", self._write(f'[[topics]]\nname = "orders"\n{access}')]
        return command

    def _options(self) -> list[str]:
        folder = quote(str(self.folder))
        options = {
            "tls-1.2": ["tls_min=1.2"],
            "tls-first": ["tls_first=true"],
            "mutual-tls": [f"ca={folder}/ca.pem"],
            "certificate-users": [f"ca={folder}/ca.pem"],
        }.get(self.setup, [])
        if self.setup in TLS_SETUPS:
            options += [f"cert={folder}/server.pem", f"key={folder}/server.key"]
        accounts = {
            "token": f"token {TOKEN}",
            "user": f"user {USER} {PASSWORD}",
            "group": f"user {USER} {PASSWORD}",
            "nkey": f"nkey {NKEY}",
            "certificate-users": f"certificate {USER} CN=client\ncertificate guest guest@example.org",
            "bcrypt": f"user {USER} {BCRYPT}",
            "anonymous": f"user {USER} {PASSWORD}\nanonymous guest",
        }.get(self.setup)
        return [*options, f"auth={quote(self._write(accounts))}"] if accounts else options


def make_certificates(folder: Path) -> None:
    """Writes NAME.pem and NAME.key for the authorities `ca` and `other-ca`, and for a server and clients of `ca`."""
    leaf = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=critical,CA:FALSE"]
    client = [*leaf, "-addext", "extendedKeyUsage=clientAuth"]
    authority = ["-addext", "keyUsage=critical,keyCertSign"]
    for name, arguments in {
        "ca": authority,
        "other-ca": authority,
        "server": [*leaf, "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"],
        "client": client,
        "guest": [*client, "-addext", "subjectAltName=email:guest@example.org"],
        "stranger": client,
    }.items():
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = ["openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", f"{name}.pem", *arguments]
        subprocess.run(command, cwd=folder, check=True, capture_output=True)
        (folder / f"{name}.key").chmod(0o600)
