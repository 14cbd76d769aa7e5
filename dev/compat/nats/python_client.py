"""Uses a server through nats-py, and prints what happens. `compare.py` runs it."""

import asyncio
import contextlib
import logging
import ssl
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import nats.errors
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

import control

SCENARIO_TIMEOUT = 20
SEED = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY"
UNKNOWN_SEED = "SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE"


async def main() -> None:
    port = control.start("plain")
    for scenario in (
        publish_and_subscribe,
        wildcards,
        order_across_subjects,
        queue_groups,
        shares_of_subscriptions,
        many_open_requests,
        other_white_space,
        request_with_one_reply,
        request_with_many_replies,
        request_without_responders,
        headers,
        unsubscribe,
        drain_a_subscription,
        max_payload,
        jetstream,
    ):
        async with headed(scenario), connect(port) as a, connect(port) as b:
            await scenario(a, b)
    for with_port in (no_echo, drain_a_conn, signals):
        async with headed(with_port):
            await with_port(port)
    for with_server in (
        reconnection,
        monitoring,
        websocket,
        token,
        user_and_password,
        bcrypt,
        anonymous_user,
        nkey,
        tls,
        tls_1_2,
        tls_first,
        mutual_tls,
        users_by_certificate,
    ):
        async with headed(with_server):
            await with_server()


async def publish_and_subscribe(a: Client, b: Client) -> None:
    own, other = await subscribe(a, "greeting"), await subscribe(b, "greeting")
    for payload in (b"hello", b"", b"\x00\xff\r\n"):
        await a.publish("greeting", payload)
    print("same conn:", [message.data for message in await received(a, own, 3)])
    print("other conn:", [message.data for message in await received(b, other, 3)])


async def wildcards(a: Client, b: Client) -> None:
    counts = {"w.*": 2, "w.>": 4, "w.*.c": 1, "*.b.>": 2, "w.b": 1}
    subscriptions = {pattern: await subscribe(b, pattern) for pattern in counts}
    for subject in ("w", "w.a", "w.b", "w.b.c", "w.b.c.d", "x.a"):
        await a.publish(subject)
    await round_trip(a)
    for pattern, count in counts.items():
        print(f"{pattern}:", *[message.subject for message in await received(b, subscriptions[pattern], count)])


async def order_across_subjects(a: Client, b: Client) -> None:
    subscription = await subscribe(b, "order.>")
    for number in range(1000):
        await a.publish(f"order.{number % 7}", b"%d" % number)
    print("in order:", numbers(await received(b, subscription, 1000)) == list(range(1000)))


async def queue_groups(a: Client, b: Client) -> None:
    shares: asyncio.Queue[tuple[int, Msg]] = asyncio.Queue()
    for member, conn in enumerate((a, b, b)):

        async def share(message: Msg, member: int = member) -> None:
            await shares.put((member, message))

        await conn.subscribe("jobs", "workers", share)
    auditor, plain = await subscribe(b, "jobs", "auditors"), await subscribe(b, "jobs")
    for number in range(300):
        await a.publish("jobs", b"%d" % number)
    print("other group:", len(await received(b, auditor, 300)))
    print("no group:", len(await received(b, plain, 300)))
    shared = [await shares.get() for _ in range(300)]
    await round_trip(a)
    print("each job once:", shares.empty() and sorted(numbers([it for _, it in shared])) == list(range(300)))
    print("members with jobs:", len({member for member, _ in shared}))


async def shares_of_subscriptions(a: Client, b: Client) -> None:
    many, single = [await subscribe(a, "shared", "workers") for _ in range(9)], await subscribe(b, "shared", "workers")
    for _ in range(1000):
        await a.publish("shared")
    await round_trip(a)
    await round_trip(b)
    print("all:", sum(it.pending_msgs for it in [*many, single]))
    print("about a tenth for the single one:", 40 < single.pending_msgs < 200)


