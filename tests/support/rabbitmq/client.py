"""Declares and reads RabbitMQ's queues with pika, for tests/support/rabbitmq.rs.

    dev/rabbitmq python tests/support/rabbitmq/client.py URL

Each input line is a JSON array of a method's name and its arguments, and is answered by one line. The method is `take`
or one of pika's channel. An error ends the program.
"""

import base64
import json
import sys
from typing import Any

import pika


def encode(value: bytes) -> str:
    return base64.b64encode(value).decode()


def take(channel: Any, queue: str, limit: int | None) -> list[dict[str, Any]]:
    """Removes messages from a queue, and returns them with the properties that are set."""
    messages: list[dict[str, Any]] = []
    while len(messages) != limit:
        delivery, properties, body = channel.basic_get(queue, auto_ack=True)
        if delivery is None:
            break
        present = {name: value for name, value in vars(properties).items() if value is not None}
        messages.append({"exchange": delivery.exchange, "routing_key": delivery.routing_key, "properties": present, "body": encode(body)})
    return messages


def main() -> None:
    with pika.BlockingConnection(pika.URLParameters(f"{sys.argv[1]}?heartbeat=0")) as connection:
        channel = connection.channel()
        for line in sys.stdin:
            method, arguments = json.loads(line)
            result = None
            if method == "take":
                result = take(channel, **arguments)
            else:
                getattr(channel, method)(**arguments)
            print(json.dumps(result, default=lambda value: {"base64": encode(value)}), flush=True)


if __name__ == "__main__":
    main()
