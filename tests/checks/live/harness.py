"""Runs test cases against a service, and prints a report that contains no secrets."""
import os
import re
import secrets
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, TypeVar

DEV = Path(__file__).resolve().parents[3] / "dev"
PREFIX = f"outboxd_test_{secrets.token_hex(4)}"
"""The start of the name of every resource that this run creates."""
TIMEOUT = 180
LOG_LINES = 10

Options = dict[str, str]
Document = dict[str, Any]
T = TypeVar("T")


class Skipped(Exception):
    """The service or the given settings do not allow a case to run."""


def expect(actual: object, expected: object, subject: str) -> None:
    if actual != expected:
        raise AssertionError(f"{subject}: expected {expected!r:.300}, found {actual!r:.300}")


def parse_connection_string(text: str) -> Options:
    """Returns the fields by their names in lower case."""
    return {name.strip().lower(): value.strip() for name, _, value in (part.partition("=") for part in text.split(";"))}


def make_events(count: int, keys: int) -> list[Document]:
    """Returns pending events in the default format, which take turns among `keys` partition keys."""
    start = datetime.now(UTC) - timedelta(seconds=1)
    return [{"id": str(uuid.uuid4()), "Type": "OutboxEvent", "OrderId": f"ORD-{number % keys}", "EventType": "OrderPlaced",
             "Payload": f'{{"number": {number}}}', "Published": False, "PublishedAt": None,
             "CreatedAt": f"{start + timedelta(microseconds=number):%Y-%m-%dT%H:%M:%S.%fZ}"} for number in range(count)]


def expect_order(received: Sequence[str], events: Sequence[Document]) -> None:
    """Checks that these ids are those of the events, once each and in order within each key."""
    expect(len(received), len(events), "number of messages")
    keys = {event["id"]: event["OrderId"] for event in events}
    expect(sorted(received, key=lambda name: keys.get(name, "")), sorted(keys, key=keys.__getitem__), "ids by key")


@contextmanager
def start_process(command: Sequence[str | Path], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(60)
            except subprocess.TimeoutExpired:
                process.kill()


@contextmanager
def start_mock(script: str, *arguments: str) -> Iterator[tuple[str, str]]:
    """Starts `dev/SCRIPT run`, and returns the first two lines that it prints, without their labels."""
    with start_process([DEV / script, "run", *arguments], stdout=subprocess.PIPE) as process:
        assert process.stdout
        first, second = (process.stdout.readline().strip().rpartition(" ")[2] for _ in range(2))
        yield first, second


class Outboxd:
    """A process whose options are passed in a private file, so that they do not appear in the process list."""

    def __init__(self, cleanup: ExitStack, command: str, options: Options, variables: Options | None = None) -> None:
        """`command` is followed by the file. Without a connector class, a connector reads Cosmos DB."""
        self.directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        if not options.keys() & {"connector.class", "config.storage.topic"}:
            options = {"connector.class": "com.azure.cosmos.kafka.connect.CosmosSourceConnector", "outboxd.http.port": "off",
                       "outboxd.poll.interval.ms": "200"} | options
        file = self.directory / "test.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in options.items()))
        # The user's own settings must not redirect a test to other resources.
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("OUTBOXD_", "DEBEZIUM_", "CONNECT_"))}
        environment |= variables or {}
        with open(self.directory / "output", "w") as output, open(self.directory / "log", "w") as log:
            arguments = [os.environ["OUTBOXD_TEST_BINARY"], "--log-format", "text", *command.split(), str(file)]
            self.process = cleanup.enter_context(start_process(arguments, stdout=output, stderr=log, env=environment, cwd=self.directory))

    def output(self) -> str:
        return (self.directory / "output").read_text()

    def log(self) -> str:
        return (self.directory / "log").read_text()

    def failure(self, reason: str) -> AssertionError:
        lines = self.log().splitlines()
        problems = [line for line in lines if " INFO " not in line]
        return AssertionError("\n".join([reason, *(problems or lines)[-LOG_LINES:]]))

    def wait_until(self, description: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise self.failure(f"gave up waiting until {description}")
            time.sleep(0.2)

    def stop(self) -> None:
        self.process.terminate()
        if code := self.process.wait(TIMEOUT):
            raise self.failure(f"outboxd exited with code {code}")


def expect_check(options: Options, codes: Sequence[int], text: str, command: str = "check") -> None:
    """Runs `outboxd check` or another command, which must exit with one of these codes and print this text."""
    with ExitStack() as cleanup:
        check = Outboxd(cleanup, command, options)
        if (code := check.process.wait(TIMEOUT)) not in codes or text not in check.output():
            raise check.failure(f"expected exit code {codes[0]} and {text!r} from {command}, found code {code} and:\n{check.output()}")


class Report:
    def __init__(self, title: str, hidden: Sequence[str]) -> None:
        """`hidden` lists keys and names that must not be printed."""
        self.hidden = sorted(filter(None, hidden), key=len, reverse=True)
        self.results: Counter[str] = Counter()
        # Unwinding removes the resources.
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.default_int_handler)
        version = subprocess.run([os.environ["OUTBOXD_TEST_BINARY"], "--version"], capture_output=True, text=True, check=True).stdout
        self.print(f"{title}, {version.splitlines()[0]}, {datetime.now(UTC):%Y-%m-%d}\nResources are named {PREFIX}*.\n")

    def print(self, text: str) -> None:
        for secret in self.hidden:
            text = re.sub(re.escape(secret), "[hidden]", text, flags=re.IGNORECASE)
        print(re.sub(r"(?i)\b(sig(?:=|%3D))[^\s&'\"]+", r"\1[hidden]", text), flush=True)

    def record(self, result: str, subject: str, detail: str = "") -> None:
        self.results[result] += 1
        self.print("\n".join([f"{result:8}{subject}", *(f"        {line}" for line in detail.splitlines() if line)]))

    @contextmanager
    def catch(self, subject: str) -> Iterator[None]:
        """Reports an exception instead of raising it, because a traceback could show a secret."""
        try:
            yield
        except Skipped as reason:
            self.record("skipped", subject, str(reason))
        except Exception as error:
            self.record("FAILED", subject, f"{type(error).__name__}: {error}")

    def run(self, cases: Sequence[Callable[[T], None]], set_up: Callable[[ExitStack], T]) -> None:
        for case in cases:
            subject = case.__name__.replace("_", " ")
            with self.catch(subject):
                with ExitStack() as cleanup:
                    case(set_up(cleanup))
                self.record("ok", subject)

    @contextmanager
    def session(self) -> Iterator[ExitStack]:
        """Surrounds the whole run, and exits with code 1 unless a case has passed and none has failed."""
        try:
            with self.catch(f"setting up or removing {PREFIX}*"), ExitStack() as cleanup:
                yield cleanup
        except KeyboardInterrupt:
            self.record("FAILED", "interrupted")
        self.print(f"\n{self.results['ok']} passed, {self.results['FAILED']} failed, {self.results['skipped']} skipped")
        sys.exit(1 if self.results["FAILED"] or not self.results["ok"] else 0)
