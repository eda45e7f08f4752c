"""Tests outboxd against a Service Bus namespace or emulator: `dev/checks/test-servicebus`. The events come from the Cosmos DB mock."""
import json
import os
import secrets
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, build_opener

from azure.core.exceptions import HttpResponseError, ResourceNotFoundError
from azure.core.pipeline.transport import RequestsTransport
from azure.servicebus import ServiceBusClient, ServiceBusReceivedMessage, ServiceBusReceiveMode, ServiceBusReceiver
from azure.servicebus.management import ServiceBusAdministrationClient
from harness import (
    PREFIX,
    TIMEOUT,
    Document,
    Options,
    Outboxd,
    Report,
    Skipped,
    expect,
    expect_check,
    expect_order,
    make_events,
    parse_connection_string,
    start_mock,
)

URL = os.environ.get("URL", "")
MANAGEMENT_PORT = os.environ.get("MANAGEMENT_PORT", "")
EMULATOR_MANAGEMENT_PORT = "5300"
RECEIVE: dict[str, Any] = {"receive_mode": ServiceBusReceiveMode.RECEIVE_AND_DELETE}


class Fixture:
    """The entity, events and processes of one case."""

    def __init__(self, cleanup: ExitStack, bus: ServiceBusClient, admin: ServiceBusAdministrationClient, source: tuple[str, str]) -> None:
        self.cleanup, self.bus, self.admin, (self.source, key) = cleanup, bus, admin, source
        self.entity = f"{PREFIX}_{secrets.token_hex(2)}"
        # The cases share a container, and each has its own type of events.
        self.type = self.entity
        self.source_options = {"azure.cosmos.account.endpoint": self.source, "azure.cosmos.account.key": key,
                               "azure.cosmos.source.database.name": "shop", "azure.cosmos.source.containers.includedList": "orders",
                               "outboxd.cosmos.events": f"Type={self.type}"}

    def options(self) -> Options:
        return self.source_options | {
            "outboxd.sink.type": "servicebus", "outboxd.servicebus.connection.string": URL, "outboxd.servicebus.entity": self.entity,
            "outboxd.servicebus.management.port": MANAGEMENT_PORT, "outboxd.poll.max.attempts": "1"}

    def create(self, create: Callable[..., object], delete: Callable[[str], None], **settings: bool) -> None:
        def remove() -> None:
            with suppress(ResourceNotFoundError):
                delete(self.entity)
        # A request that times out may still create the entity.
        self.cleanup.callback(remove)
        try:
            create(self.entity, **settings)
        except HttpResponseError as error:
            if error.status_code == 400 and (settings or create == self.admin.create_topic):
                raise Skipped(f"the namespace's tier does not offer this: {error.message}") from None
            raise

    def create_queue(self, **settings: bool) -> None:
        self.create(self.admin.create_queue, self.admin.delete_queue, **settings)

    def access_documents(self, lines: str | None = None) -> str:
        with build_opener(ProxyHandler({})).open(f"{self.source}imitation/documents", lines.encode() if lines else None) as response:
            return str(response.read().decode())

    def write(self, events: list[Document]) -> None:
        self.access_documents("\n".join(json.dumps(event | {"Type": self.type}) for event in events))

    def read(self) -> list[Document]:
        return [event for event in map(json.loads, self.access_documents().splitlines()) if event["Type"] == self.type]

    def send(self, events: list[Document]) -> None:
        """Runs outboxd until each event is published or dead."""
        self.write(events)
        outboxd = Outboxd(self.cleanup, "run", self.options())
        outboxd.wait_until("every event is marked", lambda: all(event["Published"] or event.get("Attempts") for event in self.read()))
        outboxd.stop()

    def receive(self, count: int, session: str | None = None) -> list[ServiceBusReceivedMessage]:
        return drain(self.bus.get_queue_receiver(self.entity, session_id=session, **RECEIVE), count)


def drain(receiver: ServiceBusReceiver, count: int) -> list[ServiceBusReceivedMessage]:
    """Waits for `count` messages, and also returns any that follow them at once."""
    messages: list[ServiceBusReceivedMessage] = []
    deadline = time.monotonic() + TIMEOUT
    with receiver:
        while True:
            batch = receiver.receive_messages(max_message_count=500, max_wait_time=0.5)
            messages += batch
            if not batch and len(messages) >= count or time.monotonic() > deadline:
                return messages


def ids(messages: list[ServiceBusReceivedMessage]) -> list[str]:
    return [str(message.message_id) for message in messages]


def check_reads_settings_and_sends_nothing(fixture: Fixture) -> None:
    fixture.create_queue(requires_session=True)
    fixture.write(make_events(1, 1))
    expect_check(fixture.options(), [0], "requires sessions")
    expect(ids(fixture.receive(0, "ORD-0")), [], "messages after check")