async def many_open_requests(a: Client, b: Client) -> None:
    inboxes = [await a.subscribe(a.new_inbox(), max_msgs=1) for _ in range(1500)]
    await round_trip(a)
    for inbox in inboxes:
        await b.publish(inbox.subject)
    print("replies:", len([await inbox.next_msg(None) for inbox in inboxes]))


async def other_white_space(a: Client, b: Client) -> None:
    await respond(b, "no\u00a0break.\u3000", b"")
    print(await request(a, "no\u00a0break.\u3000", b"delivered"))


async def request_with_one_reply(a: Client, b: Client) -> None:
    await respond(b, "service", b"reply to ")
    for payload in (b"one", b"two"):
        print(await request(a, "service", payload))


async def request_with_many_replies(a: Client, b: Client) -> None:
    for conn, name in ((a, b"first "), (b, b"second "), (b, b"third ")):
        await respond(conn, "survey", name)
    inbox = await subscribe(a, a.new_inbox())
    await a.publish("survey", b"reply", reply=inbox.subject)
    print(*sorted(message.data.decode() for message in await received(a, inbox, 3)), sep=", ")


async def request_without_responders(a: Client, _: Client) -> None:
    print(await request(a, "absent"))


async def headers(a: Client, b: Client) -> None:
    subscription = await subscribe(b, "headers")
    await a.publish("headers", b"body", headers={"Trace-Id": "a: b", "lower-case": "1"})
    await a.publish("headers", headers={"Only": "headers"})
    await a.publish("headers", b"only a body")
    for message in await received(b, subscription, 3):
        print(message.headers, message.data)


async def unsubscribe(a: Client, b: Client) -> None:
    ended, limited = await subscribe(b, "ended"), await subscribe(b, "limited")
    await ended.unsubscribe()
    await limited.unsubscribe(limit=3)
    await round_trip(b)
    print("at once:", await request(a, "ended"))
    for number in range(5):
        await a.publish("limited", b"%d" % number)
    print("with a maximum:", numbers([message async for message in limited.messages]))
    # The client counts, too. Only a request shows that the server has ended the subscription.
    print("after the maximum:", await request(a, "limited"))


async def drain_a_subscription(a: Client, b: Client) -> None:
    messages: list[Msg] = []

    async def keep(message: Msg) -> None:
        messages.append(message)

    subscription = await b.subscribe("drained", cb=keep)
    await round_trip(b)
    for _ in range(100):
        await a.publish("drained")
    await round_trip(a)
    await subscription.drain()
    print("received:", len(messages))
    await round_trip(b)
    print("afterwards:", await request(a, "drained"))


async def max_payload(a: Client, b: Client) -> None:
    subscription = await subscribe(b, "large")
    payload = b"x" * a.max_payload
    await a.publish("large", payload)
    print("the maximum arrives:", [message.data for message in await received(b, subscription, 1)] == [payload])
    print("one byte more:", await request(a, "large", payload + b"x"))


async def jetstream(a: Client, _: Client) -> None:
    stream = a.jetstream(timeout=SCENARIO_TIMEOUT)
    print("account info:", await failure(stream.account_info()))
    print("add a stream:", await failure(stream.add_stream(name="orders")))
    print("publish:", await failure(stream.publish("orders")))


async def no_echo(port: int) -> None:
    async with connect(port, no_echo=True) as a, connect(port) as b:
        own, other = await subscribe(a, "echo"), await subscribe(b, "echo")
        await a.publish("echo", b"1")
        print("other conn:", numbers(await received(b, other, 1)))
        await b.publish("echo", b"2")
        print("conn without echo:", numbers(await received(a, own, 1)))


async def drain_a_conn(port: int) -> None:
    async with connect(port) as a, connect(port) as b:
        subscription = await subscribe(b, "last")
        await respond(a, "leaving", b"")
        for _ in range(100):
            await a.publish("last")
        await a.drain()
        print("closed:", a.is_closed)
        print("received:", len(await received(b, subscription, 100)))
        print("afterwards:", await request(b, "leaving"))


