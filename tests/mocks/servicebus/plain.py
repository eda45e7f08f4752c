"""Lets a plain AMQP broker take what is meant for Service Bus.

`tokens` answers requests for tokens, which such a broker leaves on the queue `tokens`, until SIGTERM.
`read` takes everything from a queue, and prints each message as the imitation's log has it."""
import json
import sys
import time

from proton import Delivery, Handler, ProtonException
from proton import Message as Reply
from proton.reactor import Container
from proton.utils import BlockingConnection

from broker.codec import BATCH_FORMAT, Message
from broker.nodes import unpack

CREDIT = 1000
SILENCE = 2
"""So many seconds without a message, and the queue is empty."""


def answer_token_requests(address):
    """The broker may be away for a while."""
    while True:
        try:
            connection = BlockingConnection(address)
            requests, replies = connection.create_receiver("tokens"), connection.create_sender("$cbs")
            while True:
                request = requests.receive(timeout=None)
                accepted = {"status-code": 202, "status-description": "Accepted"}
                replies.send(Reply(correlation_id=request.id, properties=accepted))
                requests.accept()
        except ProtonException:
            time.sleep(0.1)


class Reader(Handler):
    """Takes transfers as they are: Proton's own messages have only one data section."""

    def __init__(self, address, queue):
        super().__init__()
        self.address, self.queue, self.last = address, queue, time.monotonic()

    def on_reactor_init(self, event):
        self.connection = event.container.connect(self.address)
        event.container.create_receiver(self.connection, self.queue).flow(CREDIT)
        event.container.schedule(SILENCE, self)

    def on_delivery(self, event):
        delivery = event.delivery
        if not delivery.readable or delivery.partial:
            return
        raw = delivery.link.recv(delivery.pending)
        delivery.update(Delivery.ACCEPTED)
        delivery.settle()
        delivery.link.flow(1)
        self.last = time.monotonic()
        is_batch = len(Message.parse(raw).data) > 1
        for message in unpack(raw, BATCH_FORMAT if is_batch else 0)[0]:
            print(json.dumps({"entity": self.queue, "duplicate": False, "message": message.to_json()}), flush=True)

    def on_timer_task(self, event):
        if time.monotonic() - self.last >= SILENCE:
            self.connection.close()
        else:
            event.container.schedule(SILENCE, self)


def main():
    command, address, *queue = sys.argv[1:]
    match command:
        case "tokens":
            answer_token_requests(address)
        case "read":
            Container(Reader(address, *queue)).run()


if __name__ == "__main__":
    main()
