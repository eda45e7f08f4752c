"""Records how Kafka Connect with Debezium answers the requests of steps.py, and what it stores.

    dev/with-services python3 tests/data/connect/record.py

README.md describes the files that this writes.
"""

import http.client
import json
import os
import re
import signal
import socket
import struct
import subprocess
import time
from pathlib import Path
from typing import Any

from steps import STEPS, Step

HERE = Path(__file__).parent
DEV = Path(os.environ["OUTBOXD_TEST_DEV"])
KAFKA = os.environ["OUTBOXD_TEST_KAFKA"]
DATABASE_PORT = os.environ["OUTBOXD_TEST_PG_PORT"]
WORKER_DIR = Path(os.environ["OUTBOXD_TEST_DIR"]) / "connect"
DATABASE = "recorded_database"
# dev/servers/connect chooses these names.
GROUP = "connect"
TOPICS = ["connect-configs", "connect-offsets", "connect-status"]
QUIET_SECONDS = 1.5
# A validation lists every option of the connector. These stand for the others.
SAMPLE_OPTIONS = {"name", "connector.class", "database.hostname", "database.password", "slot.name"}


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def execute(database: str, *arguments: str) -> None:
    server = f"postgresql://postgres:postgres@localhost:{DATABASE_PORT}/{database}"
    run("psql", "-Xq", "-v", "ON_ERROR_STOP=1", server, *arguments)


def read_topic(topic: str, offset: int = 0) -> list[dict[str, Any]]:
    lines = run("kcat", "-CeqJ", "-b", KAFKA, "-t", topic, "-o", str(offset), "-X", "fetch.wait.max.ms=10")
    return [json.loads(line) for line in lines.splitlines()]


def abridge(body: Any) -> Any:
    """Drops stack frames, paths, help texts, and the valid options that are not samples."""
    if isinstance(body, list):
        return [abridge(item) for item in body if not is_ordinary_option(item)]
    if not isinstance(body, dict):
        return body
    body = {key: abridge(value) for key, value in body.items()}
    if body.get("trace"):
        body["trace"] = body["trace"].splitlines()[0]
    if body.get("message"):
        body["message"] = body["message"].split(" PluginDesc{")[0]
    if body.get("documentation"):
        body["documentation"] = "<TEXT>"
    return body


def is_ordinary_option(item: Any) -> bool:
    if not isinstance(item, dict):
        return False
    if "definition" in item:
        return is_ordinary_option(item["definition"] or {}) and not (item["value"] or {}).get("errors")
    return "importance" in item and item["name"] not in SAMPLE_OPTIONS


class Worker:
    def __init__(self) -> None:
        self.address = "127.0.0.1:" + run(DEV / "servers/connect", "start", WORKER_DIR, KAFKA).strip()
        self.names = {"<WORKER>": self.address, "<DATABASE>": DATABASE, "<PORT>": DATABASE_PORT}
        self.next_offset = 0
        while self.send(Step("ready", "GET", "/connectors"))["status"] != 200:
            time.sleep(0.2)

    def send(self, step: Step) -> dict[str, Any]:
        text = step.body if step.body is None or isinstance(step.body, str) else json.dumps(step.body)
        for placeholder, name in self.names.items():
            text = text and text.replace(placeholder, name)
        connection = http.client.HTTPConnection(self.address, timeout=120)
        has_type = text is not None and step.content_type
        connection.request(step.method, step.path, text, {"Content-Type": step.content_type} if has_type else {})
        response = connection.getresponse()
        answer: dict[str, Any] = {"status": response.status}
        headers = {name: response.getheader(name) for name in ("content-type", "location", "allow")}
        answer["headers"] = {name: value for name, value in headers.items() if value}
        if body := response.read().decode():
            answer["response"] = abridge(json.loads(body))
        return answer

    def read_new_records(self, quiet_seconds: float) -> list[list[str | None]]:
        """Returns the new keys and values of the config topic, once Connect has stopped writing."""
        records: list[list[str | None]] = []
        while True:
            time.sleep(quiet_seconds)
            new = read_topic(TOPICS[0], self.next_offset)
            if not new:
                return records
            self.next_offset = new[-1]["offset"] + 1
            records += [[record["key"], record["payload"]] for record in new]

    def record(self, step: Step) -> dict[str, Any]:
        exchange = step.describe()
        if step.sql:
            execute(DATABASE, "-c", step.sql)
        answer = self.send(step)
        deadline = time.monotonic() + 90
        while step.until not in json.dumps(answer):
            if time.monotonic() > deadline:
                raise SystemExit(f"{step.name}: expected {step.until} in {answer}")
            time.sleep(0.3)
            answer = self.send(step)
        exchange |= answer
        may_write = step.method != "GET" and answer["status"] < 300 and "validate" not in step.path
        if records := self.read_new_records(QUIET_SECONDS if may_write else 0):
            exchange["records"] = records
        return exchange

    def to_line(self, value: Any) -> str:
        line = json.dumps(value, separators=(",", ":"))
        for placeholder, name in self.names.items():
            line = line.replace(name, placeholder)
        return re.sub(r"[A-Za-z0-9+/]{43}=", "<SESSION KEY>", line) + "\n"


