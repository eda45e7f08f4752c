"""Kills a quorum queue's leader and the relay under load, then checks what the queue holds. See dev/checks/rabbitmq-kills."""

import argparse
import json
import random
import shutil
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pika

RABBITMQ = Path(__file__).resolve().parents[3] / "dev/rabbitmq"
NAME = "events"
TIMEOUT_SECONDS = 180
# A quorum queue that is killed just after its declaration can come back empty.
QUEUE_SETTLE_SECONDS = 20
KEY_COUNT = 1000
WRITE_INTERVAL_SECONDS = 0.05
EVENTS_PER_WRITE = 8
# A burst has few keys, so that a kill finds several events of each key waiting.
BURST_EVENTS, BURST_KEYS = 600, 40
MAX_KILL_DELAY_SECONDS = 0.15
CONNECTOR = """\
name=kills
connector.class=io.debezium.connector.postgresql.PostgresConnector
topic.prefix=kills
database.hostname=127.0.0.1
database.port={database_port}
database.user=postgres
database.password=postgres
database.dbname=postgres
table.include.list=public.outbox
slot.name=kills
publication.name=kills
snapshot.mode=no_data
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
outboxd.message.key=key
outboxd.message.value=payload
outboxd.http.port=0
outboxd.sink.type=rabbitmq
outboxd.rabbitmq.url=amqp://outboxd:outboxd@{hosts}
outboxd.rabbitmq.exchange=events
outboxd.rabbitmq.unroutable=wait
"""


