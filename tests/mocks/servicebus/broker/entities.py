"""Queues, topics and subscriptions: admission rules, duplicate detection, locks, sessions, dead letters."""
import heapq
import itertools
import uuid
import zlib
from dataclasses import dataclass, field

from proton import timestamp

from .clock import milliseconds
from .codec import Message, new_token

MAX_NAME = 128
"""Characters allowed in a message id, session id and partition key."""
MAX_PROPERTY = 32767
"""Bytes allowed in one application property."""
PARTITIONS = 16


class Rejected(Exception):
    """A message or request the service does not take, with the AMQP condition it answers."""

    def __init__(self, condition, description):
        super().__init__(description)
        self.condition, self.description = condition, description


@dataclass
class Options:
    """Properties of an entity; the defaults are those of a new queue in the Standard tier."""

    requires_session: bool = False
    duplicate_window: float = 0
    """Seconds during which a message id is remembered; 0 = no duplicate detection."""
    partitioned: bool = False
    unordered: bool = False
    """Whether a topic reports that SupportOrdering is off. The mock keeps the order anyway."""
    max_message_size: int = 256 * 1024
    lock_seconds: float = 60
    max_delivery_count: int = 10
    time_to_live: float = float("inf")
    keep_expired: bool = False
    """Whether expired messages go to the dead-letter queue instead of vanishing."""
    disabled: bool = False


@dataclass
class Stored:
    message: Message
    sequence: int
    enqueued: float
    enqueue_sequence: int
    available: float
    expires: float
    order: int
    delivery_count: int = 0
    deferred: bool = False
    lock: uuid.UUID | None = None
    locked_until: float = 0
    added: dict = field(default_factory=dict)
    """Application properties the service adds: why a message was dead-lettered."""

    def encode(self):
        annotations = {
            "x-opt-sequence-number": self.sequence,
            "x-opt-enqueued-time": timestamp(milliseconds(self.enqueued)),
            "x-opt-enqueue-sequence-number": self.enqueue_sequence,
        }
        if self.lock:
            annotations["x-opt-locked-until"] = timestamp(milliseconds(self.locked_until))
        return self.message.encode(self.delivery_count, annotations, self.added)


@dataclass
class Session:
    """The messages of one session id. `holder` is the link that has it locked."""

    ready: list = field(default_factory=list)
    holder: object = None
    locked_until: float = 0


