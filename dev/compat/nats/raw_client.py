"""Speaks the NATS protocol over a socket, and prints what the server replies in edge cases.

Lines with `>` are sent, lines with `<` are received. Most writes end in a PING, and replies are read up to its PONG or
the end of the conn, so no case waits for a time to pass. With EXACT=1 all received bytes are printed, too, after `=`.
"""

import contextlib
import json
import os
import re
import resource
import socket
from collections.abc import Iterator
from typing import Self

import control

READ_TIMEOUT = 10
MANY_CLIENTS = 1_100
IS_EXACT = os.environ.get("EXACT") == "1"
PING, PONG = b"PING\r\n", b"PONG\r\n"
INFO_FIELDS = ("proto", "headers", "auth_required", "tls_required", "jetstream")


def connect(**options: object) -> bytes:
    return b"CONNECT %s\r\n" % json.dumps({"verbose": False, **options}, separators=(",", ":")).encode()


def hpub(arguments: bytes, headers: bytes, payload: bytes = b"") -> bytes:
    return b"HPUB %s %d %d\r\n%s%s\r\n" % (arguments, len(headers), len(headers + payload), headers, payload)


QUIET = connect(pedantic=False)
VERBOSE = connect(verbose=True, pedantic=False)
PEDANTIC = connect(verbose=True, pedantic=True)
HEADERS = connect(pedantic=False, headers=True)
NO_RESPONDERS = connect(pedantic=False, headers=True, no_responders=True)
BLOCK = b"NATS/1.0\r\nKey: value\r\n\r\n"
ROUND_TRIP = b"SUB a 1\r\nPUB a 2\r\nhi\r\n"
SESSION = (
    connect(verbose=True, headers=True)
    + b"SUB a.* q 1\r\nPUB a.b r 4\r\n\r\n\r\n\r\n"
    + hpub(b"a.c", BLOCK, b"hi")
    + b"PUB a.d 0\r\n\r\n"
    + PING
)

