"""Proves the imitation with Microsoft's Python SDK and, for what that SDK cannot do, with Qpid Proton's own client."""
import json
import socket
import subprocess
import time
import unittest
import urllib.request
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

from azure.core.credentials import AccessToken, AzureSasCredential
from azure.core.pipeline.transport import RequestsTransport
from azure.servicebus import ServiceBusClient, ServiceBusMessage
from azure.servicebus._pyamqp.utils import generate_sas_token
from azure.servicebus.amqp import AmqpAnnotatedMessage, AmqpMessageProperties
from azure.servicebus.exceptions import (
    MessageSizeExceededError,
    MessagingEntityNotFoundError,
    OperationTimeoutError,
    ServiceBusAuthenticationError,
    ServiceBusAuthorizationError,
    ServiceBusConnectionError,
    ServiceBusError,
    ServiceBusServerBusyError,
)
from azure.servicebus.management import ServiceBusAdministrationClient
from proton import ConnectionException, SSLDomain, Timeout, symbol
from proton import Message as ProtonMessage
from proton.utils import BlockingConnection, LinkDetached, SendException

import receive
from broker.access import Sasl, sasl_frame

COMMAND = Path(__file__).resolve().parents[3] / "dev/servicebus"
ENTITIES = ["--queue", "orders,dedup", "--queue", "claims,session,partitioned,dedup",
            "--queue", "parts,partitioned", "--queue", "once,partitioned,dedup",
            "--topic", "events,dedup", "--subscription", "events/all", "--subscription", "events/sessions,session"]


class Standin:
    """A running imitation."""

    def __init__(self, *arguments):
        self.folder = TemporaryDirectory()
        self.process = subprocess.Popen([COMMAND, "run", "--quiet", "--log", f"{self.folder.name}/accepted.jsonl", *arguments],
                                        stdout=subprocess.PIPE, text=True)
        self.connection = self.process.stdout.readline().strip()
        if not self.connection:
            raise RuntimeError("the imitation did not start")
        self.url = self._line("control")
        self.log = Path(self._line("log"))
        self.ca = self._line("ca") if "--tls" in arguments else None

    def _line(self, name):
        return self.process.stdout.readline().strip().removeprefix(f"{name}: ")

    def stop(self):
        self.process.terminate()
        self.process.wait(10)
        self.process.stdout.close()
        self.folder.cleanup()

    def control(self, path, body=None, method=None):
        data = None if body is None else json.dumps(body).encode()
        with urllib.request.urlopen(urllib.request.Request(self.url + path, data, method=method)) as answer:
            return json.load(answer)

    def fault(self, name, **more):
        self.control("/faults", {"fault": name, **more})

    def accepted(self, entity):
        lines = [json.loads(line) for line in self.log.read_text().splitlines()]
        return [line for line in lines if line["entity"] == entity]

    @property
    def address(self):
        return self.connection.split("//")[1].split(";")[0]


@contextmanager
def standin(*arguments):
    running = Standin(*arguments)
    try:
        yield running
    finally:
        running.stop()


class Checks(unittest.TestCase):
    """Each check has an imitation of its own, so no message is left over from another."""

    arguments = ENTITIES

    def setUp(self):
        self.bus = Standin(*self.arguments)
        self.addCleanup(self.bus.stop)
        self.client = self.enterContext(receive.client(self.bus.connection, self.bus.ca))

    def send(self, entity, *messages, client=None, batch=False):
        with (client or self.client).get_queue_sender(entity) as sender:
            for message in [list(messages)] if batch else messages:
                sender.send_messages(message)

    def received(self, entity, **more):
        return [receive.as_json(message) for message in receive.messages(self.client, entity, wait=1, **more)]

    def ids(self, entity, **more):
        return [message["message_id"] for message in self.received(entity, **more)]

    def tokenless_client(self, mechanism):
        return BlockingConnection(f"amqp://{self.bus.address}", timeout=5, allowed_mechs=mechanism, allow_insecure_mechs=True)

    def plain_client(self, key="SAS_KEY_VALUE"):
        """Proton's client with the rule's name and key as user and password, so without `$cbs`."""
        trust = None
        if self.bus.ca:
            trust = SSLDomain(SSLDomain.MODE_CLIENT)
            trust.set_trusted_ca_db(self.bus.ca)
            trust.set_peer_authentication(SSLDomain.VERIFY_PEER)
        return BlockingConnection(f"{'amqps' if trust else 'amqp'}://RootManageSharedAccessKey:{quote(key)}@{self.bus.address}",
                                  timeout=5, ssl_domain=trust, allowed_mechs="PLAIN", allow_insecure_mechs=True)

    def retrying(self):
        return self.enterContext(ServiceBusClient.from_connection_string(self.bus.connection, retry_total=3, retry_backoff_factor=0.1))


