"""Sends hex bytes on a QUIC stream with aioquic and prints the response in hex. Arguments: port, CA file, ALPN id, bytes."""
import asyncio
import sys

from aioquic.asyncio import QuicConnectionProtocol
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection


async def main(port, ca, alpn, request):
    configuration = QuicConfiguration(alpn_protocols=[alpn], server_name="localhost", cafile=ca)
    _, client = await asyncio.get_running_loop().create_datagram_endpoint(
        lambda: QuicConnectionProtocol(QuicConnection(configuration=configuration)), local_addr=("127.0.0.1", 0)
    )
    client.connect(("127.0.0.1", int(port)))
    await client.wait_connected()
    reader, writer = await client.create_stream()
    writer.write(bytes.fromhex(request))
    print((await reader.read(4096)).hex())
    client.close()


asyncio.run(main(*sys.argv[1:]))