class Queue:
    """What receivers read from: a queue, a subscription, or the dead-letter queue of either."""

    def __init__(self, name, options, clock, dead_letter=None):
        self.name, self.options, self.clock = name, options, clock
        self.dead_letter = dead_letter
        self.messages = {}
        self.locks = {}
        self.sessions = {}
        self.receivers = []
        self._numbers = itertools.count(1)
        self._orders = itertools.count()
        self.seen = {}

    # -- taking messages in

    def check(self, messages, envelope=None):
        """Raises what the service answers to a send of these messages; `envelope` is the batch around them."""
        check_send(self.options, messages, envelope)
        if self.options.requires_session and not all(message.session_id for message in messages):
            raise Rejected("amqp:not-allowed",
                           "The SessionId was not set on a message, and it cannot be sent to the entity. Entities that have "
                           "session support enabled can only receive messages that have the SessionId set to a valid value.")

    def accept(self, message):
        """The stored message, or None for a duplicate."""
        return None if is_duplicate(self, message) else self.put(message)

    def put(self, message, enqueue_sequence=None, added=None):
        now = self.clock.now()
        sequence = next(self._numbers)
        if self.options.partitioned:
            key = message.partition_key or message.session_id or message.message_id or str(sequence)
            sequence += (zlib.crc32(str(key).encode()) % PARTITIONS) << 48
        scheduled = message.annotations.get("x-opt-scheduled-enqueue-time")
        ttl = min(message.header.get("ttl", float("inf")) / 1000, self.options.time_to_live)
        available = max(now, scheduled / 1000) if scheduled else now
        stored = Stored(message, sequence, now, enqueue_sequence or sequence, available, available + ttl, next(self._orders),
                        added=added or {})
        self.messages[sequence] = stored
        self._make_ready(stored)
        self.wake()
        return stored

    def _make_ready(self, stored):
        session = self.session(stored.message.session_id if self.options.requires_session else None)
        heapq.heappush(session.ready, (stored.order, stored.sequence))

    # -- giving them out

    def session(self, session_id):
        return self.sessions.setdefault(session_id, Session())

    def next_session(self):
        """The free session whose first available message is oldest."""
        now = self.clock.now()
        free = [(self._head(session).order, session_id) for session_id, session in self.sessions.items()
                if session_id is not None and not self.held(session) and self._head(session, now)]
        return min(free)[1] if free else None

    def held(self, session):
        return session.holder is not None and session.locked_until > self.clock.now()

    def _head(self, session, now=None):
        """The first message of a session that a receiver may have now; drops entries that went stale."""
        now = self.clock.now() if now is None else now
        waiting = []
        found = None
        while session.ready and not found:
            stored = self.messages.get(session.ready[0][1])
            if stored is None or stored.lock or stored.deferred:
                heapq.heappop(session.ready)
            elif stored.expires <= now:
                heapq.heappop(session.ready)
                if self.options.keep_expired:
                    self.bury(stored, "TTLExpiredException", "The message expired and was dead lettered.")
                else:
                    self.complete(stored)
            elif stored.available > now:
                waiting.append(heapq.heappop(session.ready))
            else:
                found = stored
        for entry in waiting:
            heapq.heappush(session.ready, entry)
        return found

    def take(self, session_id=None, keep=True):
        """The next message, locked, or removed at once when `keep` is false (receive-and-delete)."""
        session = self.session(session_id)
        stored = self._head(session)
        if not stored:
            return None
        heapq.heappop(session.ready)
        if keep:
            self.lock(stored)
        else:
            del self.messages[stored.sequence]
        return stored

    def lock(self, stored):
        stored.lock, stored.locked_until = new_token(), self.clock.now() + self.options.lock_seconds
        self.locks[stored.lock] = stored

    def unlock(self, stored):
        self.locks.pop(stored.lock, None)
        stored.lock = None

    # -- settling

    def locked(self, token):
        """The message under this lock."""
        stored = self.locks.get(token)
        if not stored or (stored.locked_until <= self.clock.now() and not self.options.requires_session):
            raise Rejected("com.microsoft:message-lock-lost",
                           "The lock supplied is invalid. Either the lock expired, or the message has already been removed "
                           "from the queue, or was received by a different receiver instance.")
        return stored

    def complete(self, stored):
        self.unlock(stored)
        self.messages.pop(stored.sequence, None)

    def release(self, stored, failed=True):
        """Back into the queue; after too many failed deliveries into the dead-letter queue."""
        self.unlock(stored)
        stored.delivery_count += failed
        if stored.delivery_count >= self.options.max_delivery_count and self.dead_letter:
            self.bury(stored, "MaxDeliveryCountExceeded",
                      f"Message could not be consumed after {stored.delivery_count} delivery attempts.")
        else:
            self._make_ready(stored)
            self.wake()

    def defer(self, stored):
        self.unlock(stored)
        stored.deferred = True

    def bury(self, stored, reason=None, description=None):
        self.complete(stored)
        if self.dead_letter:
            added = {"DeadLetterReason": reason, "DeadLetterErrorDescription": description}
            self.dead_letter.put(stored.message, stored.enqueue_sequence,
                                 {key: value for key, value in added.items() if value is not None})

    # -- time

    def tick(self):
        now = self.clock.now()
        for stored in list(self.locks.values()):
            if stored.locked_until <= now and not self.options.requires_session:
                self.release(stored)
        self.wake()

    def wake(self):
        for receiver in list(self.receivers):
            receiver.pump()


