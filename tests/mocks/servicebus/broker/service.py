"""The namespace: its entities, rules, connections and the record of what was accepted."""
import json
import sys
import uuid
from datetime import UTC, datetime

from proton import Condition, symbol

from .clock import Clock
from .entities import Options, Queue, Rejected, Subscription, Topic
from .faults import Faults

MANAGEMENT = "/$management"


def managed(path):
    """The entity a path belongs to, and whether the path is that entity's management node."""
    return (path[:-len(MANAGEMENT)], True) if path.lower().endswith(MANAGEMENT) else (path, False)


class Service:
    def __init__(self, access, log, host="localhost", credit=1000, idle_link=600, idle_connection=300, trace=None, quiet=False):
        self.access, self.log, self.host, self.credit = access, open(log, "a", buffering=1), host, credit
        self.idle_link, self.idle_connection, self.trace, self.quiet = idle_link, idle_connection, trace, quiet
        self.clock, self.faults = Clock(), Faults()
        self.entities, self.connections = {}, set()
        self._withheld = {}

    # -- entities

    def add_queue(self, name, options):
        self._add(name, Queue(name, options, self.clock, self._dead_letter(name)))

    def add_topic(self, name, options):
        self._add(name, Topic(name, options, self.clock))

    def add_subscription(self, topic, name, options, filters=()):
        parent = self.find(topic)
        if not isinstance(parent, Topic):
            raise ValueError(f"{topic} is not a topic")
        path = f"{parent.name}/Subscriptions/{name}"
        subscription = Subscription(path, options, self.clock, self._dead_letter(path), filters)
        parent.subscriptions[name.lower()] = subscription
        self._add(path, subscription)

    def _dead_letter(self, name):
        path = f"{name}/$DeadLetterQueue"
        self._add(path, Queue(path, Options(max_delivery_count=sys.maxsize), self.clock))
        return self.entities[path.lower()]

    def _add(self, path, entity):
        self.entities[path.lower()] = entity

    def remove(self, name):
        found = [path for path in self.entities if path == name.lower() or path.startswith(name.lower() + "/")]
        for path in found:
            del self.entities[path]
        for connection in list(self.connections):
            for node in [node for node in connection.nodes if node.right and node.address.lower() in found]:
                connection.detach(node, "amqp:not-found", self._missing(node.address))
        return found

    def find(self, path):
        """The entity at a path, or of a `$management` below it; the empty path is the namespace itself and always there."""
        path = managed(path)[0]
        entity = self.entities.get(path.lower())
        if not entity and path:
            raise Rejected("amqp:not-found", self._missing(path))
        return entity

    def _missing(self, path):
        return f"The messaging entity '{self.resource(path)}' could not be found. To know more visit https://aka.ms/sbResourceMgrExceptions."

    def resource(self, path):
        """The URL error texts name an entity by."""
        return f"sb://{self.host}/{path}"

    @staticmethod
    def path(address):
        """The entity path of a link address: clients give the bare name or a whole URL."""
        if "://" in address:
            address = address.split("://", 1)[1].partition("/")[2]
        return address.strip("/")

    # -- credit

    def withhold_credit(self, entity, seconds):
        self._withheld[entity and entity.lower()] = self.clock.now() + seconds
        self.grant()

    def credit_withheld(self, entity):
        return any(self._withheld.get(name, 0) > self.clock.now() for name in (None, entity.lower()))

    def grant(self):
        for connection in list(self.connections):
            for node in connection.nodes:
                if node.right == "Send":
                    node.grant()
            connection.flush()

    # -- time

    def tick(self):
        for entity in list(self.entities.values()):
            entity.tick()
        for connection in list(self.connections):
            connection.tick()
        if self._withheld and all(until <= self.clock.now() for until in self._withheld.values()):
            self._withheld.clear()
            self.grant()

    # -- words

    def record(self, inlet, message, stored, size, batch):
        """Appends an accepted message to the log, before the sender is told."""
        self.log.write(json.dumps({
            "time": datetime.fromtimestamp(self.clock.now(), UTC).isoformat(timespec="milliseconds"),
            "entity": inlet.entity.name,
            "sequence_number": stored.sequence if stored else None,
            "duplicate": stored is None,
            "connection": inlet.connection.number,
            "link": inlet.link.name,
            "transfer_size": size,
            "without_credit": inlet.unasked,
            "batch": batch,
            "message": message.to_json(),
        }, ensure_ascii=False) + "\n")

    def condition(self, name, description):
        """An AMQP error with the text the service would end it with. The info map is never left out: Microsoft's Python SDK
        reads the third field of every error and the engine drops trailing nulls."""
        tracking, now = f"{uuid.uuid4()}_G0", datetime.fromtimestamp(self.clock.now(), UTC)
        text = f"{description} TrackingId:{tracking}, SystemTracker:imitation, Timestamp:{now:%Y-%m-%dT%H:%M:%S}"
        return Condition(name, text, {symbol("tracking-id"): tracking})

    def say(self, text):
        if not self.quiet:
            print(text, file=sys.stderr, flush=True)
