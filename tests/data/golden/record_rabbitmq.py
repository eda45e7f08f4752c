"""Runs the files in rabbitmq/ with Debezium Server or outboxd, and records or compares the messages. See README.md."""

import argparse
import difflib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pika

CASES = Path(__file__).resolve().parent / "rabbitmq"
DEV = CASES.parents[3] / "dev"
EXCHANGES = ("events", "outbox.event.customer", "outbox.event.order")
# The routing keys after which a relay might name a queue.
POSSIBLE_QUEUES = ("outbox.event.customer", "outbox.event.order", "shop.events")
QUEUE = "recorder"
EVENT_COUNT = 4
TIMEOUT_SECONDS = 120
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
NOT_FOUND, PRECONDITION_FAILED = 404, 406


def decode_table_with_types(encoded: bytes, offset: int) -> tuple[dict[str, Any], int]:
    """Replaces pika's decoder, which does not tell the AMQP type of a field."""
    fields = {}
    end = offset + 4 + int.from_bytes(encoded[offset : offset + 4], "big")
    offset += 4
    while offset < end:
        name, start = pika.data.decode_short_string(encoded, offset)
        value, offset = pika.data.decode_value(encoded, start)
        fields[name] = {"type": chr(encoded[start]), "value": as_text(value)}
    return fields, end


def as_text(data: Any) -> Any:
    try:
        return data.decode() if isinstance(data, bytes) else data
    except UnicodeDecodeError:
        return {"hex": data.hex()}


def describe(method: Any, properties: Any, body: bytes) -> dict[str, Any]:
    headers = dict(sorted((properties.headers or {}).items()))
    if run_id := headers.get("__debezium.context.runId"):
        run_id["value"] = UUID.sub("<UUID>", str(run_id["value"]))
    return {
        "exchange": method.exchange,
        "routing_key": method.routing_key,
        "properties": {name: value for name, value in vars(properties).items() if value is not None and name != "headers"},
        "headers": headers,
        "body": as_text(body),
    }


class Servers:
    """An empty database and an empty virtual host, which the cases use in turn."""

    def __init__(self, database_port: str, database: str, broker_port: str, virtual_host: str) -> None:
        self.database = database
        self.url = f"postgres://postgres:postgres@127.0.0.1:{database_port}/{database}"
        self.variables = dict(DATABASE_PORT=database_port, DATABASE_NAME=database, BROKER_PORT=broker_port, BROKER_VHOST=virtual_host)
        login = pika.PlainCredentials("admin", "admin")
        address = pika.ConnectionParameters("127.0.0.1", int(broker_port), virtual_host, login, heartbeat=0)
        self.connection = pika.BlockingConnection(address)
        self.channel = self.connection.channel()
        self.channel.queue_declare(QUEUE, durable=True)
        for exchange in EXCHANGES:
            self.channel.exchange_declare(exchange, "fanout", durable=True)
            self.channel.queue_bind(QUEUE, exchange)

    def sql(self, text: str) -> str:
        command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", self.url]
        return subprocess.run(command, input=text, encoding="utf-8", stdout=subprocess.PIPE, check=True).stdout.strip()

    def is_streaming(self) -> bool:
        sessions = "pg_stat_replication JOIN pg_replication_slots ON pid = active_pid"
        return self.sql(f"SELECT state FROM {sessions} WHERE slot_name = '{self.database}'") == "streaming"

    def try_drop_slot(self) -> bool:
        slot = f"FROM pg_replication_slots WHERE slot_name = '{self.database}'"
        return self.sql(f"SELECT pg_drop_replication_slot(slot_name) {slot} AND NOT active; SELECT count(*) {slot}") == "0"

    def count_messages(self) -> int:
        return self.channel.queue_declare(QUEUE, passive=True).method.message_count

    def take_messages(self) -> list[dict[str, Any]]:
        """Returns the messages in the order of their IDs, because events with different keys have no order."""
        messages = [describe(*self.channel.basic_get(QUEUE, auto_ack=True)) for _ in range(self.count_messages())]
        return sorted(messages, key=lambda message: str(message["headers"].get("id")))

    def can_declare(self, queue: str, refusal: int, **options: bool) -> bool:
        try:
            with self.connection.channel() as channel:
                channel.queue_declare(queue, **options)
        except pika.exceptions.ChannelClosedByBroker as error:
            if error.reply_code != refusal:
                raise
            return False
        return True

    def take_declared_queues(self) -> dict[str, Any]:
        queues = {}
        for name in POSSIBLE_QUEUES:
            if self.can_declare(name, NOT_FOUND, passive=True):
                is_durable = self.can_declare(name, PRECONDITION_FAILED, durable=True)
                queues[name] = {"durable": is_durable, "messages": self.channel.queue_delete(name).method.message_count}
        return queues


