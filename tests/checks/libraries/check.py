"""Runs outbox libraries with the file that `outboxd init` drafts. dev/check-libraries provides PostgreSQL and Kafka.

Each library has a program with two commands, which use tab-separated files in the current folder:

- `write` publishes each line of `input`, which has a destination, a key and a payload, and appends it to `written`.
- `consume DESTINATION` subscribes, and appends each event that it is handed to `handled`.

A line of `written` or `handled` has the library's message id before those three fields.
"""
import os
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
import zipfile
from pathlib import Path

import psycopg
from confluent_kafka.admin import AdminClient, NewTopic

PROGRAMS = Path(__file__).resolve().parent
OUTBOXD = os.environ["OUTBOXD_TEST_BINARY"]
KAFKA = os.environ["OUTBOXD_TEST_KAFKA"]
DEV = Path(os.environ["OUTBOXD_TEST_DEV"])
TEST_DIR = Path(os.environ["OUTBOXD_TEST_DIR"])
TIMEOUT = 300
"""The seconds that a command or a wait may take. A compiler's first run is the slowest."""
BATCH = 20
FILE = "outbox.properties"
USAGE_ERROR = 2
OPEN_QUESTION = 3


def make_event(number: int) -> tuple[str, str]:
    """Returns a key and a payload. Some events have no key, and some payloads are empty or not JSON."""
    key = "" if number % 7 == 0 else f"order-{number % 5}"
    payloads = [f'{{"n": {number}, "note": "a \\"b\\" é 🙂"}}', f"text {number} \\ <&>", f"[{number}]"]
    return key, "" if number % 10 == 9 else payloads[number % 3]


