"""Exchanges framed messages with a listener over one QUIC stream, and closes both directions.

It is written from the description of the wire format alone.

python3 aioquic_client.py HOST PORT CERTIFICATE KEY
"""

import asyncio
import ssl
import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from aioquic.asyncio import QuicConnectionProtocol, connect
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import QuicEvent, StreamDataReceived, StreamReset

MESSAGES = [b""] + [bytes([n]) * 1000 for n in range(100)] + [b"x" * 100_000]


class Client(QuicConnectionProtocol):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.arrived = bytearray()
        self.all_arrived = asyncio.Event()
        self.ended = asyncio.get_event_loop().create_future()

    def quic_event_received(self, event: QuicEvent) -> None:
        if isinstance(event, StreamDataReceived):
            self.arrived += event.data
            if len(self.arrived) >= sum(4 + len(message) for message in MESSAGES):
                self.all_arrived.set()
            if event.end_stream:
                self.ended.set_result(None)
        elif isinstance(event, StreamReset):
            self.ended.set_exception(RuntimeError("the stream was reset"))


def frame(message: bytes) -> bytes:
    return struct.pack(">I", len(message)) + message


def messages(stream: bytes) -> Iterator[bytes]:
    while stream:
        (length,) = struct.unpack(">I", stream[:4])
        yield bytes(stream[4 : 4 + length])
        stream = stream[4 + length :]


async def main(host: str, port: str, certificate: str, key: str) -> None:
    # A real client compares the key in the certificate with the node id that it expects. This one
    # accepts any listener.
    configuration = QuicConfiguration(is_client=True, alpn_protocols=["rumormill/1"], verify_mode=ssl.CERT_NONE)
    configuration.load_cert_chain(Path(certificate), Path(key))
    async with connect(host, int(port), configuration=configuration, create_protocol=Client) as client:
        assert isinstance(client, Client)
        stream = client._quic.get_next_available_stream_id()
        client._quic.send_stream_data(stream, b"".join(map(frame, MESSAGES)))
        client.transmit()
        await client.all_arrived.wait()
        client._quic.send_stream_data(stream, b"", end_stream=True)
        client.transmit()
        await asyncio.wait_for(client.ended, 20)
        assert list(messages(bytes(client.arrived))) == MESSAGES[::-1]
    print("all came back")


asyncio.run(main(*sys.argv[1:]))
