"""Drains a queue or subscription through Microsoft's Python SDK."""
import argparse
import json
import os
import sys
from urllib.parse import urlsplit

from azure.servicebus import NEXT_AVAILABLE_SESSION, ServiceBusClient, ServiceBusSubQueue, TransportType
from azure.servicebus.exceptions import OperationTimeoutError, ServiceBusError

BATCH = 100


def arguments():
    parser = argparse.ArgumentParser(
        prog="dev/servicebus receive", formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Receives and completes every message of an entity through Microsoft's Python SDK, and prints a JSON line for\n"
                    "each: message_id, subject, session_id, partition_key, correlation_id, content_type,\n"
                    "application_properties, body, sequence_number, delivery_count.",
        epilog="example: dev/servicebus receive \"$CONNECTION\" claims/all --sessions")
    parser.add_argument("connection", help="connection string, or - to use $SERVICEBUS_CONNECTION")
    parser.add_argument("entity", help="QUEUE, or TOPIC/SUBSCRIPTION")
    parser.add_argument("--sessions", action="store_true", help="read each session in turn, for an entity that requires sessions")
    parser.add_argument("--session", metavar="ID", help="read only this session")
    parser.add_argument("--dead-letter", action="store_true", help="read the entity's dead-letter queue")
    parser.add_argument("--max", type=int, default=sys.maxsize, help="stop after this many messages")
    parser.add_argument("--wait", type=float, default=2, help="exit after this many idle seconds (default: %(default)s)")
    parser.add_argument("--ca", metavar="FILE", help="connect to the connection string's host and port over TLS, trusting this CA")
    return parser.parse_args()


def client(connection, ca=None):
    """The SDK drops the port of an endpoint with TLS, so that one goes in as a custom endpoint."""
    more = {}
    if ca:
        endpoint = dict(part.partition("=")[::2] for part in connection.split(";"))["Endpoint"]
        more = {"custom_endpoint_address": f"sb://{urlsplit(endpoint).netloc}", "transport_type": TransportType.Amqp,
                "connection_verify": ca}
    return ServiceBusClient.from_connection_string(connection, retry_total=0, **more)


def text(value):
    return value.decode(errors="replace") if isinstance(value, bytes) else value


def plain(value):
    value = text(value)
    return value if value is None or isinstance(value, (bool, int, float, str)) else str(value)


def as_json(message):
    return {
        "message_id": plain(message.message_id), "subject": message.subject, "session_id": message.session_id,
        "partition_key": message.partition_key, "correlation_id": plain(message.correlation_id),
        "content_type": message.content_type,
        "application_properties": {text(key): plain(value) for key, value in (message.application_properties or {}).items()},
        "body": text(b"".join(message.body)) if message.body_type.value == "data" else plain(message.body),
        "sequence_number": message.sequence_number, "delivery_count": message.delivery_count,
    }


def drain(receiver, wait, limit):
    """Yields messages, each completed before it is handed on, until none comes within `wait` seconds."""
    taken = 0
    while taken < limit:
        messages = receiver.receive_messages(max_message_count=min(BATCH, limit - taken), max_wait_time=wait)
        if not messages:
            return
        for message in messages:
            receiver.complete_message(message)
            taken += 1
            yield message


def messages(bus, entity, *, sessions=False, session=None, dead_letter=False, wait=2, limit=sys.maxsize):
    """Every message of a queue (`name`) or subscription (`topic/name`)."""
    topic, _, subscription = entity.rpartition("/")
    topic = topic.removesuffix("/Subscriptions")

    def receiver(**more):
        if dead_letter:
            more["sub_queue"] = ServiceBusSubQueue.DEAD_LETTER
        if topic:
            return bus.get_subscription_receiver(topic, subscription, max_wait_time=wait, **more)
        return bus.get_queue_receiver(entity, max_wait_time=wait, **more)

    if not sessions or session:
        with receiver(**({"session_id": session} if session else {})) as one:
            yield from drain(one, wait, limit)
        return
    while limit > 0:
        try:
            with receiver(session_id=NEXT_AVAILABLE_SESSION) as one:
                for message in drain(one, wait, limit):
                    limit -= 1
                    yield message
        except OperationTimeoutError:
            return


def main():
    options = arguments()
    connection = os.environ["SERVICEBUS_CONNECTION"] if options.connection == "-" else options.connection
    try:
        with client(connection, options.ca) as bus:
            for message in messages(bus, options.entity, sessions=options.sessions, session=options.session,
                                    dead_letter=options.dead_letter, wait=options.wait, limit=options.max):
                print(json.dumps(as_json(message), ensure_ascii=False), flush=True)
    except (ServiceBusError, ValueError) as error:
        # A refused token is told only by the exception within.
        sys.exit(f"receive: {getattr(error, 'inner_exception', None) or error}")


if __name__ == "__main__":
    main()
