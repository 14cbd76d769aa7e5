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
from abc import ABC, abstractmethod
from pathlib import Path
from urllib.parse import quote

# The client programs have the same credentials, and the seed of this nkey.
TOKEN = "test-token"
USER, PASSWORD = "alice", "test-password"
NKEY = "UCFIRY65OQE7DFP5KLNS2PF2LVZMUZYJX4OZIEQ36N2IQANUB5XVZ45L"
MAX_SUBSCRIPTIONS = 3
START_TIMEOUT = 30

SETUPS = ("plain", "restartable", "token", "user", "nkey", "tls", "mutual-tls", "few-subscriptions")


class Server(ABC):
    """A running server. Its files are in `folder`, where `make_certificates` has been."""

    NAME: str
    LAME_DUCK_SIGNAL: signal.Signals
    # Matches the output of a server that is ready, and captures the port.
    READY: str

    def __init__(self, program: str, setup: str, folder: Path) -> None:
        if setup not in SETUPS:
            raise ValueError(f"no setup '{setup}'; known: {', '.join(SETUPS)}")
        self.program, self.setup, self.folder = program, setup, folder
        self.log = ""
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
        ports: queue.Queue[int | None] = queue.Queue()
        self._reader = threading.Thread(target=self._read_log, args=(ports,), daemon=True)
        self._reader.start()
        port = None
        try:
            with contextlib.suppress(queue.Empty):
                port = ports.get(timeout=START_TIMEOUT)
        finally:
            if port is None:
                self.close()
        if port is None:
            raise RuntimeError(f"{self.NAME} has not started with setup '{self.setup}':\n{self.log}")
        self.port = port

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
        self._reader.join()

    def enter_lame_duck_mode(self) -> None:
        self._process.send_signal(self.LAME_DUCK_SIGNAL)

    def close(self) -> None:
        self.kill()
        self._reservation.close()

    @abstractmethod
    def _command(self) -> list[str]: ...

    def _read_log(self, ports: "queue.Queue[int | None]") -> None:
        assert self._process.stdout
        start, ready = len(self.log), None
        with self._process.stdout as lines:
            for line in lines:
                self.log += line
                if not ready and (ready := re.search(self.READY, self.log[start:], re.DOTALL)):
                    ports.put(int(ready[1]))
        ports.put(None)

    def _write(self, text: str) -> str:
        """Returns the path of a new file that only its owner can read."""
        with tempfile.NamedTemporaryFile("w", dir=self.folder, delete=False) as file:
            file.write(text + "\n")
        return file.name


class NatsServer(Server):
    NAME = "nats-server"
    LAME_DUCK_SIGNAL = signal.SIGUSR2
    READY = r"Listening for client connections on 127\.0\.0\.1:(\d+).*Server is ready"

    def _command(self) -> list[str]:
        # The default timeouts of 2 s are too short for a busy machine.
        tls = {"cert_file": f"{self.folder}/server.pem", "key_file": f"{self.folder}/server.key", "timeout": 30}
        configs: dict[str, dict[str, object]] = {
            "token": {"authorization": {"token": TOKEN, "timeout": 30}},
            "user": {"authorization": {"user": USER, "password": PASSWORD, "timeout": 30}},
            "nkey": {"authorization": {"users": [{"nkey": NKEY}], "timeout": 30}},
            "tls": {"tls": tls},
            "mutual-tls": {"tls": {**tls, "ca_file": f"{self.folder}/ca.pem", "verify": True}},
            "few-subscriptions": {"max_subscriptions": MAX_SUBSCRIPTIONS},
        }
        config = {"host": "127.0.0.1", "port": self.port or -1, **configs.get(self.setup, {})}
        return [self.program, "--config", self._write(json.dumps(config, indent=2, ensure_ascii=False))]


class Rumormill(Server):
    NAME = "rumormill"
    LAME_DUCK_SIGNAL = signal.SIGTERM
    READY = r"listening on nats://127\.0\.0\.1:(\d+).*\nready\n"

    def _command(self) -> list[str]:
        address = f"nats://127.0.0.1:{self.port}{self._options()}"
        command = [self.program, "broker", "--admin", "off", "--topic", ">", "--listen", address]
        if self.setup == "few-subscriptions":
            command += ["--set", f"server.max_subscriptions={MAX_SUBSCRIPTIONS}"]
        return command

    def _options(self) -> str:
        auth = {"token": f"token {TOKEN}", "user": f"user {USER} {PASSWORD}", "nkey": f"nkey {NKEY}"}
        if self.setup in auth:
            return f"?auth={quote(self._write(auth[self.setup]))}"
        folder = quote(str(self.folder))
        tls = f"?cert={folder}/server.pem&key={folder}/server.key"
        return {"tls": tls, "mutual-tls": f"{tls}&ca={folder}/ca.pem"}.get(self.setup, "")


def make_certificates(folder: Path) -> None:
    """Writes NAME.pem and NAME.key for the authorities `ca` and `other-ca`, and for `server` and `client` of `ca`."""
    leaf = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=critical,CA:FALSE"]
    authority = ["-addext", "keyUsage=critical,keyCertSign"]
    for name, arguments in {
        "ca": authority,
        "other-ca": authority,
        "server": [*leaf, "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"],
        "client": [*leaf, "-addext", "extendedKeyUsage=clientAuth"],
    }.items():
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = ["openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", f"{name}.pem", *arguments]
        subprocess.run(command, cwd=folder, check=True, capture_output=True)
        (folder / f"{name}.key").chmod(0o600)