def wait_until(condition: Callable[[], bool], goal: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {goal}")
        time.sleep(0.1)


def run_case(servers: Servers, command: list[str]) -> str:
    """Runs a relay while the events are written, and returns what it did to the broker, as JSON."""
    servers.sql((CASES / "table.sql").read_text("utf-8"))
    environment = {**os.environ, **servers.variables, "OUTBOXD_HTTP_PORT": "0"}
    with tempfile.TemporaryDirectory() as folder, open(Path(folder, "log"), "wb") as log:
        relay = subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_running() -> bool:
            if relay.poll() is not None:
                raise ChildProcessError(f"the relay exited with code {relay.returncode}")
            return True

        try:
            wait_until(lambda: is_running() and servers.is_streaming(), "the relay is streaming")
            servers.sql((CASES / "events.sql").read_text("utf-8"))
            wait_until(lambda: is_running() and servers.count_messages() >= EVENT_COUNT, "all events have arrived")
            relay.terminate()
            relay.wait(TIMEOUT_SECONDS)
        except (ChildProcessError, TimeoutError) as error:
            print(f"{error}:\n{Path(folder, 'log').read_text('utf-8', 'replace')[-6000:]}", file=sys.stderr)
            failure = {"failure": str(error)}
        else:
            failure = {}
        finally:
            relay.kill()
            relay.wait()
    wait_until(servers.try_drop_slot, "the slot is dropped")
    servers.sql("DROP PUBLICATION IF EXISTS dbz_publication; DROP TABLE outbox")
    outcome = {**failure, "messages": servers.take_messages(), "declared_queues": servers.take_declared_queues()}
    return json.dumps(outcome, indent=1, ensure_ascii=False) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("database_port", "database", "broker_port", "virtual_host"):
        parser.add_argument(name)
    parser.add_argument("cases", nargs="*", help="default: all")
    parser.add_argument("--compare", metavar="OUTBOXD", type=Path, help="compare this binary with the recordings instead of recording")
    arguments = parser.parse_args()
    servers = Servers(arguments.database_port, arguments.database, arguments.broker_port, arguments.virtual_host)
    pika.data.decode_table = decode_table_with_types
    files = [CASES / f"{name}.properties" for name in arguments.cases] or sorted(CASES.glob("*.properties"))
    differing = []
    for file in files:
        recording = file.with_suffix(".json")
        if not arguments.compare:
            # The optimising compiler costs more than it gains in a run this short.
            server = [str(DEV / "servers/debezium-server"), str(file), "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
            recording.write_text(run_case(servers, server), "utf-8")
            print(f"recorded {file.stem}", flush=True)
            continue
        expected, actual = recording.read_text("utf-8"), run_case(servers, [str(arguments.compare.resolve()), "run", str(file)])
        if actual != expected:
            differing.append(file.stem)
            sys.stderr.writelines(difflib.unified_diff(expected.splitlines(True), actual.splitlines(True), recording.name, "outboxd"))
    if differing or not files:
        sys.exit(f"of {len(files)} cases, these differ from Debezium Server: {differing}")


if __name__ == "__main__":
    main()