def wait_until(condition: Callable[[], bool], goal: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {goal}")
        time.sleep(0.1)


class Database:
    """One session, so that the events' numbers are in commit order."""

    def __init__(self, port: str, seed: int) -> None:
        command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", f"postgres://postgres:postgres@127.0.0.1:{port}/postgres"]
        self.psql = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.lock = threading.Lock()
        self.random = random.Random(seed)
        self.event_count = 0
        self.query("""CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), key text NOT NULL, payload text NOT NULL);
                      CREATE PUBLICATION kills FOR TABLE outbox;
                      SELECT pg_create_logical_replication_slot('kills', 'pgoutput')""")

    def query(self, sql: str) -> str:
        """Runs statements that return one line in all."""
        assert self.psql.stdin and self.psql.stdout
        print(f"{sql};", file=self.psql.stdin, flush=True)
        return self.psql.stdout.readline().strip() or sys.exit("psql failed")

    def write(self, count: int, key_count: int) -> str:
        """Commits events in transactions of a few each, and returns the WAL position after them."""
        with self.lock:
            events = [(self.random.randrange(key_count), self.event_count + index) for index in range(count)]
            rows = [f"('{key}', '[{key}, {number}]')" for key, number in events]
            groups = (", ".join(rows[start : start + EVENTS_PER_WRITE]) for start in range(0, count, EVENTS_PER_WRITE))
            inserts = "".join(f"INSERT INTO outbox (key, payload) VALUES {group};" for group in groups)
            self.event_count += count
            return self.query(f"{inserts} SELECT pg_current_wal_lsn()")

    def is_confirmed(self, position: str) -> bool:
        with self.lock:
            return self.query(f"SELECT confirmed_flush_lsn >= '{position}' FROM pg_replication_slots") == "t"


class Node:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.name, self.port = ((folder / file).read_text().strip() for file in ("name", "port"))

    def run(self, command: str, *arguments: str) -> str:
        return subprocess.check_output([RABBITMQ, command, self.folder, *arguments], text=True).strip()

    def connect(self) -> pika.BlockingConnection:
        return pika.BlockingConnection(pika.URLParameters(f"amqp://admin:admin@127.0.0.1:{self.port}/%2f?heartbeat=0"))

    def kill(self) -> None:
        """Signals the process directly, because dev/rabbitmq takes longer to start than a burst lasts."""
        subprocess.run(["kill", "-KILL", (self.folder / "pid").read_text().strip()], check=True)

    def restart(self, log_copy: Path) -> None:
        self.run("stop", "kill")
        shutil.copy(self.folder / "log", log_copy)
        self.run("start")


def find_leader(nodes: list[Node]) -> Node:
    name = nodes[0].run("eval", f"{{ok, [_, _, _], {{_, Leader}}}} = ra:members({{'%2F_{NAME}', node()}}, 60000), Leader")
    return next(node for node in nodes if node.name == name.strip("'"))


def declare_queue(node: Node) -> None:
    with node.connect() as connection:
        channel = connection.channel()
        channel.exchange_declare(NAME, "fanout", durable=True)
        channel.queue_declare(NAME, durable=True, arguments={"x-queue-type": "quorum"})
        channel.queue_bind(NAME, NAME)


def read_queue(node: Node) -> Iterable[tuple[int, int]]:
    """Returns each message's key and number. Nothing has consumed before, so this is the order of arrival."""
    with node.connect() as connection:
        channel = connection.channel()
        count = channel.queue_declare(NAME, passive=True).method.message_count
        channel.basic_qos(prefetch_count=2000)
        for _, (delivery, _, body) in zip(range(count), channel.consume(NAME, inactivity_timeout=TIMEOUT_SECONDS)):
            if delivery is None:
                sys.exit("timed out reading the queue")
            if delivery.delivery_tag % 500 == 0:
                channel.basic_ack(delivery.delivery_tag, multiple=True)
            yield tuple(json.loads(body))


def judge(messages: Iterable[tuple[int, int]], event_count: int) -> bool:
    seen: set[int] = set()
    newest: dict[int, int] = {}
    duplicates, overtaken = 0, []
    for key, number in messages:
        if number in seen:
            duplicates += 1
        elif number < newest.get(key, 0):
            overtaken.append(number)
        seen.add(number)
        newest[key] = max(number, newest.get(key, 0))
    missing = sorted(set(range(event_count)) - seen)
    print(f"{event_count} events with {len(newest)} keys: {len(missing)} missing, {len(overtaken)} out of order, {duplicates} duplicates")
    if missing or overtaken:
        print(f"The first missing events: {missing[:20]}\nThe first overtaken events: {overtaken[:20]}")
    return not missing and not overtaken


class Relay:
    def __init__(self, binary: Path, connector: Path, log: Path) -> None:
        self.command = [str(binary), "--log-format", "text", "run", str(connector)]
        self.log = log
        self.start()

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wait_for_delivery(self, database: Database) -> None:
        """Waits until the relay has confirmed a new event, and so all earlier ones."""
        position = database.write(1, KEY_COUNT)

        def is_delivered() -> bool:
            if self.process.poll() is not None:
                sys.exit(f"outboxd exited with code {self.process.returncode}; see {self.log}")
            return database.is_confirmed(position)

        wait_until(is_delivered, f"outboxd has delivered everything; see {self.log}")


def kill_repeatedly(arguments: argparse.Namespace, nodes: list[Node], relay: Relay, database: Database) -> None:
    """A killed node stays down until delivery has resumed without it. The relay may be killed while it restarts."""
    chance = random.Random(arguments.seed)
    victims = ["leader"] * arguments.leader_kills + ["relay"] * arguments.relay_kills
    chance.shuffle(victims)
    recoveries: dict[str, list[float]] = {}
    restart: Future[None] | None = None
    with ThreadPoolExecutor(1) as background:
        for number, victim in enumerate(victims, 1):
            leader = None
            if victim == "leader":
                if restart:
                    restart.result()
                leader = find_leader(nodes)
                if leader.run("eval", "length(rabbit_networking:local_connections())") != "0":
                    victim = "leader with the relay's connection"
            database.write(BURST_EVENTS, BURST_KEYS)
            time.sleep(chance.uniform(0, MAX_KILL_DELAY_SECONDS))
            (leader or relay).kill()
            killed = time.monotonic()
            if not leader:
                relay.start()
            relay.wait_for_delivery(database)
            recoveries.setdefault(victim, []).append(time.monotonic() - killed)
            print(f"{time.strftime('%T')} kill {number}, {victim}: caught up after {recoveries[victim][-1]:.1f} s", flush=True)
            if leader:
                restart = background.submit(leader.restart, arguments.logs / f"node-until-kill-{number}.log")
    if restart:
        restart.result()
    for victim, seconds in sorted(recoveries.items()):
        print(f"{len(seconds)} kills of the {victim}: caught up after {statistics.median(seconds):.1f} s, at most {max(seconds):.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for option, kind in dict(outboxd=Path, logs=Path, database_port=str, leader_kills=int, relay_kills=int, seed=int).items():
        parser.add_argument(f"--{option.replace('_', '-')}", type=kind, required=True)
    parser.add_argument("nodes", nargs=3, type=Path)
    arguments = parser.parse_args()
    nodes = [Node(folder) for folder in arguments.nodes]
    declare_queue(nodes[0])
    database = Database(arguments.database_port, arguments.seed)
    connector = arguments.logs / "connector.properties"
    hosts = ",".join(f"127.0.0.1:{node.port}" for node in nodes)
    connector.write_text(CONNECTOR.format(database_port=arguments.database_port, hosts=hosts))
    relay = Relay(arguments.outboxd, connector, arguments.logs / "outboxd.log")
    has_ended = threading.Event()

    def write_steadily() -> None:
        while not has_ended.wait(WRITE_INTERVAL_SECONDS):
            database.write(EVENTS_PER_WRITE, KEY_COUNT)

    with ThreadPoolExecutor(1) as background:
        load = background.submit(write_steadily)
        try:
            relay.wait_for_delivery(database)
            time.sleep(QUEUE_SETTLE_SECONDS)
            kill_repeatedly(arguments, nodes, relay, database)
            has_ended.set()
            load.result()
            relay.wait_for_delivery(database)
        finally:
            has_ended.set()
            relay.kill()
    sys.exit(0 if judge(read_queue(find_leader(nodes)), database.event_count) else 1)


if __name__ == "__main__":
    main()