# The name of each case, and what it sends on a conn of its own.
SYNTAX = {
    "no CONNECT": ROUND_TRIP,
    "CONNECT without options": b"CONNECT {}\r\n" + ROUND_TRIP,
    "CONNECT with unknown options": connect(unknown={"a": [1, None]}, name="n\u00e4me") + ROUND_TRIP,
    "CONNECT twice": QUIET + VERBOSE + b"SUB a 1\r\n",
    "CONNECT without a space": b'CONNECT{"verbose":false}\r\n',
    "CONNECT with credentials that are not required": connect(auth_token="any") + ROUND_TRIP,
    "quiet": QUIET + ROUND_TRIP + b"UNSUB 1\r\n",
    "verbose": VERBOSE + ROUND_TRIP + b"UNSUB 1\r\n",
    "verbose and pedantic": PEDANTIC + ROUND_TRIP + b"UNSUB 1\r\n",
    "lower-case operations": b'connect {"verbose":false,"headers":true}\r\nsub a 1\r\npub a 2\r\nhi\r\n'
    + b"hpub a 12 12\r\nNATS/1.0\r\n\r\n\r\nunsub 1\r\npong\r\nping\r\n",
    "mixed-case operations": QUIET + b"sUb a 1\r\nPuB a 2\r\nhi\r\n",
    "tabs": QUIET + b"SUB\ta\tq\t1\r\nPUB\ta\tr\t2\r\nhi\r\nUNSUB\t1\t5\r\n",
    "several spaces": QUIET + b"SUB   a  \t 1  \r\nPUB  a   r   2  \r\nhi\r\n",
    "bare LF after control lines": b'CONNECT {"verbose":false}\nSUB a 1\nPUB a 2\nhi\r\nPING\n',
    "bare LF after a payload": QUIET + b"SUB a 1\r\nPUB a 2\r\nhi\n",
    "PONG without PING": VERBOSE + PONG,
    "text after PING": QUIET + b"PING text\r\n",
    "empty payload": QUIET + b"SUB a 1\r\nPUB a 0\r\n\r\n",
    "binary payload": QUIET + b"SUB a 1\r\nPUB a 9\r\n\x00\xff\r\nMSG \n\r\n",
    "length with leading zeros": QUIET + b"SUB a 1\r\nPUB a 002\r\nhi\r\n",
    "sid that is no number": QUIET + b"SUB a my-sid\r\nPUB a 2\r\nhi\r\n",
}
PARSER_ERRORS = {
    "unknown operation": QUIET + b"HELLO\r\n",
    "operation of a server": QUIET + b"MSG a 1 2\r\nhi\r\n",
    "HTTP request": b"GET / HTTP/1.1\r\n\r\n",
    "empty line": QUIET + b"\r\n",
    "space before the operation": QUIET + b" SUB a 1\r\n",
    "CONNECT with invalid JSON": b"CONNECT {\r\n",
    "CONNECT with an option of a wrong type": connect(verbose="yes"),
    "CONNECT with an unknown protocol": connect(protocol=7),
    "SUB without arguments": QUIET + b"SUB\r\n",
    "SUB without a sid": QUIET + b"SUB a\r\n",
    "SUB with too many arguments": QUIET + b"SUB a q 1 2\r\n",
    "UNSUB without arguments": QUIET + b"UNSUB\r\n",
    "UNSUB with too many arguments": QUIET + b"UNSUB 1 2 3\r\n",
    "PUB without a length": QUIET + b"PUB a\r\n",
    "PUB with too many arguments": QUIET + b"PUB a r s 2\r\nhi\r\n",
    "HPUB with one length": HEADERS + b"HPUB a 2\r\nhi\r\n",
    "control line too long": QUIET + b"SUB %s 1\r\n" % (b"a" * 5000),
    "length that is no number": QUIET + b"PUB a two\r\nhi\r\n",
    "negative length": QUIET + b"PUB a -1\r\n",
    "length of 999,999,999": QUIET + b"PUB a 999999999\r\n",
    "length of 4 GiB": QUIET + b"PUB a 4294967296\r\n",
    "length that overflows 64 bits": QUIET + b"PUB a 18446744073709551618\r\nhi\r\n",
    "payload without CRLF": QUIET + b"SUB a 1\r\nPUB a 2\r\nhi",
    "payload longer than its length": QUIET + b"SUB a 1\r\nPUB a 2\r\nhello\r\n",
    "payload shorter than its length": QUIET + b"SUB a 1\r\nPUB a 5\r\nhi\r\n",
    "HPUB without headers support": QUIET + b"SUB a 1\r\n" + hpub(b"a", BLOCK),
    "header size above the total": HEADERS + b"HPUB a 12 2\r\nhi\r\n",
    "negative header size": HEADERS + b"HPUB a -1 2\r\nhi\r\n",
    "no_responders without headers": connect(no_responders=True),
}
MESSAGE = b"PUB a 1\r\nx\r\n"
LEVELS = b".".join(b"level%02d" % level for level in range(100))
SUBJECTS = {
    **{f"SUB to {it}": VERBOSE + b"SUB %s 1\r\n" % it.encode() for it in ("a..b", ".a", "a.", ".", "a.>.b", ">.>")},
    **{
        f"PUB to {it}, {mode}": options + b"PUB %s 2\r\nhi\r\n" % it.encode()
        for it in ("a.*", "a.>", "a..b", "a.")
        for mode, options in (("verbose", VERBOSE), ("pedantic", PEDANTIC))
    },
    "wildcard letters within a level": QUIET + b"SUB a*.b> 1\r\nPUB ax.bx 2\r\nno\r\nPUB a*.b> 2\r\nhi\r\n",
    "punctuation in a subject": QUIET + b"SUB $a/b.#+:@.* 1\r\nPUB $a/b.#+:@.{c}=%20 2\r\nhi\r\n",
    "UTF-8 in a subject": QUIET + "SUB \u00e4.* 1\r\nPUB \u00e4.\u4e16 2\r\nhi\r\n".encode(),
    "subjects are case-sensitive": QUIET + b"SUB a 1\r\nPUB A 2\r\nno\r\nPUB a 2\r\nhi\r\n",
    "subject of 100 levels": QUIET + b"SUB %s 1\r\nPUB %s %s 2\r\nhi\r\n" % (LEVELS, LEVELS, LEVELS),
    "pattern of 100 levels": QUIET + b"SUB %s 1\r\nPUB %s 2\r\nhi\r\n" % (b".".join([b"*"] * 100), LEVELS),
    "subject of 100 levels under >": QUIET + b"SUB level00.> 1\r\nPUB %s 2\r\nhi\r\n" % LEVELS,
}
SUBSCRIPTIONS = {
    "duplicate sid": VERBOSE + b"SUB a 1\r\nSUB b 1\r\nPUB b 2\r\nno\r\nPUB a 2\r\nhi\r\n",
    "sid used again after UNSUB": QUIET + b"SUB a 1\r\nUNSUB 1\r\nSUB b 1\r\nPUB a 2\r\nno\r\nPUB b 2\r\nhi\r\n",
    "UNSUB of an unknown sid": PEDANTIC + b"UNSUB 9\r\nUNSUB 9 1\r\n",
    "UNSUB right after PUB": QUIET + b"SUB a 1\r\n" + MESSAGE + b"UNSUB 1\r\n" + MESSAGE,
    "SUB right after PUB": QUIET + MESSAGE + b"SUB a 1\r\n",
    **{
        f"UNSUB with max {limit} after 2 of 5 messages": QUIET
        + b"SUB a 1\r\n%sUNSUB 1 %d\r\n%s" % (MESSAGE * 2, limit, MESSAGE * 3)
        for limit in (0, 1, 2, 3)
    },
    "no echo": connect(echo=False, protocol=1) + ROUND_TRIP,
}
STATUSES = {
    "headers": HEADERS + b"SUB a 1\r\n" + hpub(b"a r", BLOCK, b"hi") + hpub(b"a", BLOCK),
    "empty header block": HEADERS + b"SUB a 1\r\n" + hpub(b"a", b"NATS/1.0\r\n\r\n", b"hi"),
    "header size 0": HEADERS + b"SUB a 1\r\n" + hpub(b"a", b"", b"hi"),
    "repeated, empty and padded headers": HEADERS
    + b"SUB a 1\r\n"
    + hpub(b"a", b"NATS/1.0\r\nB: 1\r\na:2\r\nB:  3 \r\nC:\r\n\r\n"),
    "status line in headers": HEADERS + b"SUB a 1\r\n" + hpub(b"a", b"NATS/1.0 404 No Messages\r\nKey: value\r\n\r\n"),
    "503": NO_RESPONDERS + b"SUB r.* 1\r\nPUB a r.1 2\r\nhi\r\n" + hpub(b"a r.2", BLOCK),
    "no 503 without no_responders": HEADERS + b"SUB r 1\r\nPUB a r 2\r\nhi\r\n",
    "no 503 without a subscription to the reply": NO_RESPONDERS + b"PUB a r 2\r\nhi\r\n",
    "no 503 with a responder": NO_RESPONDERS + b"SUB r 1\r\nSUB a 2\r\nPUB a r 2\r\nhi\r\n",
    "503 from the JetStream API": NO_RESPONDERS + b"SUB r 1\r\nPUB $JS.API.INFO r 0\r\n\r\n",
}
TOKEN = {
    "PING before CONNECT": b"",
    "SUB before CONNECT": b"SUB a 1\r\n",
    "PUB before CONNECT": MESSAGE,
    "unknown operation before CONNECT": b"HELLO\r\n",
    "no token": VERBOSE,
    "wrong token": connect(auth_token="wrong") + ROUND_TRIP,
    "right token": connect(verbose=True, auth_token="test-token") + ROUND_TRIP,
}
# The order between sids is unspecified, so their messages are sorted.
SEVERAL_SIDS = {
    "two sids for one subject": QUIET + b"SUB a 1\r\nSUB a 2\r\n" + MESSAGE + b"UNSUB 1\r\nPUB a 1\r\ny\r\n",
    "overlapping patterns": QUIET + b"SUB a.b 1\r\nSUB a.* 2\r\nSUB a.> 3\r\nSUB * 4\r\nPUB a.b 1\r\nx\r\n",
    "two queue groups and a plain sid": QUIET + b"SUB a q 1\r\nSUB a r 2\r\nSUB a 3\r\n" + MESSAGE,
}


