"""Publishes the same events with outboxd and with a hand-written dispatcher, and compares the costs."""
import argparse
import contextlib
import json
import subprocess
import sys
import tempfile
import time
from urllib.parse import urlencode
from urllib.request import urlopen

from write import event

PENDING = urlencode({"query": "select value count(1) from c where c.Published = false"})
CONNECTOR = """
connector.class=com.azure.cosmos.kafka.connect.CosmosSourceConnector
azure.cosmos.account.endpoint={endpoint}
azure.cosmos.account.key={key}
azure.cosmos.source.database.name=shop
azure.cosmos.source.containers.includedList=orders
outboxd.sink.type=stdout
outboxd.http.port=off
"""
AT_ONCE = 5000


def arguments():
    parser = argparse.ArgumentParser(prog="dev/servers/cosmos compare", description=__doc__)
    parser.add_argument("outboxd", help="path to the outboxd binary")
    parser.add_argument("--events", type=int, default=10_000)
    parser.add_argument("--of-an-order", type=int, default=10, help="number of events per order")
    return parser.parse_args()


@contextlib.contextmanager
def running(command, **options):
    process = subprocess.Popen(command, **options)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()


def ask(address, data=None):
    with urlopen(address, data) as answer:
        return answer.read().decode()


def peak(process):
    """In MB."""
    with open(f"/proc/{process.pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) // 1024


def measure(options, command):
    """Requests, request units, seconds and MB until everything is published by what `command` makes of endpoint and key."""
    imitation = [sys.executable, "-m", "imitation", "shop/orders,ranges=2,ttl=-1"]
    with running(imitation, stdout=subprocess.PIPE, text=True) as server:
        endpoint, key = (server.stdout.readline().split(": ")[1].strip() for _ in range(2))
        orders = max(options.events // options.of_an_order, 1)
        events = [json.dumps(event(f"ORD-{number % orders}", "Changed")) for number in range(options.events)]
        for begin in range(0, len(events), AT_ONCE):
            ask(f"{endpoint}imitation/documents", "\n".join(events[begin:begin + AT_ONCE]).encode())
        begun = time.monotonic()
        with running(command(endpoint, key), stdout=subprocess.DEVNULL) as dispatcher:
            while ask(f"{endpoint}imitation/documents?{PENDING}") != "0":
                if dispatcher.poll() is not None:
                    sys.exit(f"compare: {dispatcher.args[0]} exited unexpectedly")
                time.sleep(0.1)
            lasted, memory = time.monotonic() - begun, peak(dispatcher)
        said = json.loads(ask(f"{endpoint}imitation/requests"))
        return sum(said["requests"].values()), said["charge"], lasted, memory


def main():
    options = arguments()
    with tempfile.NamedTemporaryFile("w", suffix=".properties") as file:
        def outboxd(endpoint, key):
            file.write(CONNECTOR.format(endpoint=endpoint, key=key))
            file.flush()
            return [options.outboxd, "run", file.name]

        def by_hand(endpoint, key):
            return [sys.executable, "-m", "by_hand", endpoint, key, "shop", "orders"]

        print(f"{options.events:,} events", "requests", "request units", "time", "memory", sep=" | ")
        for name, command in (("outboxd", outboxd), ("hand-written", by_hand)):
            requests, charge, lasted, memory = measure(options, command)
            print(name, f"{requests:,}", f"{charge:,.0f}", f"{lasted:.0f} s", f"{memory} MB", sep=" | ", flush=True)


if __name__ == "__main__":
    main()