class Messages(Checks):
    def test_all_properties_come_back(self):
        self.send("orders", ServiceBusMessage(
            b'{"a":"\xc3\xa9"}', message_id="m1", subject="Created", correlation_id="order-1", content_type="application/json",
            session_id="s", partition_key="s", application_properties={"attempt": 5, "source": "test"}))
        self.assertEqual(self.received("orders"), [{
            "message_id": "m1", "subject": "Created", "session_id": "s", "partition_key": "s", "correlation_id": "order-1",
            "content_type": "application/json", "application_properties": {"attempt": 5, "source": "test"},
            "body": '{"a":"é"}', "sequence_number": 1, "delivery_count": 0}])
        logged = self.bus.accepted("orders")[0]
        self.assertEqual(logged["message"]["body"], {"data": ['{"a":"é"}']})
        self.assertEqual(logged["message"]["types"]["properties.content-type"], "symbol")
        self.assertEqual(logged["message"]["types"]["application-properties.attempt"], "int")

    def test_batch_is_unpacked(self):
        self.send("orders", *(ServiceBusMessage(f"body {n}", message_id=f"b{n}") for n in range(3)), batch=True)
        self.assertEqual(self.ids("orders"), ["b0", "b1", "b2"])
        self.assertEqual([line["batch"]["index"] for line in self.bus.accepted("orders")], [0, 1, 2])

    def test_duplicates_are_dropped_within_the_window(self):
        self.send("orders", *(ServiceBusMessage(text, message_id="same") for text in ("first", "second")))
        self.bus.control("/clock", {"advance": 601})
        self.send("orders", ServiceBusMessage("third", message_id="same"))
        self.assertEqual([line["duplicate"] for line in self.bus.accepted("orders")], [False, True, False])

    def test_too_large_is_refused_and_the_link_lives_on(self):
        with self.client.get_queue_sender("orders") as sender:
            with self.assertRaises(MessageSizeExceededError):
                sender.send_messages(ServiceBusMessage("x" * 262144))
            sender.send_messages(ServiceBusMessage("x" * 261000, message_id="fits"))
        self.assertEqual(self.ids("orders"), ["fits"])

    def test_topic_copies_to_subscriptions(self):
        with self.client.get_topic_sender("events") as sender:
            sender.send_messages([ServiceBusMessage("1", message_id="1", session_id="A"), ServiceBusMessage("2", message_id="2")])
        self.assertEqual(self.ids("events/all"), ["1", "2"])
        self.assertEqual(self.ids("events/sessions", sessions=True), ["1"])
        self.assertEqual(self.ids("events/sessions", dead_letter=True), ["2"])


class Sessions(Checks):
    def test_receivers_get_one_session_each_in_order(self):
        self.send("claims", *(ServiceBusMessage(str(n), message_id=str(n), session_id="AB"[n % 2]) for n in range(6)))
        self.assertEqual(self.ids("claims", session="B"), ["1", "3", "5"])
        self.assertEqual(self.ids("claims", sessions=True), ["0", "2", "4"])

    def test_message_without_session_is_refused(self):
        with self.assertRaisesRegex(ServiceBusError, "SessionId was not set"):
            self.send("claims", ServiceBusMessage("x", message_id="x"))

    def test_session_and_partition_key_must_be_equal(self):
        message = AmqpAnnotatedMessage(data_body=b"x", properties=AmqpMessageProperties(message_id="x", group_id="A"),
                                       annotations={b"x-opt-partition-key": "B"})
        with self.assertRaisesRegex(ServiceBusError, "must be equal"):
            self.send("claims", message)

    def test_batch_for_several_partitions_is_refused(self):
        with self.assertRaisesRegex(ServiceBusError, "distinct SessionId or PartitionKey"):
            self.send("parts", *(ServiceBusMessage("x", message_id=key, partition_key=key) for key in "AB"), batch=True)
        with self.assertRaisesRegex(ServiceBusError, "distinct SessionId, PartitionKey, or MessageId"):
            self.send("once", *(ServiceBusMessage("x", message_id=key) for key in "AB"), batch=True)
        self.send("once", *(ServiceBusMessage("x", message_id=key, partition_key="p") for key in "AB"), batch=True)
        self.assertEqual(self.ids("once"), ["A", "B"])


