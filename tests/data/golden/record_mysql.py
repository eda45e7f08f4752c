"""Records what Debezium's MySQL connector sends for the given cases. dev/checks/record-mysql calls it.

    record_mysql.py BROKER CONNECT_URL REGISTRY_URL FILE...
"""

import base64
import hashlib
import json
import os
import random
import re
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

Json = dict[str, Any]

BROKER, CONNECT, REGISTRY = sys.argv[1:4]
DEV_MYSQL = str(Path(__file__).parents[3] / "dev/servers/mysql")
ROUTE = "transforms.outbox.route.topic.replacement"
RECORDED_REGISTRY = "http://registry"
CONCURRENT_CASES = 6
TIMEOUT_SECONDS = 180
MAX_INLINE_BYTES = 32 << 10

# Cases cannot share a database, or a topic prefix, under which Debezium registers its metrics.
locks: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)


class TaskFailed(Exception):
    pass


class Server:
    """The server for a case's `server` field, which the first such case starts."""

    def __init__(self, description: str) -> None:
        digest = hashlib.sha256(description.encode()).hexdigest()[:8]
        self.directory = Path(os.environ["OUTBOXD_TEST_DIR"]) / f"mysql-{digest}"
        with locks[f"server {description}"]:
            if not (self.directory / "port").exists():
                start = [DEV_MYSQL, "start", str(self.directory), "--version", *description.split()]
                subprocess.run(start, check=True, stdout=subprocess.DEVNULL)

    def run(self, statements: list[str], database: str = "mysql") -> str:
        """Runs the statements in one session, and returns their output."""
        client = [DEV_MYSQL, "client", str(self.directory), "-Ns", "--comments", "--delimiter=;;;", database]
        script = "".join(f"{statement}\n;;;\n" for statement in statements)
        result = subprocess.run(client, input=script, capture_output=True, encoding="utf-8", check=False)
        if result.returncode:
            raise RuntimeError(result.stderr)
        return result.stdout.strip()


def request(url: str, method: str = "GET", body: Json | None = None) -> str:
    data = None if body is None else json.dumps(body).encode()
    call = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
    try:
        return str(urllib.request.urlopen(call, timeout=TIMEOUT_SECONDS).read().decode())
    except urllib.error.HTTPError as error:
        if error.code == 404:
            return "{}"
        raise RuntimeError(error.read().decode()) from None


