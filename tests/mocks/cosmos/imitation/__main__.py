"""Command line of the imitation."""
import argparse
import asyncio
import signal
import ssl
import sys

from aiohttp import web

from .access import Access
from .server import Server

HOST = "127.0.0.1"
KEY = "aW1pdGF0aW9uIG9mIENvc21vcyBEQiwgbm90IGEgc2VjcmV0IQ=="


def arguments():
    parser = argparse.ArgumentParser(
        prog="dev/servers/cosmos run", formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Runs a mock Azure Cosmos DB (API for NoSQL) on 127.0.0.1 until SIGTERM. Prints its endpoint and key on\n"
                    "separate lines.",
        epilog="example: dev/servers/cosmos run shop/orders,key=/OrderId,ranges=2,ttl=-1")
    parser.add_argument("container", nargs="+",
                        help="DATABASE/CONTAINER[,key=/PATH][,ranges=N][,ttl=SECONDS|-1][,throughput=UNITS] "
                             "(defaults: key=/OrderId, ranges=1, TTL off, no throttling)")
    parser.add_argument("--port", type=int, default=0, help="default: a free port")
    parser.add_argument("--key", default=KEY, help="account key, in base64")
    parser.add_argument("--token", action="append", default=[], metavar="TOKEN[:ACTION,ACTION]",
                        help="a bearer token to accept in addition to the key, and the only writes that it permits (create, replace, "
                             "delete); may be repeated")
    parser.add_argument("--partition-merge", action="store_true", help="reject clients that do not declare support for merged ranges")
    parser.add_argument("--certificate", metavar="FILE", help="serve HTTPS with the certificate and private key in this PEM file")
    return parser.parse_args()


async def serve(options):
    server = Server(Access(options.key, options.token))
    server.has_partition_merge = options.partition_merge
    for text in options.container:
        server.add(text)
    runner = web.AppRunner(server.application(), access_log=None)
    await runner.setup()
    context = None
    if options.certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(options.certificate)
    await web.TCPSite(runner, HOST, options.port, ssl_context=context).start()
    server.endpoint = f"{'https' if context else 'http'}://{HOST}:{runner.addresses[0][1]}/"
    print(f"endpoint: {server.endpoint}")
    print(f"key: {options.key}", flush=True)
    stopped = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    await stopped.wait()
    await runner.cleanup()


def main():
    options = arguments()
    try:
        asyncio.run(serve(options))
    except (ValueError, OSError) as error:
        sys.exit(f"cosmos: {error}")


if __name__ == "__main__":
    main()