class Settling(Checks):
    def test_abandon_dead_letter_renew_and_peek(self):
        self.send("orders", ServiceBusMessage("x", message_id="x"))
        with self.client.get_queue_receiver("orders", max_wait_time=2) as receiver:
            self.assertEqual(receiver.peek_messages()[0].message_id, "x")
            receiver.abandon_message(receiver.receive_messages()[0])
            again = receiver.receive_messages()[0]
            self.assertEqual(again.delivery_count, 1)
            self.assertGreaterEqual(receiver.renew_message_lock(again), again.enqueued_time_utc)
            receiver.dead_letter_message(again, reason="bad", error_description="very bad")
        buried = self.received("orders", dead_letter=True)[0]
        self.assertEqual(buried["application_properties"], {"DeadLetterReason": "bad", "DeadLetterErrorDescription": "very bad"})

    def test_schedule_and_time_to_live(self):
        later = datetime.now(UTC) + timedelta(seconds=300)
        self.send("orders", ServiceBusMessage("x", message_id="later", scheduled_enqueue_time_utc=later),
                  ServiceBusMessage("x", message_id="short", time_to_live=timedelta(seconds=100)))
        self.bus.control("/entities", {"queue": "kept,keep-expired,ttl=100s"})
        self.send("kept", ServiceBusMessage("x", message_id="old"))
        self.bus.control("/clock", {"advance": 200})
        self.assertEqual(self.ids("orders"), [])
        self.assertEqual(self.ids("orders", dead_letter=True), [])
        self.assertEqual(self.ids("kept"), [])
        self.assertEqual(self.ids("kept", dead_letter=True), ["old"])
        self.bus.control("/clock", {"advance": 200})
        self.assertEqual(self.ids("orders"), ["later"])

    def test_session_lock_expires(self):
        self.send("claims", ServiceBusMessage("x", message_id="x", session_id="A"))
        with self.client.get_queue_receiver("claims", session_id="A", max_wait_time=2) as receiver:
            message = receiver.receive_messages()[0]
            self.bus.control("/clock", {"advance": 61})
            with self.assertRaises(ServiceBusError):
                receiver.complete_message(message)
        self.assertEqual(self.ids("claims", sessions=True), ["x"])

    def test_lock_expires(self):
        self.send("orders", ServiceBusMessage("x", message_id="x"))
        with self.client.get_queue_receiver("orders", max_wait_time=2) as receiver:
            message = receiver.receive_messages()[0]
            self.bus.control("/clock", {"advance": 61})
            with self.assertRaisesRegex(ServiceBusError, "lock"):
                receiver.complete_message(message)
        self.assertEqual(self.ids("orders"), ["x"])


