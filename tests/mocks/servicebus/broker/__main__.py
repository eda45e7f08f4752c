"""Command line of the imitation."""
import argparse
import asyncio
import signal
import socket
import ssl
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from aiohttp import web

from . import topology
from .access import ALL_RIGHTS, Access, Rule
from .connection import Connection
from .control import application
from .frames import Trace
from .service import Service

HOST = "127.0.0.1"
RULE, KEY = "RootManageSharedAccessKey", "SAS_KEY_VALUE"
PORTS = range(21600, 21700)
TICK = 0.2


def arguments():
    parser = argparse.ArgumentParser(
        prog="dev/servicebus run", formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Runs a mock Azure Service Bus on 127.0.0.1 until SIGTERM. The first line on standard output is a connection\n"
                    "string for Microsoft's clients; lines `control: URL`, `log: FILE` and, with --tls, `ca: FILE` follow.",
        epilog="An ENTITY is a name followed by comma-separated options: session, partitioned, unordered, disabled, dedup=10m,\n"
               "lock=60s, ttl=1h, keep-expired (to the dead-letter queue), max-size=BYTES, max-deliveries=10.\n"
               "example: dev/servicebus run --queue orders,dedup --topic claims --subscription claims/all,session")
    parser.add_argument("--port", type=int, default=0, help=f"AMQP port (default: the first free port from {PORTS[0]})")
    parser.add_argument("--control-port", type=int, default=0, help="HTTP port for fault injection (default: the next free port)")
    parser.add_argument("--config", help="load entities from a file in the format of Microsoft's emulator (Config.json)")
    for kind in ("queue", "topic", "subscription"):
        parser.add_argument(f"--{kind}", action="append", default=[], metavar="ENTITY", help=f"adds a {kind}; may be repeated")
    parser.add_argument("--log", help="file for accepted messages, one JSON line each (default: a new temporary file)")
    parser.add_argument("--trace", help="file for every AMQP frame, one JSON line each")
    parser.add_argument("--tls", action="store_true", help="enable TLS; the test CA certificate is written next to the log")
    parser.add_argument("--namespace", default=HOST, help="host name accepted as a token audience, in addition to 127.0.0.1 and "
                                                                 "localhost (default: %(default)s)")
    parser.add_argument("--key", action="append", default=[], metavar="RULE=KEY[:RIGHT,RIGHT]",
                        help=f"a shared access rule; rights are Send, Listen, Manage (default: {RULE} with all)")
    parser.add_argument("--jwt", metavar="FILE", help="accepted bearer tokens, one per line: TOKEN [EXPIRES [RIGHT,RIGHT]]")
    parser.add_argument("--credit", type=int, default=1000, help="credit given to senders (default: %(default)s)")
    parser.add_argument("--idle-link", type=topology.seconds, default=600, help="detach links after this idle time (default: 10m)")
    parser.add_argument("--idle-connection", type=topology.seconds, default=300,
                        help="close connections without links after this idle time (default: 5m)")
    parser.add_argument("--quiet", action="store_true", help="do not log link and token activity to standard error")
    return parser.parse_args()


def rules(texts):
    found = {}
    for text in texts or [f"{RULE}={KEY}"]:
        name, _, rest = text.partition("=")
        key, colon, rights = rest.rpartition(":")
        found[name] = Rule(key, frozenset(rights.split(","))) if colon else Rule(rest, ALL_RIGHTS)
    return found


def bound(port):
    """A socket on this port of the loopback interface, or on the first free one of PORTS."""
    for candidate in [port] if port else PORTS:
        listener = socket.socket()
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, candidate))
            listener.listen()
            return listener
        except OSError as error:
            listener.close()
            reason = error.strerror
    raise OSError(f"port {port or f'{PORTS[0]} to {PORTS[-1]}'}: {reason}")


def tls(ca, names):
    """A server context for a certificate of a new CA, which is written to the file `ca`."""
    import trustme  # Slow to import, and most tests do without TLS.

    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(*names).configure_cert(context)
    authority.cert_pem.write_to_path(str(ca))
    return context, ca


async def serve(options):
    log = Path(options.log or Path(tempfile.mkdtemp(prefix="servicebus-")) / "accepted.jsonl").resolve()
    keys = rules(options.key)
    names = dict.fromkeys([options.namespace, HOST, "localhost"])
    service = Service(Access(keys, names, options.jwt), log, options.namespace, options.credit, options.idle_link,
                      options.idle_connection, Trace(options.trace) if options.trace else None, options.quiet)
    if options.config:
        topology.load(service, options.config)
    for kind in ("queue", "topic", "subscription"):
        for text in getattr(options, kind):
            topology.add(service, kind, text)

    context, ca = tls(log.with_name("ca.pem"), names) if options.tls else (None, None)
    loop = asyncio.get_running_loop()
    listener = bound(options.port)
    port = listener.getsockname()[1]
    server = await loop.create_server(lambda: Connection(service), sock=listener, ssl=context)
    control = web.AppRunner(application(service), access_log=None)
    await control.setup()
    await web.SockSite(control, bound(options.control_port)).start()

    name, rule = next(iter(keys.items()))
    emulator = "" if options.tls else "UseDevelopmentEmulator=true;"
    print(f"Endpoint=sb://{options.namespace}:{port};SharedAccessKeyName={name};SharedAccessKey={rule.key};{emulator}")
    print(f"control: http://{HOST}:{control.addresses[0][1]}")
    print(f"log: {log}")
    if ca:
        print(f"ca: {ca}")
    sys.stdout.flush()

    stopped = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopped.set)
    while not stopped.is_set():
        service.tick()
        with suppress(TimeoutError):
            await asyncio.wait_for(stopped.wait(), TICK)
    server.close()
    await control.cleanup()


def main():
    options = arguments()
    try:
        asyncio.run(serve(options))
    except (ValueError, OSError) as error:
        sys.exit(f"servicebus: {error}")


if __name__ == "__main__":
    main()
