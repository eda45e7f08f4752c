"""Tests outboxd against an Event Hubs namespace: `dev/checks/test-eventhubs`. The events come from a local PostgreSQL server."""
import json
import os
import secrets
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, Request, build_opener

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import (
    DEV,
    PREFIX,
    TIMEOUT,
    Document,
    Options,
    Outboxd,
    Report,
    expect,
    expect_check,
    expect_order,
    make_events,
    parse_connection_string,
)

URL = os.environ.get("URL", "")
BROKER = os.environ.get("BROKER", "")
CERTIFICATE = os.environ.get("CERTIFICATE", "")
PARTITIONS = 2
STRING_CONVERTER = "org.apache.kafka.connect.storage.StringConverter"


def run(*command: object, text: str = "") -> str:
    return subprocess.run(list(map(str, command)), input=text, capture_output=True, text=True, check=True).stdout.strip()


class Fixture:
    """The outbox, event hubs and processes of one case."""

    def __init__(self, cleanup: ExitStack, client: Options, database_port: str) -> None:
        self.cleanup = cleanup
        self.client = client
        self.database_port = database_port
        self.name = f"{PREFIX}_{secrets.token_hex(2)}"
        self.events: list[Document] = []
        self.sql(f"CREATE TABLE {self.name} (id uuid PRIMARY KEY, aggregatetype text, aggregateid text, payload text)")

        cleanup.callback(self.delete_hubs)
        admin = AdminClient(self.quiet_client())
        admin.create_topics([NewTopic(self.name, PARTITIONS, 1)])[self.name].result(TIMEOUT)

    def quiet_client(self) -> dict[str, Any]:
        """The client's log would show the namespace's name."""
        return {**self.client, "log_level": 0}

    def delete_hubs(self) -> None:
        admin = AdminClient(self.quiet_client())
        for name in admin.list_topics(timeout=TIMEOUT).topics:
            if name.startswith(self.name):
                admin.delete_topics([name])[name].result(TIMEOUT)

    def sql(self, statements: str) -> str:
        url = f"postgres://postgres:postgres@127.0.0.1:{self.database_port}/postgres"
        return run("psql", "-XAt", "-v", "ON_ERROR_STOP=1", url, text=statements)

    def write(self, count: int) -> None:
        events = make_events(count, keys=5)
        rows = [f"('{event['id']}', 'order', '{event['OrderId']}', '{event['Payload']}')" for event in events]
        self.sql(f"INSERT INTO {self.name} VALUES {', '.join(rows)}")
        self.events += events

    def connector(self) -> Options:
        return {"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "topic.prefix": self.name,
                "database.hostname": "127.0.0.1", "database.port": self.database_port, "database.dbname": "postgres",
                "database.user": "postgres", "database.password": "postgres", "plugin.name": "pgoutput",
                "slot.name": self.name, "publication.name": self.name, "table.include.list": f"public.{self.name}",
                "transforms": "outbox", "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
                "transforms.outbox.route.topic.replacement": self.name,
                "key.converter": STRING_CONVERTER, "value.converter": STRING_CONVERTER}

    def file(self) -> Options:
        producer = {f"producer.override.{name}": value for name, value in self.client.items()}
        return self.connector() | producer | {"outboxd.kafka.preset": "event-hubs", "outboxd.http.port": "off"}

    def wait_until_streaming(self, outboxd: Outboxd) -> None:
        query = f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{self.name}' AND active"
        outboxd.wait_until("the slot is read", lambda: self.sql(query))

    def expect_delivery(self, outboxd: Outboxd) -> None:
        """Reads the event hub, which must have every event that was written."""
        consumer = Consumer(self.quiet_client() | {"group.id": f"{self.name}_reader", "enable.auto.commit": False})
        self.cleanup.callback(consumer.close)
        consumer.assign([TopicPartition(self.name, number, OFFSET_BEGINNING) for number in range(PARTITIONS)])
        received: list[str] = []

        def receive() -> bool:
            records = [record for record in consumer.consume(1000, 0.2) if not record.error()]
            received.extend(dict(record.headers())["id"].decode() for record in records)
            return len(received) >= len(self.events)

        outboxd.wait_until("all events have arrived", receive)
        expect_order(received, self.events)