class Rights(Checks):
    arguments = [*ENTITIES, "--key", "all=secret", "--key", "reader=other:Listen"]

    def as_rule(self, name, key):
        return self.enterContext(receive.client(f"Endpoint=sb://{self.bus.address};SharedAccessKeyName={name};SharedAccessKey={key};"
                                                "UseDevelopmentEmulator=true"))

    def test_wrong_key(self):
        with self.assertRaises(ServiceBusAuthenticationError) as raised:
            self.send("orders", ServiceBusMessage("x"), client=self.as_rule("all", "guess"))
        self.assertIn("InvalidSignature", str(raised.exception.inner_exception))

    def test_unknown_entity(self):
        with self.assertRaises(ServiceBusAuthenticationError) as raised:
            self.send("nowhere", ServiceBusMessage("x"))
        self.assertRegex(str(raised.exception.inner_exception), "404.*\n.*could not be found")

    def test_missing_right(self):
        with self.assertRaisesRegex(ServiceBusError, "'Send' claim"):
            self.send("orders", ServiceBusMessage("x"), client=self.as_rule("reader", "other"))

    def test_no_link_without_token(self):
        for mechanism in ("ANONYMOUS", "EXTERNAL"):
            with self.assertRaisesRegex(LinkDetached, "amqp:unauthorized-access"):
                self.tokenless_client(mechanism).create_sender("orders")

    def test_mssbcbs(self):
        """The mechanism of Microsoft's older clients, which Proton's client does not know."""
        host, port = self.bus.address.split(":")
        with socket.create_connection((host, int(port)), timeout=5) as connection:
            connection.sendall(Sasl.HEADER + sasl_frame(0x41, [symbol("MSSBCBS")]))
            answer = b""
            while b"Welcome!" not in answer:
                part = connection.recv(4096)
                self.assertTrue(part, answer)
                answer += part

    def test_link_ends_with_its_token(self):
        token = generate_sas_token(f"sb://{self.bus.address}/orders", "all", "secret", int(time.time()) + 3)
        client = self.enterContext(ServiceBusClient(self.bus.address, AzureSasCredential(token), use_tls=False, retry_total=0))
        with client.get_queue_sender("orders") as sender:
            sender.send_messages(ServiceBusMessage("in time", message_id="1"))
            time.sleep(3.5)
            with self.assertRaises(ServiceBusError):
                sender.send_messages(ServiceBusMessage("late", message_id="2"))
        self.assertEqual(len(self.bus.accepted("orders")), 1)


class Bearer(Checks):
    def setUp(self):
        self.tokens = Path(self.enterContext(TemporaryDirectory())) / "tokens"
        self.tokens.write_text("good-token\n")
        self.arguments = [*ENTITIES, "--jwt", str(self.tokens)]
        super().setUp()

    def test_only_listed_tokens_are_taken(self):
        class Credential:
            def __init__(self, token):
                self.token = token

            def get_token(self, *_scopes, **_more):
                return AccessToken(self.token, int(time.time()) + 3600)

        for token, fine in (("good-token", True), ("bad-token", False)):
            client = self.enterContext(ServiceBusClient(self.bus.address, Credential(token), use_tls=False, retry_total=0))
            if fine:
                self.send("orders", ServiceBusMessage("x"), client=client)
            else:
                with self.assertRaises(ServiceBusAuthenticationError):
                    self.send("orders", ServiceBusMessage("x"), client=client)


class Faults(Checks):
    def test_server_busy(self):
        self.bus.fault("server-busy")
        with self.assertRaises(ServiceBusServerBusyError):
            self.send("orders", ServiceBusMessage("x"))
        self.send("orders", ServiceBusMessage("x", message_id="later"))
        self.assertEqual(self.ids("orders"), ["later"])

    def test_each_drop_ends_in_one_message(self):
        for number, fault in enumerate(("drop-before-store", "drop-after-store", "detach-after-store")):
            self.bus.fault(fault)
            self.send("orders", ServiceBusMessage("x", message_id=fault), client=self.retrying())
            self.assertEqual([line["duplicate"] for line in self.bus.accepted("orders")
                              if line["message"]["properties"]["message-id"] == fault], [False] + [True] * (number > 0), fault)
        self.assertEqual(len(self.ids("orders")), 3)

    def test_no_disposition(self):
        self.bus.fault("no-disposition")
        with self.client.get_queue_sender("orders") as sender, self.assertRaises(OperationTimeoutError):
            sender.send_messages(ServiceBusMessage("x"), timeout=2)
        self.assertEqual(len(self.bus.accepted("orders")), 1)

    def test_withheld_credit(self):
        """With Proton's client, since the Python SDK sends without credit."""
        self.bus.control("/withhold-credit", {"seconds": 4})
        sender = self.plain_client().create_sender("orders")
        with self.assertRaises(Timeout):
            sender.send(ProtonMessage(id="waits", body=b"x", inferred=True), timeout=2)
        self.assertEqual(self.bus.accepted("orders"), [])
        sender.send(ProtonMessage(id="next", body=b"x", inferred=True), timeout=10)
        self.assertEqual([line["without_credit"] for line in self.bus.accepted("orders")], [False, False])

    def test_delays(self):
        for fault in ("delay-disposition", "delay-attach", "delay-cbs"):
            self.bus.fault(fault, seconds=1.5)
            start = time.monotonic()
            self.send("orders", ServiceBusMessage("x", message_id=fault))
            self.assertGreater(time.monotonic() - start, 1.4, fault)
        self.assertEqual(len(self.ids("orders")), 3)

    def test_refusals(self):
        self.bus.fault("refuse-cbs", status=401)
        with self.assertRaises(ServiceBusAuthenticationError):
            self.send("orders", ServiceBusMessage("x"))
        self.bus.fault("refuse-connection")
        with self.assertRaises(ServiceBusError):
            self.send("orders", ServiceBusMessage("x"))
        self.bus.fault("reject", condition="com.microsoft:argument-error", description="Not this.", skip=1, entity="orders")
        self.send("orders", ServiceBusMessage("x"))
        with self.assertRaisesRegex(ServiceBusError, "Not this.*argument-error"):
            self.send("orders", ServiceBusMessage("x"))
        self.bus.fault("refuse-attach", condition="amqp:unauthorized-access", description="Not you.")
        with self.assertRaisesRegex(ServiceBusError, "Not you"):
            self.send("orders", ServiceBusMessage("x"))
        for name, kind in (("not-found", MessagingEntityNotFoundError), ("unauthorized", ServiceBusAuthorizationError),
                           ("size-exceeded", MessageSizeExceededError)):
            self.bus.fault(name)
            with self.assertRaises(kind):
                self.send("orders", ServiceBusMessage("x"))

    def test_everything_ends_at_once(self):
        for path, body in (("/detach", {}), ("/close", {}), ("/close", {"abrupt": True})):
            with self.client.get_queue_sender("orders") as sender:
                sender.send_messages(ServiceBusMessage("x"))
                self.bus.control(path, body)
                with self.assertRaises(ServiceBusConnectionError):
                    sender.send_messages(ServiceBusMessage("x"))