async def signals(port: int) -> None:
    notified = asyncio.Event()
    async with connect(port, lame_duck_mode_cb=setter(notified)) as conn:
        await round_trip(conn)
        control.request("signal SIGUSR1")
        print("after SIGUSR1:", await attempt(port))
        control.request("signal SIGUSR2")
        await notified.wait()
        print("lame duck after SIGUSR2")


async def reconnection() -> None:
    port = control.start("restartable")
    disconnected, reconnected = asyncio.Event(), asyncio.Event()
    callbacks: dict[str, Any] = {"disconnected_cb": setter(disconnected), "reconnected_cb": setter(reconnected)}
    async with connect(
        port, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05, **callbacks
    ) as a:
        plain, member = await subscribe(a, "again.*"), await subscribe(a, "again.*", "workers")
        control.request("kill")
        await disconnected.wait()
        print("disconnected")
        await a.publish("again.buffered", b"1")
        control.request("restart")
        await reconnected.wait()
        print("reconnected")
        await round_trip(a)
        async with connect(port) as b:
            await b.publish("again.new", b"2")
            print("subscription:", numbers(await received(a, plain, 2)))
            print("queue group:", numbers(await received(a, member, 2)))


async def monitoring() -> None:
    async with connect(control.start("plain"), name="watched") as conn:
        subscription = await subscribe(conn, "counted", "workers")
        await conn.publish("counted", b"four")
        await received(conn, subscription, 1)
        control.request("monitor")


async def websocket() -> None:
    async with connect(control.start("plain websocket"), "ws") as conn:
        await respond(conn, "echo", b"")
        payload = "x" * 500_000
        print("a long message arrives:", await request(conn, "echo", payload.encode()) == payload)
    print("with TLS:", await attempt(control.start("tls websocket"), scheme="wss", tls=trusting("ca")))


async def token() -> None:
    port = control.start("token")
    print("right:", await attempt(port, token="test-token"))
    print("wrong:", await attempt(port, token="wrong"))
    print("none:", await attempt(port))


async def user_and_password() -> None:
    port = control.start("user")
    print("right:", await attempt(port, user="alice", password="test-password"))
    print("wrong password:", await attempt(port, user="alice", password="wrong"))
    print("unknown user:", await attempt(port, user="bob", password="test-password"))


async def bcrypt() -> None:
    port = control.start("bcrypt")
    print("right:", await attempt(port, user="alice", password="U*U"))
    print("wrong:", await attempt(port, user="alice", password="U*V"))


async def anonymous_user() -> None:
    port = control.start("anonymous")
    print("no credentials:", await attempt(port))
    print("its subscription:", await secret_subscription(port))
    print("that of a user:", await secret_subscription(port, user="alice", password="test-password"))
    print("wrong password:", await attempt(port, user="alice", password="wrong"))


async def nkey() -> None:
    port = control.start("nkey")
    print("right:", await attempt(port, nkeys_seed_str=SEED))
    print("unknown:", await attempt(port, nkeys_seed_str=UNKNOWN_SEED))
    print("none:", await attempt(port))


async def tls() -> None:
    port = control.start("tls")
    control.request("health-check")
    print("trusted:", await attempt(port, tls=trusting("ca")))
    print("not trusted:", await attempt(port, tls=trusting("other-ca")))


async def tls_1_2() -> None:
    context = trusting("ca")
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    print(await attempt(control.start("tls-1.2"), tls=context))


async def tls_first() -> None:
    port = control.start("tls-first")
    print(await attempt(port, tls=trusting("ca"), tls_handshake_first=True) if port else "not in this version")


async def users_by_certificate() -> None:
    port = control.start("certificate-users")
    print("by its subject:", await secret_subscription(port, tls=showing("client")))
    print("by its email address:", await secret_subscription(port, tls=showing("guest")))
    print("not listed:", await attempt(port, tls=showing("stranger")))


async def mutual_tls() -> None:
    port = control.start("mutual-tls")
    print("with a certificate:", await attempt(port, tls=showing("client")))
    # The error depends on whether the client sees the alert or the reset first.
    print("refused without one:", await attempt(port, tls=trusting("ca")) != "works")


