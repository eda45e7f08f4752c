"""Runs the snippets of the developer's pages. dev/check-snippets provides the server, the libraries and outboxd."""
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psycopg
from confluent_kafka import Consumer
from pages import HARNESSES, PROJECT, Snippets

SNIPPETS = Snippets()
TIMEOUT = 300
"""The seconds that a command or a wait may take. A compiler's first run is the slowest."""
REFUSED_CLAIMS = ["FAILS-AT-EVENT", "FAILS-AT-COMMIT"]
"""See refusals.sql."""
PAYLOAD = json.loads(SNIPPETS["json"])["value"]


def mask_uuids(text: str) -> str:
    return re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "…", text)


class Case(unittest.TestCase):
    """A test with a folder, and a database that is set up and torn down with the page's commands."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        name = f"claims_{uuid.uuid4().hex[:8]}"
        self.url = f"postgres://postgres@localhost:{os.environ['PGPORT']}/{name}"
        self.environment = os.environ | {"PGDATABASE": name, "DATABASE_URL": self.url, "DJANGO_SETTINGS_MODULE": "settings"}

        with psycopg.connect(dbname="postgres", autocommit=True) as server:
            server.execute(f"CREATE DATABASE {name}")
        self.database = self.enterContext(psycopg.connect(self.url, autocommit=True))
        self.database.execute((PROJECT / "sql/outbox.sql").read_text())

        # Without a broker, init exits with 1. The setup that follows fails unless it has written the file.
        self.execute("bash", "-c", SNIPPETS["setup"])
        self.addCleanup(self.remove_connector)

    def remove_connector(self) -> None:
        self.wait_for("the slots' readers to end", lambda: not self.query("SELECT 1 FROM pg_replication_slots WHERE active"))
        self.execute("bash", "-ec", SNIPPETS["teardown"])
        self.assertEqual(self.query("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"), [])

    def query(self, statement: str) -> list[tuple[Any, ...]]:
        return list(self.database.execute(statement))

    def write_event(self, key: str, event_id: uuid.UUID | None = None) -> None:
        self.database.execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload) VALUES (%s, 'claim', %s, 'ClaimSubmitted', %s)",
            [event_id or uuid.uuid4(), key, PAYLOAD])

    def execute(self, *command: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        result = subprocess.run(command, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT)
        self.assertEqual(result.returncode, 0, f"{' '.join(command)}\n{result.stdout}{result.stderr}")
        return result.stdout

    def start(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        """Starts a command that writes to NAME.out and NAME.err, and ends with the test at the latest."""
        with (self.folder / f"{name}.out").open("w") as output, (self.folder / f"{name}.err").open("w") as errors:
            process = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdout=output, stderr=errors)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def read(self, file: str) -> str:
        return (self.folder / file).read_text()

    def wait_for(self, what: str, condition: Callable[[], object], *processes: subprocess.Popen[bytes]) -> None:
        """Waits for the condition, and fails at once if one of the processes ends first."""
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            if time.monotonic() > deadline or any(process.poll() is not None for process in processes):
                self.fail(f"waited in vain for {what}\n" + "".join(file.read_text() for file in self.folder.glob("*.err")))
            time.sleep(0.1)

    def start_peek(self, *command: str) -> subprocess.Popen[bytes]:
        peek = self.start("peek", *command)
        self.wait_for("peek to listen", lambda: re.search("^outboxd: listening", self.read("peek.err"), re.MULTILINE), peek)
        return peek

    def capture_events(self, count: int, action: Callable[[], object]) -> list[dict[str, Any]]:
        """Returns the events that the action commits. A last event of the test's own shows that there are no more."""
        peek = self.start_peek("outboxd", "peek", "--follow", "--json", "-n", str(count + 1), "--timeout", f"{TIMEOUT}s")
        action()
        self.write_event("LAST")

        self.assertEqual(peek.wait(), 0, self.read("peek.err"))
        *events, last = map(json.loads, self.read("peek.out").splitlines())
        self.assertEqual(last["key"], "LAST", events)
        return events