class Connector:
    """Debezium's connector for one case. Its name is also its user's, and the prefix of its topics."""

    def __init__(self, case: Json, server: Server) -> None:
        self.name, self.server = f"case{uuid.uuid4().hex[:8]}", server
        self.url = f"{CONNECT}/connectors/{self.name}"
        privileges = "SELECT, RELOAD, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT"
        server.run([f"CREATE USER {self.name} IDENTIFIED BY 'dbz'", f"GRANT {privileges} ON *.* TO {self.name}"])
        self.config = {key: value.replace(RECORDED_REGISTRY, REGISTRY) for key, value in case["connector"].items()}
        self.config |= {
            "database.hostname": "127.0.0.1",
            "database.port": server.run(["SELECT @@port"]),
            "database.user": self.name,
            "database.password": "dbz",
            "database.server.id": str(random.randrange(100_000, 1 << 30)),
            "schema.history.internal.kafka.bootstrap.servers": BROKER,
            "schema.history.internal.kafka.topic": f"{self.name}-history",
            # The other cases' tables come and go on the same server.
            "schema.history.internal.store.only.captured.databases.ddl": "true",
            "schema.history.internal.kafka.recovery.attempts": "1000",
            ROUTE: f"{self.name}." + self.config.get(ROUTE, "outbox.event.${routedByValue}"),
        }

    def get(self, path: str) -> Any:
        return json.loads(request(f"{self.url}/{path}"))

    def wait_until(self, description: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            for task in self.get("status").get("tasks", []):
                if task["state"] == "FAILED":
                    raise TaskFailed(re.findall(r"^\S.*(?:Exception|Error).*", task["trace"], re.MULTILINE)[-1])
            if time.monotonic() > deadline:
                raise RuntimeError(f"timed out waiting until {description}")
            time.sleep(1)

    def list_readers(self) -> set[str]:
        sessions = "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'"
        return set(self.server.run([f"{sessions} AND user = '{self.name}'"]).split())

    def start(self) -> None:
        earlier = self.list_readers()
        request(f"{self.url}/config", "PUT", self.config)
        request(f"{self.url}/resume", "PUT")
        self.wait_until("Debezium reads the binlog", lambda: self.list_readers() - earlier)

    def stop(self) -> None:
        request(f"{self.url}/stop", "PUT")
        self.wait_until("Debezium stops", lambda: not self.get("status")["tasks"])

    def write(self, statements: list[str], database: str) -> tuple[str, int]:
        """Runs the statements, and returns the end of the binlog before the last one."""
        status = "SHOW MASTER STATUS" if self.server.run(["SELECT version()"]) < "8.4" else "SHOW BINARY LOG STATUS"
        file, position = self.server.run([*statements[:-1], status, statements[-1]], database).split()[:2]
        return file, int(position)

    def wait_for_offset(self, position: tuple[str, int]) -> None:
        def is_reached() -> bool:
            offsets = [entry["offset"] for entry in self.get("offsets").get("offsets", [])]
            return any((it["file"], it["pos"]) >= position and not it.get("snapshot") for it in offsets)

        self.wait_until("Debezium has sent the last statement's event", is_reached)
        # The offset names the start of a transaction, whose other rows may still be on their way.
        time.sleep(2)


def encode(field: str, text_field: str, data: Any) -> Json:
    if data is None:
        return {field: None}
    if len(data) > MAX_INLINE_BYTES:
        return {field: {"length": len(data), "sha256": hashlib.sha256(data).hexdigest()}}
    encoded = {field: base64.b64encode(data).decode()}
    try:
        return encoded | {text_field: data.decode()}
    except UnicodeDecodeError:
        return encoded


def describe(message: Any, case: Json, prefix: str, started: float) -> Json:
    millis = message.timestamp()[1]
    record = {
        "topic": message.topic().removeprefix(prefix),
        "partition": message.partition(),
        **encode("key", "key_text", message.key()),
        **encode("value", "value_text", message.value()),
        "headers": [
            {"key": key, "varies": True} if key.endswith(".runId") else {"key": key, **encode("value", "text", value)}
            for key, value in message.headers() or []
        ],
        "timestamp": {"wall_clock": True} if started - 5 < millis / 1000 < time.time() else {"value": millis},
    }
    for part, data in [("key", message.key()), ("value", message.value())]:
        if data and case["connector"].get(f"{part}.converter.apicurio.registry.as-confluent"):
            text = request(f"{REGISTRY}/apis/registry/v2/ids/contentIds/{int.from_bytes(data[1:5], 'big')}")
            record[f"{part}_schema"] = {"id_type": "contentId", "id_size": 4, "text": text}
            record.pop(f"{part}_text", None)
    return record


def read_messages(prefix: str) -> list[Any]:
    """Returns all messages of the topics with this prefix, ordered by topic, partition and offset."""
    consumer = Consumer({"bootstrap.servers": BROKER, "group.id": prefix, "enable.partition.eof": True})
    topics = [topic for name, topic in consumer.list_topics().topics.items() if name.startswith(prefix)]
    partitions = [TopicPartition(str(topic), number, 0) for topic in topics for number in topic.partitions]
    consumer.assign(partitions)
    messages, unfinished = [], len(partitions)
    while unfinished:
        message = consumer.poll(TIMEOUT_SECONDS)
        assert message is not None, "the broker does not answer"
        if (error := message.error()) is None:
            messages.append(message)
        elif error.code() == KafkaError._PARTITION_EOF:
            unfinished -= 1
    consumer.close()
    return sorted(messages, key=lambda it: (it.topic(), it.partition(), it.offset()))


def read_subjects(prefix: str) -> dict[str, list[str]]:
    def get(path: str) -> Any:
        return json.loads(request(f"{REGISTRY}/apis/ccompat/v7/subjects{path}"))

    return {
        name.removeprefix(prefix): [get(f"/{name}/versions/{n}")["schema"] for n in sorted(get(f"/{name}/versions"))]
        for name in sorted(get(""))
        if name.startswith(prefix)
    }


def run(case: Json, server: Server, database: str) -> Json:
    """Returns the fields that a recording adds to its case."""
    connector, started, outcome = Connector(case, server), time.time(), {"outcome": "ok"}
    prefix = f"{connector.name}."
    if case["topics"]:
        admin = AdminClient({"bootstrap.servers": BROKER})
        topics = [NewTopic(prefix + name, count, 1) for name, count in case["topics"].items()]
        for creation in admin.create_topics(topics).values():
            creation.result()
    server.run([f"DROP DATABASE IF EXISTS `{database}{suffix}`" for suffix in ["", "2"]])
    server.run([f"CREATE DATABASE `{database}`", f"USE `{database}`", *case["setup"]])
    try:
        connector.start()
        connector.wait_for_offset(connector.write(case["statements"], database))
        if "while_stopped" in case:
            connector.stop()
            position = connector.write(case["while_stopped"], database)
            connector.start()
            connector.wait_for_offset(position)
    except TaskFailed as failure:
        outcome = {"outcome": "task_failed", "exception": str(failure)}
    finally:
        request(connector.url, "DELETE")
    subjects = read_subjects(prefix)
    return {
        "recorded_with": {"debezium": os.environ["DEBEZIUM_VERSION"], "server": server.run(["SELECT version()"])},
        **outcome,
        **({"subjects": subjects} if subjects else {}),
        "records": [describe(message, case, prefix, started) for message in read_messages(prefix)],
    }


def record(file: str) -> bool:
    """Rewrites the file, and returns whether that succeeded."""
    case = json.loads(Path(file).read_text())
    for field in ["recorded_with", "outcome", "exception", "subjects", "records"]:
        case.pop(field, None)
    database = case.get("database", "app")
    try:
        with locks[f"database {database}"], locks[f"prefix {case['connector'].get('topic.prefix')}"]:
            case |= run(case, Server(case["server"]), database)
    except RuntimeError as error:
        print(f"{file}: not recorded: {error}", flush=True)
        return False
    Path(file).write_text(json.dumps(case, indent=1, ensure_ascii=False) + "\n")
    print(f"{file}: {len(case['records'])} records, {case.get('exception', 'ok')}", flush=True)
    return True


if __name__ == "__main__":
    with ThreadPoolExecutor(CONCURRENT_CASES) as pool:
        sys.exit(0 if all(list(pool.map(record, sys.argv[4:]))) else 1)