class WithoutTls(RequestsTransport):
    def send(self, request, **options):
        request.url = request.url.replace("https:", "http:", 1)
        return super().send(request, **options)


class Descriptions(Checks):
    def test_settings_are_read_by_the_administration_client(self):
        connection = self.bus.connection.replace(self.bus.address, self.bus.url.removeprefix("http://"))
        with ServiceBusAdministrationClient.from_connection_string(connection, transport=WithoutTls()) as client:
            self.assertTrue(client.get_queue("claims").requires_session)
            self.assertFalse(client.get_queue("parts").requires_duplicate_detection)
            self.assertEqual(client.get_topic("events").duplicate_detection_history_time_window, timedelta(minutes=10))
            sessions = {it.name: it.requires_session for it in client.list_subscriptions("events")}
            self.assertEqual(sessions, {"all": False, "sessions": True})


class Idle(Checks):
    arguments = [*ENTITIES, "--idle-link", "1s"]

    def test_idle_link_is_detached(self):
        sender = self.plain_client().create_sender("orders")
        sender.send(ProtonMessage(body=b"x", inferred=True))
        time.sleep(2)
        with self.assertRaisesRegex(LinkDetached, "amqp:link:detach-forced.*IdleTimerExpired: Idle timeout: 00:00:01"):
            sender.send(ProtonMessage(body=b"x", inferred=True))


class IdleConnection(Checks):
    arguments = [*ENTITIES, "--idle-connection", "1s"]

    def test_connection_without_links_is_closed(self):
        connection = self.plain_client()
        time.sleep(2)
        with self.assertRaisesRegex(ConnectionException, "amqp:connection:forced.*inactive for more than the allowed 1000 milliseconds"):
            connection.create_sender("orders")


class Tls(Checks):
    arguments = [*ENTITIES, "--tls"]

    def test_sdk_with_test_ca(self):
        self.send("orders", ServiceBusMessage("x", message_id="x"))
        self.assertEqual(self.ids("orders"), ["x"])

    def test_sasl_plain(self):
        connection = self.plain_client()
        connection.create_sender("orders").send(ProtonMessage(id="plain", body=b"x", inferred=True))
        with self.assertRaises(SendException):
            connection.create_sender("claims").send(ProtonMessage(id="no session", body=b"x", inferred=True))
        connection.close()
        self.assertEqual(self.ids("orders"), ["plain"])
        with self.assertRaises(ConnectionException):
            self.plain_client("guess")


if __name__ == "__main__":
    unittest.main()