def check_reports_a_missing_queue_and_a_wrong_key(fixture: Fixture) -> None:
    fixture.write(make_events(1, 1))
    expect_check(fixture.options(), [1, 3], "amqp:not-found")
    fixture.create_queue()
    wrong = URL.replace(parse_connection_string(URL)["sharedaccesskey"], "d3Jvbmc=")
    expect_check(fixture.options() | {"outboxd.servicebus.connection.string": wrong}, [1, 3], "InvalidSignature")


def queue_receives_events_in_order_with_their_properties(fixture: Fixture) -> None:
    fixture.create_queue()
    events = make_events(50, 5)
    fixture.send(events)
    messages = fixture.receive(len(events))
    expect_order(ids(messages), events)
    message = next(message for message in messages if message.message_id == events[0]["id"])
    expect((message.subject, message.correlation_id, message.session_id, message.content_type),
           ("OrderPlaced", "ORD-0", "ORD-0", "application/json"), "subject, correlation id, session id and content type")
    expect(json.loads(b"".join(message.body)), {"number": 0}, "body")


def each_key_is_a_session(fixture: Fixture) -> None:
    fixture.create_queue(requires_session=True)
    events = make_events(10, 2)
    fixture.send(events)
    expect_order(ids(fixture.receive(5, "ORD-1")), events[1::2])


def partitioned_queue_keeps_the_order_of_each_key(fixture: Fixture) -> None:
    fixture.create_queue(enable_partitioning=True)
    events = make_events(30, 3)
    fixture.send(events)
    expect_order(ids(fixture.receive(len(events))), events)


def subscription_receives_the_events_of_its_topic(fixture: Fixture) -> None:
    fixture.create(fixture.admin.create_topic, fixture.admin.delete_topic, support_ordering=True)
    fixture.admin.create_subscription(fixture.entity, "all")
    expect_check(fixture.options(), [0], "to its subscriptions in order.")
    events = make_events(10, 2)
    fixture.send(events)
    expect_order(ids(drain(fixture.bus.get_subscription_receiver(fixture.entity, "all", **RECEIVE), len(events))), events)


def duplicate_detection_drops_an_event_that_is_sent_again(fixture: Fixture) -> None:
    fixture.create_queue(requires_duplicate_detection=True)
    events = make_events(3, 1)
    fixture.send(events[:2])
    fixture.send(events)
    expect_order(ids(fixture.receive(len(events))), events)


def oversized_event_is_rejected_alone(fixture: Fixture) -> None:
    fixture.create_queue()
    first, large, last = make_events(3, 3)
    # Above the default limit of every tier.
    fixture.send([first, large | {"Payload": "x" * 1_100_000}, last])
    expect_order(ids(fixture.receive(2)), [first, last])
    expect([event["id"] for event in fixture.read() if not event["Published"]], [large["id"]], "dead events")


CASES = [check_reads_settings_and_sends_nothing, check_reports_a_missing_queue_and_a_wrong_key,
         queue_receives_events_in_order_with_their_properties, each_key_is_a_session, partitioned_queue_keeps_the_order_of_each_key,
         subscription_receives_the_events_of_its_topic, duplicate_detection_drops_an_event_that_is_sent_again,
         oversized_event_is_rejected_alone]


class EmulatorTransport(RequestsTransport):
    """Sends management requests without TLS, which Microsoft's Python client cannot do by itself."""

    def send(self, request: Any, **options: Any) -> Any:
        request.url = request.url.replace("https://", "http://", 1)
        return super().send(request, **options)


def main() -> None:
    fields = parse_connection_string(URL)
    endpoint, key = fields.get("endpoint"), fields.get("sharedaccesskey")
    if not endpoint or not key or "entitypath" in fields:
        sys.exit("test-servicebus: URL must contain Endpoint and SharedAccessKey, and no EntityPath; see dev/checks/test-servicebus --help")
    host = urlsplit(endpoint).hostname or ""
    report = Report("Service Bus", [key, host, host.partition(".")[0] if ".servicebus." in host else ""])
    is_emulator = fields.get("usedevelopmentemulator", "").lower() == "true"
    port = MANAGEMENT_PORT or (EMULATOR_MANAGEMENT_PORT if is_emulator else "")
    management = URL.replace(endpoint, f"sb://{host}:{port}" if port else f"sb://{host}")
    with report.session() as cleanup:
        source = cleanup.enter_context(start_mock("servers/cosmos", "shop/orders,ttl=-1"))
        transport = EmulatorTransport() if is_emulator else RequestsTransport()
        admin = cleanup.enter_context(ServiceBusAdministrationClient.from_connection_string(management, transport=transport))
        bus = cleanup.enter_context(ServiceBusClient.from_connection_string(URL))
        report.run(CASES, lambda cleanup: Fixture(cleanup, bus, admin, source))


if __name__ == "__main__":
    main()