class Subscription(Queue):
    def __init__(self, name, options, clock, dead_letter, filters=()):
        super().__init__(name, options, clock, dead_letter)
        self.filters = filters

    def offer(self, message, sequence):
        if self.filters and not any(matches(wanted, message) for wanted in self.filters):
            return
        if self.options.requires_session and not message.session_id:
            self.dead_letter.put(message, sequence, {"DeadLetterReason": "Session id is null.", "DeadLetterErrorDescription":
                                 "Session enabled entity doesn't allow a message whose session identifier is null."})
            return
        self.put(message, sequence)


class Topic:
    """Takes messages in and copies each to its subscriptions."""

    def __init__(self, name, options, clock):
        self.name, self.options, self.clock = name, options, clock
        self.subscriptions = {}
        self._numbers = itertools.count(1)
        self.seen = {}

    def check(self, messages, envelope=None):
        check_send(self.options, messages, envelope)

    def accept(self, message):
        if is_duplicate(self, message):
            return None
        now, sequence = self.clock.now(), next(self._numbers)
        for subscription in self.subscriptions.values():
            subscription.offer(message, sequence)
        return Stored(message, sequence, now, sequence, now, now, sequence)

    def tick(self):
        pass


def check_send(options, messages, envelope):
    """The rules a queue and a topic share."""
    if options.disabled:
        raise Rejected("com.microsoft:entity-disabled", "Messaging entity is currently disabled.")
    for message in messages:
        for name, value in (("MessageId", message.message_id), ("SessionId", message.session_id),
                            ("PartitionKey", message.partition_key)):
            if isinstance(value, str) and len(value) > MAX_NAME:
                raise Rejected("com.microsoft:argument-out-of-range", f"The length of {name} exceeds {MAX_NAME} characters.")
        for value in message.application_properties.values():
            if isinstance(value, str | bytes) and len(value.encode() if isinstance(value, str) else value) > MAX_PROPERTY:
                raise Rejected("amqp:internal-error", "The service was unable to process the request; please retry the operation.")
        if message.session_id and message.partition_key and message.session_id != message.partition_key:
            raise Rejected("amqp:not-allowed", f"PartitionKey '{message.partition_key}' must be equal to SessionId "
                                               f"'{message.session_id}' when both are set.")
    if options.partitioned:
        check_partition(options, [*messages, envelope] if envelope else messages)


def check_partition(options, messages):
    """All messages of a transfer, and the envelope of a batch, must lead to one partition."""
    ids = bool(options.duplicate_window)
    keys = {part.partition_key or part.session_id or (part.message_id if ids else None) for part in messages}
    if len(keys) > 1:
        what, more = ("SessionId, PartitionKey, or MessageId", " and duplicate detection") if ids else ("SessionId or PartitionKey", "")
        raise Rejected("amqp:not-allowed", f"Batching brokered messages with distinct {what} is not supported for an entity with "
                                           f"partitioning{more} enabled.")
    if ids and keys == {None}:
        raise Rejected("amqp:not-allowed", "Message to a partitioned entity with duplicate detection enabled must have either "
                                           "PartitionKey or MessageId.")


def is_duplicate(entity, message):
    """Whether this id was taken within the window; remembers it otherwise."""
    window, now = entity.options.duplicate_window, entity.clock.now()
    if not window or message.message_id is None:
        return False
    key = (message.message_id, message.partition_key or message.session_id) if entity.options.partitioned else message.message_id
    while entity.seen and next(iter(entity.seen.values())) <= now - window:
        del entity.seen[next(iter(entity.seen))]
    if key in entity.seen:
        return True
    entity.seen[key] = now
    return False


def matches(wanted, message):
    """A correlation filter: every property it names must be equal."""
    properties, application = message.properties, message.application_properties
    return (all(properties.get(name) == value for name, value in wanted.items() if name != "Properties")
            and all(application.get(name) == value for name, value in wanted.get("Properties", {}).items()))