class Conn:
    """A conn whose INFO has been read."""

    def __init__(self, port: int, name: str = "") -> None:
        self._name = f"{name} " if name else ""
        self._socket = socket.create_connection(("127.0.0.1", port), READ_TIMEOUT)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reader = self._socket.makefile("rb")
        self._received = b""
        self.info_line = self._reader.readline()
        self.info = json.loads(self.info_line.removeprefix(b"INFO "))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._reader.close()
        self._socket.close()

    def exchange(self, data: bytes, *, sort: bool = False) -> None:
        """Sends `data` and a PING, and prints the replies."""
        data += PING
        self.show_sent(data)
        self.send(data)
        replies = self.recv(pongs=len(re.findall(rb"(?im)^ping", data)) or 1)
        self.show_received(sorted(replies[:-1]) + replies[-1:] if sort else replies)

    def send(self, data: bytes) -> None:
        # The server may close the conn before it has read everything. Its replies can still be read.
        with contextlib.suppress(ConnectionError):
            self._socket.sendall(data)

    def recv(self, pongs: int = 1) -> list[bytes]:
        """Returns the operations up to so many PONGs, or up to the end of the conn."""
        replies: list[bytes] = []
        try:
            while replies.count(PONG) < pongs:
                operation = self._recv_operation()
                if not operation:
                    return [*replies, b"(closed)"]
                if operation != PING and not operation.startswith(b"INFO "):
                    replies.append(operation)
        except ConnectionError:
            replies.append(b"(closed)")
        except TimeoutError:
            replies.append(b"(timeout)")
        return replies

    def finish(self) -> None:
        """Waits until the server has closed the conn, so that its subscriptions do not reach into the next case."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)
            self._reader.read()

    def show_sent(self, data: bytes) -> None:
        print(f"{self._name}> {printable(data)}")

    def show_received(self, replies: list[bytes]) -> None:
        for reply in replies:
            # Details follow the kind of an error, after a dash, a colon or a comma.
            print(f"{self._name}<", printable(re.sub(rb"^(-ERR '[^:,']*?)( - |[:,]).*'", rb"\1'", reply)))
        if IS_EXACT:
            print(f"{self._name}= {printable(self._received)}")
        self._received = b""

    def _recv_operation(self) -> bytes:
        operation = self._reader.readline()
        if operation.startswith((b"MSG ", b"HMSG ")):
            operation += self._reader.read(int(operation.split()[-1]) + 2)
        self._received += operation
        return operation


def main() -> None:
    port = control.start("plain")
    show_info(port, "INFO")
    for cases in (SYNTAX, PARSER_ERRORS, SUBJECTS, SUBSCRIPTIONS, STATUSES):
        run(port, cases)
    run(port, SEVERAL_SIDS, sort=True)
    for check in (endless_control_line, max_payload, fragments, mixed_headers_support, intended_differences):
        check(port)
    group_on_two_patterns(port)
    many_clients(port)
    port = control.start("token")
    show_info(port, "INFO with a token")
    run(port, TOKEN)
    show_info(control.start("nkey"), "INFO with an nkey")
    show_info(control.start("tls"), "INFO with TLS")
    max_subscriptions(control.start("few-subscriptions"))
    login = connect(user="alice", **{"pass": "test-password"})
    subscriptions = b"SUB orders 1\r\nSUB orders others 2\r\nSUB orders workers 3\r\nPUB orders 2\r\nhi\r\n"
    run(control.start("group"), {"permission for one queue group": login + subscriptions})


def run(port: int, cases: dict[str, bytes], *, sort: bool = False) -> None:
    for name, data in cases.items():
        with case(port, name) as conn:
            conn.exchange(data, sort=sort)


@contextlib.contextmanager
def case(port: int, name: str, conn_name: str = "") -> Iterator[Conn]:
    print(f"# {name}")
    with Conn(port, conn_name) as conn:
        yield conn
        conn.finish()


def show_info(port: int, name: str) -> None:
    print(f"# {name}")
    with Conn(port) as conn:
        fields = {field: conn.info.get(field, False) for field in INFO_FIELDS}
        print("<", json.dumps({**fields, "has_nonce": "nonce" in conn.info}))
        if IS_EXACT:
            print("=", printable(conn.info_line))


def endless_control_line(port: int) -> None:
    with case(port, "control line without an end") as conn:
        data = QUIET + b"SUB " + b"a" * 5000
        conn.show_sent(data)
        conn.send(data)
        conn.show_received(conn.recv())


def max_payload(port: int) -> None:
    with case(port, "payload of max_payload bytes") as conn:
        size = conn.info["max_payload"]
        conn.send(QUIET + b"SUB a 1\r\nPUB a %d\r\n%s\r\n" % (size, b"x" * size) + PING)
        replies = conn.recv()
        is_intact = replies == [b"MSG a 1 %d\r\n%s\r\n" % (size, b"x" * size), PONG]
        print("<", "the message, intact" if is_intact else printable(b"".join(replies)))
    for name, line in {"payload": b"PUB a %d\r\n", "headers and payload": b"HPUB a 12 %d\r\n"}.items():
        with case(port, f"{name} of max_payload + 1 bytes") as conn:
            conn.send(HEADERS + line % (size + 1))
            conn.show_received(conn.recv())


def fragments(port: int) -> None:
    with case(port, "session sent byte by byte") as conn:
        conn.show_sent(SESSION)
        send_apart(port, conn, [bytes([byte]) for byte in SESSION])
        expected = conn.recv()
        conn.show_received(expected)
    print("# session cut at every byte")
    different = []
    for cut in range(1, len(SESSION)):
        with Conn(port) as conn:
            send_apart(port, conn, [SESSION[:cut], SESSION[cut:]])
            if conn.recv() != expected:
                different.append(cut)
            conn.finish()
    print(f"< cuts with other replies: {different}")


def send_apart(port: int, conn: Conn, parts: list[bytes]) -> None:
    """Sends parts with a round trip on another conn after each, in which the server has time to read it alone."""
    with Conn(port) as other:
        for part in parts:
            conn.send(part)
            other.send(PING)
            other.recv()


def mixed_headers_support(port: int) -> None:
    with (
        case(port, "subscribers with and without headers support", "publisher") as publisher,
        Conn(port, "with") as with_headers,
        Conn(port, "without") as without_headers,
    ):
        with_headers.exchange(HEADERS + b"SUB a 1\r\n")
        without_headers.exchange(QUIET + b"SUB a 1\r\n")
        publisher.exchange(HEADERS + hpub(b"a r", BLOCK, b"hi") + hpub(b"a", BLOCK) + MESSAGE)
        for subscriber in (with_headers, without_headers):
            subscriber.exchange(b"")
            subscriber.finish()


def intended_differences(port: int) -> None:
    with case(port, "PUB to wildcards and empty levels, with a subscriber") as conn:
        conn.exchange(QUIET + b"SUB a.> 1\r\nPUB a.* 1\r\nx\r\nPUB a.> 1\r\nx\r\nPUB a..b 1\r\nx\r\n")


def group_on_two_patterns(port: int) -> None:
    with case(port, "queue groups of one name on two patterns") as conn:
        data = QUIET + b"SUB a.b q 1\r\nSUB a.* q 2\r\nPUB a.b 1\r\nx\r\n" + PING
        conn.show_sent(data)
        conn.send(data)
        conn.show_received([re.sub(rb"^MSG a\.b [12] ", b"MSG a.b (sid) ", reply) for reply in conn.recv()])


def many_clients(port: int) -> None:
    print(f"# {MANY_CLIENTS} clients")
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    with contextlib.ExitStack() as stack:
        answers = set()
        for _ in range(MANY_CLIENTS):
            conn = stack.enter_context(socket.create_connection(("127.0.0.1", port), READ_TIMEOUT))
            conn.sendall(QUIET + b"PING\r\n")
            lines = stack.enter_context(conn.makefile("rb"))
            answers.add((lines.readline()[:4], lines.readline()))
        print(*answers)


def max_subscriptions(port: int) -> None:
    with case(port, "more than 3 subscriptions") as conn:
        conn.exchange(VERBOSE + b"SUB a 1\r\nSUB b 2\r\nSUB c 3\r\nSUB d 4\r\n")
        conn.exchange(b"PUB d 2\r\nno\r\nUNSUB 1\r\nSUB d 4\r\nPUB d 2\r\nhi\r\n")


def printable(data: bytes) -> str:
    """Escapes bytes as Python does, and shortens long repetitions."""
    text = data.replace(LEVELS, b"(level00 to level99)").decode("latin-1").encode("unicode_escape").decode()
    return re.sub(r"(.|\*\.)\1{49,}", lambda run: f"({len(run[0]) // len(run[1])} times {run[1]})", text)


if __name__ == "__main__":
    main()