class Case(unittest.TestCase):
    """A test with a folder and a database."""

    program: list[str]
    brokers = KAFKA
    destinations: list[str]

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for file in ("written", "handled"):
            (self.folder / file).touch()
        self.processes: list[subprocess.Popen[bytes]] = []

        self.name = f"shop_{uuid.uuid4().hex[:8]}"
        port = os.environ["OUTBOXD_TEST_PG_PORT"]
        server = f"postgres://postgres:postgres@localhost:{port}"
        with psycopg.connect(f"{server}/postgres", autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {self.name}")
        self.url = f"{server}/{self.name}"
        self.database = self.enterContext(psycopg.connect(self.url, autocommit=True))

        login = {"PGHOST": "localhost", "PGPORT": port, "PGUSER": "postgres", "PGPASSWORD": "postgres"}
        self.environment = os.environ | login | {"PGDATABASE": self.name, "DATABASE_URL": self.url}

    def create_topics(self, *names: str) -> None:
        self.destinations = [f"{self.name}.{name}" for name in names]
        admin = AdminClient({"bootstrap.servers": KAFKA})
        for creation in admin.create_topics([NewTopic(topic, 3) for topic in self.destinations]).values():
            creation.result(TIMEOUT)

    def execute(self, *command: str, exit_code: int = 0) -> str:
        """Runs a command, and returns all its output."""
        result = subprocess.run(command, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT)
        output = result.stdout + result.stderr
        self.assertEqual(result.returncode, exit_code, f"{' '.join(command)}\n{output}")
        return output

    def start(self, *command: str) -> None:
        """Starts a command that must run until the test ends."""
        with (self.folder / f"{len(self.processes)}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdout=log, stderr=log)
        self.enterContext(process)
        self.addCleanup(process.kill)
        self.processes.append(process)

    def read_lines(self, file: str) -> list[str]:
        """Returns the complete lines of a file that may be growing."""
        return [line.decode() for line in (self.folder / file).read_bytes().split(b"\n")[:-1]]

    def write_batch(self) -> list[str]:
        """Has the library write some events, and returns their lines."""
        first = len(self.read_lines("written"))
        lines = []
        for number in range(first, first + BATCH):
            key, payload = make_event(number)
            lines.append(f"{self.destinations[number % len(self.destinations)]}\t{key}\t{payload}\n")
        (self.folder / "input").write_text("".join(lines), encoding="utf-8")

        self.execute(*self.program, "write")
        written = self.read_lines("written")[first:]
        self.assertEqual(len(written), BATCH)
        return written

    def init(self, *flags: str, exit_code: int = 0) -> str:
        (self.folder / FILE).unlink(missing_ok=True)
        return self.execute(OUTBOXD, "init", FILE, "--database", self.url, "--brokers", self.brokers, *flags, exit_code=exit_code)

    def skip_existing_rows(self) -> None:
        """Answers the only question of a file for the log, and creates the slot as that question advises."""
        file = self.folder / FILE
        file.write_text(file.read_text().replace("snapshot.mode=<set this line>", "snapshot.mode=no_data"))
        self.execute(OUTBOXD, "setup", FILE, "--apply", "--as", self.url)

    def wait_until_handled(self, events: list[str]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while len(self.read_lines("handled")) < len(events):
            if time.monotonic() > deadline or any(process.poll() is not None for process in self.processes):
                logs = "".join(file.read_text()[-4000:] for file in self.folder.glob("*.log"))
                self.fail(f"the consumers handled {len(self.read_lines('handled'))} of {len(events)} events\n{logs}")
            time.sleep(0.1)

    def deliver(self) -> tuple[list[str], list[str]]:
        """Delivers one batch from before outboxd's start and one from after it. Returns the written and handled lines."""
        self.execute(OUTBOXD, "check", FILE)
        written = self.write_batch()
        for destination in self.destinations:
            self.start(*self.program, "consume", destination)
        self.start(OUTBOXD, "run", FILE, "--set", "outboxd.http.port=off")
        self.wait_until_handled(written)

        written += self.write_batch()
        self.wait_until_handled(written)
        handled = self.read_lines("handled")
        self.assertCountEqual(handled, written)
        print(f"{len(handled)} of {len(written)} events handled ", end="", file=sys.stderr)
        return written, handled

    def deliver_in_order(self) -> None:
        """Like deliver, and requires that the events of each key and destination keep their order."""
        def group(lines: list[str]) -> list[str]:
            keyed = [line for line in lines if line.split("\t")[2]]
            return sorted(keyed, key=lambda line: line.split("\t")[1:3])

        written, handled = self.deliver()
        self.assertEqual(group(handled), group(written))


class EventuateTram(Case):
    jars = Path(os.environ["LIBRARIES_EVENTUATE"])

    @classmethod
    def setUpClass(cls) -> None:
        classes = TEST_DIR / "eventuate"
        path = f"{cls.jars}/*:{classes}"
        subprocess.run(["javac", "-cp", path, "-d", classes, PROGRAMS / "eventuate/Main.java"], check=True, timeout=TIMEOUT)
        cls.program = ["java", "-XX:TieredStopAtLevel=1", "-cp", path, "Main"]

    def setUp(self) -> None:
        super().setUp()
        self.create_topics("orders")
        self.environment |= {
            "SPRING_DATASOURCE_URL": f"jdbc:postgresql://localhost:{self.environment['PGPORT']}/{self.name}",
            "SPRING_DATASOURCE_DRIVER_CLASS_NAME": "org.postgresql.Driver",
            "SPRING_DATASOURCE_USERNAME": "postgres",
            "SPRING_DATASOURCE_PASSWORD": "postgres",
            "SPRING_FLYWAY_ENABLED": "false",
            "EVENTUATE_DATABASE_SCHEMA": "public",
            "EVENTUATELOCAL_KAFKA_BOOTSTRAP_SERVERS": KAFKA,
        }

        with zipfile.ZipFile(next(self.jars.glob("eventuate-common-flyway-*.jar"))) as jar:
            for script in ("flyway-templates/postgresql/3.create-message-table.sql", "flyway/postgresql/V2__tram_database_postgres.sql"):
                self.database.execute(jar.read(script).replace(b"${EVENTUATE_OUTBOX_SUFFIX}", b""))

    def test_eventuate_after_its_polling_reader(self) -> None:
        self.write_batch()
        self.database.execute("UPDATE message SET published = 1")

        self.init()
        self.deliver_in_order()

    def test_eventuate_from_the_log_after_its_polling_reader(self) -> None:
        self.write_batch()
        self.database.execute("UPDATE message SET published = 1")

        self.init("--mode", "log")
        self.execute(OUTBOXD, "setup", FILE, "--apply", "--as", self.url)
        self.deliver_in_order()

    def test_eventuate_after_its_log_reader(self) -> None:
        self.write_batch()

        self.assertIn("run init with --mode log", " ".join(self.init(exit_code=OPEN_QUESTION).split()))
        self.init("--mode", "log", exit_code=OPEN_QUESTION)
        self.skip_existing_rows()
        self.deliver_in_order()


class Watermill(Case):
    @classmethod
    def setUpClass(cls) -> None:
        cls.program = [str(TEST_DIR / "watermill")]
        subprocess.run(["go", "build", "-buildvcs=false", "-o", *cls.program], cwd=PROGRAMS / "watermill", check=True, timeout=TIMEOUT)

    def setUp(self) -> None:
        super().setUp()
        self.create_topics("orders", "parcels")
        self.write_batch()

    def test_watermill_after_its_forwarder(self) -> None:
        self.init("--mode", "poll", exit_code=USAGE_ERROR)
        self.init(exit_code=OPEN_QUESTION)
        self.skip_existing_rows()
        self.deliver()

    def test_watermill_with_a_key_from_the_metadata(self) -> None:
        self.init("--set", "outboxd.message.key=payload->metadata->order", exit_code=OPEN_QUESTION)
        self.skip_existing_rows()
        self.deliver_in_order()


class DjangoOutboxPattern(Case):
    program = [sys.executable, "-B", str(PROGRAMS / "django_app/main.py")]
    destinations = ["/topic/orders.v1", "/queue/parcels", "/exchange/amq.direct/invoices"]

    def setUp(self) -> None:
        super().setUp()
        # dev/with-services stops the node.
        node = TEST_DIR / "rabbitmq"
        node.mkdir()
        stomp_port = self.execute(str(DEV / "servers/free-port")).strip()
        (node / "settings.conf").write_text(f"stomp.listeners.tcp.1 = 127.0.0.1:{stomp_port}\n")
        self.execute(str(DEV / "rabbitmq"), "start", str(node))

        self.brokers = f"amqp://outboxd@127.0.0.1:{(node / 'port').read_text().strip()}"
        self.environment |= {"RABBITMQ_PASSWORD": "outboxd", "STOMP_PORT": stomp_port, "DJANGO_SETTINGS_MODULE": "settings"}

    def test_django_after_its_publish_command(self) -> None:
        self.write_batch()
        self.database.execute("UPDATE published SET status = 2")

        self.init()
        self.deliver_in_order()


if __name__ == "__main__":
    unittest.main(verbosity=2)