class WriteEvents(Case):
    def check_transaction(self, *command: str) -> None:
        """Runs a harness, which submits the claims that its arguments name. Only the last one can commit."""
        self.database.execute((HARNESSES / "refusals.sql").read_text())

        def submit() -> None:
            output = self.execute(*command, *REFUSED_CLAIMS, "CLM-1")
            self.assertEqual(re.findall("^failed ([^:]+):", output, re.MULTILINE), REFUSED_CLAIMS, output)
            self.assertEqual(self.query("SELECT id, amount::text, currency FROM claims"), [("CLM-1", "1250.50", "USD")])
            self.assertEqual(self.query("SELECT aggregate_id FROM outbox"), [("CLM-1",)])

        [event] = self.capture_events(1, submit)
        expected = json.loads(SNIPPETS["json"])
        shown = json.dumps({field: event[field] for field in expected})
        self.assertEqual(json.loads(mask_uuids(shown)), expected)

    def test_spring(self) -> None:
        SNIPPETS.assemble("spring", self.folder)
        jars = f"{os.environ['SNIPPETS_SPRING']}/*"
        self.environment |= {
            "SPRING_DATASOURCE_URL": self.url.replace("postgres://postgres@", "jdbc:postgresql://"),
            "SPRING_DATASOURCE_USERNAME": os.environ["PGUSER"],
            "SPRING_DATASOURCE_PASSWORD": os.environ["PGPASSWORD"],
        }
        self.execute("javac", "-cp", jars, "-d", "classes", "Main.java")
        self.check_transaction("java", "-XX:TieredStopAtLevel=1", "-cp", f"classes:{jars}", "claims.Main")

    def test_dotnet(self) -> None:
        SNIPPETS.assemble("dotnet", self.folder)
        if not shutil.which("dotnet"):
            self.skipTest("the .NET SDK is not installed")
        self.environment["DOTNET_CLI_TELEMETRY_OPTOUT"] = "1"
        self.execute("dotnet", "build", "--disable-build-servers", "--output", "out")
        self.check_transaction("dotnet", "out/Claims.dll")

    def test_node(self) -> None:
        SNIPPETS.assemble("node", self.folder)
        (self.folder / "node_modules").symlink_to(f"{os.environ['SNIPPETS_NODE']}/node_modules")
        self.check_transaction("node", "main.mjs")

    def test_psycopg(self) -> None:
        SNIPPETS.assemble("python", self.folder)
        self.check_transaction(sys.executable, "submit_psycopg.py")

    def test_django(self) -> None:
        SNIPPETS.assemble("python", self.folder)
        self.check_transaction(sys.executable, "submit.py")

    def test_go(self) -> None:
        SNIPPETS.assemble("go", self.folder)
        self.execute("go", "build", "-buildvcs=false", "-o", "claims")
        self.check_transaction("./claims")

    def test_lock_makes_transactions_take_turns(self) -> None:
        self.database.execute("INSERT INTO claims (id, amount, currency) VALUES ('CLM-1', 1, 'USD')")
        (self.folder / "lock.sql").write_text(SNIPPETS["lock"])

        def overlap() -> None:
            with psycopg.connect(self.url) as first:
                first.execute("UPDATE claims SET status = 'reviewed'")
                second = self.start("psql", "psql", "-XAt", "-v", "ON_ERROR_STOP=1", "-f", "lock.sql")
                self.wait_for("the second transaction to wait", lambda: self.query("SELECT 1 FROM pg_locks WHERE NOT granted"), second)
                first.execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimReviewed', '{}')")
            self.assertEqual(second.wait(TIMEOUT), 0, self.read("psql.err"))
            self.assertIn("reviewed", self.read("psql.out").splitlines())

        events = self.capture_events(2, overlap)
        types = [header["value"] for event in events for header in event["headers"] if header["name"] == "eventType"]
        self.assertEqual(types, ["ClaimReviewed", "ClaimApproved"])

    def test_consumer_applies_each_event_once(self) -> None:
        SNIPPETS.assemble("python", self.folder)
        self.database.execute((PROJECT / "sql/processed-events.sql").read_text())
        kafka = str(PROJECT / "dev/servers/kafka")
        self.addCleanup(self.execute, kafka, "stop", "kafka", "kill")
        brokers = "127.0.0.1:" + self.execute(kafka, "start", "kafka").strip()

        self.database.execute("ALTER TABLE claim_totals ADD CONSTRAINT refused CHECK (false)")
        consumer = self.start("consumer", sys.executable, "consumer.py", brokers, self.url)
        self.wait_for("the consumer to miss its topic", lambda: "Waiting for" in self.read("consumer.err"), consumer)

        # Writing a row again repeats its record. All three have one key, so the last is handled last.
        repeated = uuid.uuid4()
        self.write_event("CLM-1", repeated)
        self.database.execute("DELETE FROM outbox")
        self.write_event("CLM-1", repeated)
        self.write_event("CLM-1")
        self.assertEqual([mask_uuids(record) for record in self.deliver(brokers, 3)], [SNIPPETS["record"]] * 3)

        consumer.wait(TIMEOUT)
        self.assertIn("CheckViolation", self.read("consumer.err"))
        self.assertEqual(self.query("SELECT * FROM processed_events"), [])

        self.database.execute("ALTER TABLE claim_totals DROP CONSTRAINT refused")
        consumer = self.start("consumer", sys.executable, "consumer.py", brokers, self.url)
        self.wait_for("both events", lambda: len(self.query("SELECT * FROM processed_events")) == 2, consumer)
        self.assertEqual(self.query("SELECT currency, claims, amount::text FROM claim_totals"), [("USD", 2, "2501.00")])

    def deliver(self, brokers: str, count: int) -> list[str]:
        """Runs the relay until the topic has that many records, and returns them in the page's format."""
        options = ["--set", f"bootstrap.servers={brokers}", "--set", "outboxd.http.port=0"]
        relay = self.start("relay", "outboxd", "run", "connector.properties", *options)
        reader = Consumer({
            "bootstrap.servers": brokers,
            "group.id": "test",
            "auto.offset.reset": "earliest",
            "allow.auto.create.topics": True,
            "topic.metadata.refresh.interval.ms": 500,
        })
        self.addCleanup(reader.close)
        reader.subscribe(["claims.claim.events"])
        records: list[str] = []

        def read_record() -> bool:
            message = reader.poll(0.1)
            if message and not message.error():
                headers = ", ".join(f"{name}={value.decode()}" for name, value in message.headers())
                key = message.key().decode()
                records.append(f"topic   {message.topic()}\nkey     {key}\nheaders {headers}\nvalue   {message.value().decode()}\n")
            return len(records) == count

        self.wait_for(f"{count} records", read_record, relay)
        relay.terminate()
        relay.wait(TIMEOUT)
        return records


