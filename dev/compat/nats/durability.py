"""Uses JetStream of a cluster of three through `rumormill broker`, with nats-py, while servers are killed.

A client fills a stream. At random moments the broker and one server of the cluster get SIGKILL, and start again. In the
end a consumer has to find each message that the stream has acked.
"""

import argparse
import asyncio
import contextlib
import itertools
import logging
import random
import signal
import sys
from collections.abc import Awaitable, Callable
from typing import TypeVar

import nats.errors
from nats.aio.client import Client
from nats.js import JetStreamContext

from hubs import Process, Servers

T = TypeVar("T")
PROGRESS_TIMEOUT = 120
PUBLISHERS = 4


async def run(broker: Process, hubs: list[Process], kills: int) -> bool:
    conn = await connect(broker)
    js = conn.jetstream(timeout=2)
    await retried(lambda: js.add_stream(name="ORDERS", subjects=["orders.>"], num_replicas=3))
    await use_stores(js)
    acked: set[int] = set()
    numbers, stop = itertools.count(), asyncio.Event()
    publishers = [asyncio.create_task(publish(js, numbers.__next__, acked, stop)) for _ in range(PUBLISHERS)]
    for _ in range(kills):
        await more_acks(acked, random.randint(20, 200))
        victims = random.sample([broker, random.choice(hubs)], 2)
        for victim in victims:
            await asyncio.sleep(random.uniform(0, 0.1))
            victim.kill()
        # The broker knows only the first server when it starts, and learns the others from it.
        for victim in victims:
            await asyncio.sleep(random.uniform(0, 0.5))
            victim.start()
        for victim in victims:
            await asyncio.to_thread(victim.wait_until_ready)
    await more_acks(acked, 20)
    # A cancellation that meets a reply can get lost, and the publisher would go on behind the consumer's end.
    stop.set()
    await asyncio.gather(*publishers)
    stored = await consume(js)
    await conn.close()
    lost = sorted(acked - stored)
    print(f"{'FAILED' if lost else 'ok'}: {len(acked)} acked, {len(lost)} lost after {kills} kills", *lost[:20])
    return not lost


async def connect(broker: Process) -> Client:
    async def ignore(_: Exception) -> None:
        """Replaces the default, which logs each lost conn."""

    conn = Client()
    url = f"nats://127.0.0.1:{broker.port}"
    await conn.connect(url, max_reconnect_attempts=-1, reconnect_time_wait=0, connect_timeout=30, error_cb=ignore)
    return conn


async def use_stores(js: JetStreamContext) -> None:
    bucket = await retried(lambda: js.create_key_value(bucket="settings"))
    await retried(lambda: bucket.put("colour", b"green"))
    assert (await retried(lambda: bucket.get("colour"))).value == b"green"
    watcher = await retried(lambda: bucket.watch("colour"))
    entry = await watcher.updates(PROGRESS_TIMEOUT)  # type: ignore[no-untyped-call]
    assert (entry.key, entry.value) == ("colour", b"green")
    await watcher.stop()  # type: ignore[no-untyped-call]
    files, content = await retried(lambda: js.create_object_store("files")), random.randbytes(300_000)
    await retried(lambda: files.put("photo", content))
    assert (await retried(lambda: files.get("photo"))).data == content
    print("ok: a bucket and an object store", flush=True)


async def publish(js: JetStreamContext, next_number: Callable[[], int], acked: set[int], stop: asyncio.Event) -> None:
    """Publishes each number once. One that gets no ack may be stored or not."""
    while not stop.is_set():
        number = next_number()
        try:
            await js.publish(f"orders.{number % 3}", b"%d" % number)
            acked.add(number)
        except (nats.errors.Error, OSError):
            await asyncio.sleep(0.05)


async def more_acks(acked: set[int], count: int) -> None:
    wanted = len(acked) + count
    async with asyncio.timeout(PROGRESS_TIMEOUT):
        while len(acked) < wanted:  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def consume(js: JetStreamContext) -> set[int]:
    """Returns the numbers in the stream."""
    end = await retried(lambda: js.publish("orders.end", b""))
    consumer, stored = await retried(lambda: js.pull_subscribe("orders.>", "audit", "ORDERS")), set[int]()
    unread = set(range(1, end.seq + 1))
    async with asyncio.timeout(PROGRESS_TIMEOUT):
        while end.seq in unread or (await retried(consumer.consumer_info)).num_ack_pending:
            with contextlib.suppress(nats.errors.Error, TimeoutError):
                for message in await consumer.fetch(500, timeout=1):
                    unread.discard(message.metadata.sequence.stream)
                    if message.data:
                        assert message.subject == f"orders.{int(message.data) % 3}", message.subject
                        stored.add(int(message.data))
                    await message.ack()
    return stored


async def retried(call: Callable[[], Awaitable[T]]) -> T:
    """Repeats a call while the cluster elects its leaders."""
    async with asyncio.timeout(PROGRESS_TIMEOUT):
        while True:
            with contextlib.suppress(nats.errors.Error):
                return await call()
            await asyncio.sleep(0.2)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nats-server", metavar="PATH", default="nats-server")
    parser.add_argument("--rumormill", metavar="PATH", required=True)
    parser.add_argument("--kills", metavar="N", type=int, default=20, help="how often the two are killed (20)")
    arguments = parser.parse_args()
    # As an exception, the signal ends the servers and removes their folders.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    with Servers(arguments.nats_server, arguments.rumormill) as servers:
        hubs, ports = servers.cluster()
        broker = servers.broker(ports[0], has_password=True)
        try:
            return 0 if asyncio.run(run(broker, hubs, arguments.kills)) else 1
        except TimeoutError:
            print("The log of the broker:", broker.log(), "That of a server:", hubs[0].log()[-3000:], sep="\n")
            raise


if __name__ == "__main__":
    sys.exit(main())