class KafkaResponse:
    """The response to a version 0 request. The Java tools do not show a group of Connect's type."""

    def __init__(self, api_key: int, body: bytes) -> None:
        host, port = KAFKA.split(":")
        request = struct.pack(">hhih", api_key, 0, 1, -1) + body
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            stream = connection.makefile("rb")
            self.rest = stream.read(int.from_bytes(stream.read(4)))[4:]

    def take(self, size: int) -> bytes:
        taken, self.rest = self.rest[:size], self.rest[size:]
        return taken

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), signed=True)

    def text(self) -> str:
        return self.take(self.number(2)).decode()


def describe_group() -> dict[str, Any]:
    listing = KafkaResponse(16, b"")
    listing.number(2)
    listed = {listing.text(): listing.text() for _ in range(listing.number(4))}
    response = KafkaResponse(15, struct.pack(">ih", 1, len(GROUP)) + GROUP.encode())
    response.number(4)
    group: dict[str, Any] = {"listed": listed, "error": response.number(2)}
    group |= {field: response.text() for field in ("group", "state", "protocol_type", "protocol")}
    group["members"] = []
    for _ in range(response.number(4)):
        member: dict[str, Any] = {field: response.text() for field in ("id", "client_id", "host")}
        member |= {field: len(response.take(response.number(4))) for field in ("metadata_bytes", "assignment_bytes")}
        group["members"].append(member)
    return group


def describe_topic(topic: str) -> list[str]:
    summary = run(DEV / "servers/kafka-tool", "topics", "--bootstrap-server", KAFKA, "--describe", "--topic", topic)
    return summary.splitlines()[0].split("\t")[2:]


def main() -> None:
    execute("postgres", "-c", f"CREATE DATABASE {DATABASE}")
    execute(DATABASE, "-f", str(HERE / "../../../sql/outbox.sql"))
    cluster = {"group before the first start": describe_group()}
    try:
        worker = Worker()
        cluster["records of the first start"] = {"records": worker.read_new_records(QUIET_SECONDS)}
        with (HERE / "exchanges.jsonl").open("w", buffering=1) as exchanges:
            for step in STEPS:
                exchanges.write(worker.to_line(worker.record(step)))
        cluster["topics"] = {topic: describe_topic(topic) for topic in TOPICS}
        cluster["group while the worker runs"] = describe_group()
        run(DEV / "servers/connect", "stop", WORKER_DIR)
        cluster["group after a clean stop"] = describe_group()
        Worker()
        os.kill(int((WORKER_DIR / "pid").read_text()), signal.SIGKILL)
        killed = time.monotonic()
        cluster["group just after a kill"] = describe_group()
        while (group := describe_group())["members"]:
            time.sleep(0.2)
        cluster["group later after a kill"] = group | {"seconds": round(time.monotonic() - killed)}
        (HERE / "cluster.jsonl").write_text("".join(worker.to_line({key: value}) for key, value in cluster.items()))
    finally:
        run(DEV / "servers/connect", "stop", WORKER_DIR)


if __name__ == "__main__":
    main()