@contextlib.asynccontextmanager
async def headed(scenario: Callable[..., object]) -> AsyncIterator[None]:
    """Prints the name of a scenario, and its error if it fails or exceeds its deadline."""
    print("#", scenario.__name__.replace("_", " "))
    try:
        async with asyncio.timeout(SCENARIO_TIMEOUT):
            yield
    except (nats.errors.Error, OSError) as error:
        print("failed:", repr(error))


@contextlib.asynccontextmanager
async def connect(port: int, scheme: str = "nats", **options: Any) -> AsyncIterator[Client]:
    async def ignore(_: Exception) -> None:
        """Replaces the default, which logs the errors that scenarios provoke."""

    conn = Client()
    defaults: dict[str, Any] = {"allow_reconnect": False, "connect_timeout": SCENARIO_TIMEOUT, "error_cb": ignore}
    await conn.connect(f"{scheme}://127.0.0.1:{port}", **(defaults | options))
    try:
        yield conn
    finally:
        with contextlib.suppress(OSError):
            await conn.close()


async def attempt(port: int, **options: Any) -> str:
    """Connects and makes a request. Returns "works", or the error."""
    try:
        async with connect(port, **options) as conn:
            await respond(conn, "check", b"")
            return await request(conn, "check", b"works")
    except TimeoutError:
        raise
    except nats.errors.Error as error:
        return str(error)
    except OSError as error:
        return type(error).__name__


async def secret_subscription(port: int, **options: Any) -> str:
    """Joins a group at the subject that not all users may have. Returns "allowed", or the error."""
    async with connect(port, **options) as conn:
        await subscribe(conn, "secret", "workers")
        return str(conn.last_error or "allowed")


async def round_trip(conn: Client) -> None:
    """Waits until the server has handled all that was sent. The PING of `flush` overtakes buffered operations."""
    with contextlib.suppress(nats.errors.NoRespondersError):
        await conn.request("round.trip", timeout=SCENARIO_TIMEOUT)


async def subscribe(conn: Client, subject: str, group: str = "") -> Subscription:
    subscription = await conn.subscribe(subject, group)
    await round_trip(conn)
    return subscription


async def respond(conn: Client, subject: str, prefix: bytes) -> None:
    async def reply(message: Msg) -> None:
        await message.respond(prefix + message.data)

    await conn.subscribe(subject, cb=reply)
    await round_trip(conn)


async def request(conn: Client, subject: str, payload: bytes = b"") -> str:
    """Returns the reply, or the name of the error."""
    try:
        return (await conn.request(subject, payload, SCENARIO_TIMEOUT)).data.decode()
    except nats.errors.Error as error:
        return type(error).__name__


async def received(conn: Client, subscription: Subscription, count: int) -> list[Msg]:
    """Waits for `count` messages. Returns them, and any surplus that arrives within a round trip."""
    messages = [await subscription.next_msg(None) for _ in range(count)]
    await round_trip(conn)
    return messages + [await subscription.next_msg(None) for _ in range(subscription.pending_msgs)]


async def failure(call: Awaitable[object]) -> str:
    try:
        return f"no error: {await call}"
    except nats.errors.Error as error:
        return type(error).__name__


def numbers(messages: list[Msg]) -> list[int]:
    return [int(message.data) for message in messages]


def setter(event: asyncio.Event) -> Callable[[], Awaitable[None]]:
    async def callback() -> None:
        event.set()

    return callback


def trusting(authority: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=Path(sys.argv[1], f"{authority}.pem"))


def showing(certificate: str) -> ssl.SSLContext:
    context = trusting("ca")
    context.load_cert_chain(Path(sys.argv[1], f"{certificate}.pem"), Path(sys.argv[1], f"{certificate}.key"))
    return context


if __name__ == "__main__":
    # asyncio warns whenever a server closes a TLS conn of nats-py.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    asyncio.run(main())