class TestYourService(Case):
    def test_watch_shows_an_event_until_interrupted(self) -> None:
        peek = self.start_peek("bash", "-c", f"exec {SNIPPETS['watch']}")
        self.write_event("CLM-1")
        self.wait_for("the event", lambda: "CLM-1" in self.read("peek.out"), peek)

        peek.send_signal(signal.SIGINT)
        self.assertEqual(peek.wait(TIMEOUT), 0, self.read("peek.err"))

    def test_pytest_passes_and_drops_its_database(self) -> None:
        SNIPPETS.assemble("python", self.folder)
        (self.folder / "conftest.py").write_text(SNIPPETS["fixtures"])
        (self.folder / "test_claims.py").write_text(SNIPPETS["tests"])

        # The second run has a new database with the same name.
        for _ in range(2):
            self.assertIn("2 passed", self.execute(sys.executable, "-m", "pytest"))
            self.assertEqual(self.query("SELECT datname FROM pg_database WHERE datname = 'test_' || current_database()"), [])


if __name__ == "__main__":
    result = unittest.main(verbosity=2, exit=False).result
    if not result.wasSuccessful() or not result.testsRun:
        sys.exit(1)
    has_run_all = len(sys.argv) == 1
    if has_run_all and SNIPPETS.unused:
        sys.exit(f"no test runs these snippets: {', '.join(sorted(SNIPPETS.unused))}")