class Worker:
    """outboxd in worker mode, which creates its own event hubs."""

    def __init__(self, fixture: Fixture) -> None:
        self.port = run(DEV / "servers/free-port")
        options = fixture.client | {f"producer.{name}": value for name, value in fixture.client.items()} | {
            "group.id": fixture.name, "listeners": f"http://127.0.0.1:{self.port}",
            "config.storage.topic": f"{fixture.name}_configs", "offset.storage.topic": f"{fixture.name}_offsets"}
        command = "run --set outboxd.kafka.preset=event-hubs --worker"
        self.outboxd = Outboxd(fixture.cleanup, command, options, {"OUTBOXD_HTTP_REGISTRATION": "true"})
        self.outboxd.wait_until("the worker is healthy", self.is_healthy)

    def is_healthy(self) -> bool:
        try:
            return bool(self.request("GET", "/health"))
        except OSError:
            return False

    def request(self, method: str, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = Request(f"http://127.0.0.1:{self.port}{path}", data, {"Content-Type": "application/json"}, method=method)
        try:
            with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
                return json.loads(response.read() or "null")
        except HTTPError as error:
            raise OSError(f"{method} {path}: {error.read().decode()}") from error

    def wait_for_state(self, state: str) -> None:
        path = "/connectors/test/status"
        self.outboxd.wait_until(f"the task is {state}", lambda: self.request("GET", path)["tasks"][0]["state"] == state)


def events_arrive_once_and_in_order_across_a_restart(fixture: Fixture) -> None:
    expect_check(fixture.file(), [0], "can start")
    for _ in range(2):
        outboxd = Outboxd(fixture.cleanup, "run", fixture.file())
        fixture.wait_until_streaming(outboxd)
        fixture.write(100)
        fixture.expect_delivery(outboxd)
        outboxd.stop()


def audit_finds_the_newest_record_and_sends_a_missing_one(fixture: Fixture) -> None:
    fixture.write(1)
    options = fixture.file() | {"snapshot.mode": "no_data"}
    outboxd = Outboxd(fixture.cleanup, "run", options)
    fixture.wait_until_streaming(outboxd)

    expect_check(options, [1], "missing        1", "audit --all")
    expect_check(options, [0], "", "audit --all --send --send-unmatched")
    fixture.expect_delivery(outboxd)
    expect_check(options, [0], "delivered      1", "audit --all")


def worker_keeps_its_connector_and_its_pause(fixture: Fixture) -> None:
    worker = Worker(fixture)
    worker.request("PUT", "/connectors/test/config", fixture.connector())
    worker.wait_for_state("RUNNING")
    worker.request("PUT", "/connectors/test/pause")
    worker.wait_for_state("PAUSED")
    worker.outboxd.stop()
    fixture.write(10)

    worker = Worker(fixture)
    expect(worker.request("GET", "/connectors"), ["test"], "connectors after a restart")
    worker.wait_for_state("PAUSED")
    worker.request("PUT", "/connectors/test/resume")
    fixture.expect_delivery(worker.outboxd)


CASES = [
    events_arrive_once_and_in_order_across_a_restart,
    audit_finds_the_newest_record_and_sends_a_missing_one,
    worker_keeps_its_connector_and_its_pause,
]


def main() -> None:
    fields = parse_connection_string(URL)
    host = urlsplit(fields.get("endpoint", "")).hostname
    key = fields.get("sharedaccesskey")
    if not host or not key or "entitypath" in fields:
        sys.exit("test-eventhubs: URL must contain Endpoint and SharedAccessKey, and no EntityPath; see dev/checks/test-eventhubs --help")

    client = {"bootstrap.servers": BROKER or f"{host}:9093", "security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN",
              "sasl.username": "$ConnectionString", "sasl.password": URL}
    if CERTIFICATE:
        client["ssl.ca.location"] = os.path.abspath(CERTIFICATE)

    report = Report("Event Hubs", [key, host, host.partition(".")[0]])
    with report.session() as cleanup:
        directory = cleanup.enter_context(tempfile.TemporaryDirectory())
        cleanup.callback(run, DEV / "servers/postgres", "stop", directory)
        port = run(DEV / "servers/postgres", "start", directory)
        report.run(CASES, lambda cleanup: Fixture(cleanup, client, port))


if __name__ == "__main__":
    main()
