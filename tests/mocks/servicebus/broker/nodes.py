"""What a client's link leads to: an entity to send to, an entity to receive from, or a request-response node."""
from proton import Delivery, Described, Link, symbol, ulong

from .clock import dotnet_ticks
from .codec import APPLICATION_PROPERTIES, BATCH_FORMAT, PROPERTIES, VALUE, DecodeError, Message, encode, new_token, tag
from .entities import Rejected

SESSION_FILTER = "com.microsoft:session-filter"
SESSION_WAIT = 65
"""Seconds the service looks for a free session when the client names no timeout."""
REQUEST_CREDIT = 100
MAX_BATCH_SIZE = 1024 * 1024


class Node:
    """One link of one connection. `entity` is None for `$cbs`."""

    right: str | None = None
    """What a token must allow for this link."""
    session_lost = False

    def __init__(self, connection, link, address, entity=None):
        self.connection, self.link, self.address, self.entity = connection, link, address, entity
        self.service = connection.service
        self.last_used = self.service.clock.now()

    def open(self):
        self.link.source.copy(self.link.remote_source)
        self.link.target.copy(self.link.remote_target)
        self.link.snd_settle_mode = self.link.remote_snd_settle_mode
        self.link.rcv_settle_mode = self.link.remote_rcv_settle_mode
        self.link.open()

    def closed(self):
        pass

    def pump(self):
        pass

    def used(self):
        self.last_used = self.service.clock.now()


class Inlet(Node):
    """Messages from the client into a queue or topic."""

    right = "Send"
    unasked = False
    """Whether the latest message came without credit, which AMQP forbids and the service tolerates."""

    def open(self):
        self.link.max_message_size = self.entity.options.max_message_size
        self.link.properties = {"com.microsoft:max-message-batch-size": ulong(self.batch_limit)}
        super().open()
        self.grant()

    @property
    def batch_limit(self):
        """Large messages, a feature of the Premium tier, cannot be batched."""
        return min(self.entity.options.max_message_size, MAX_BATCH_SIZE)

    def grant(self):
        """Keeps the sender in credit, unless it is withheld."""
        if self.service.credit_withheld(self.entity.name):
            if self.link.credit > 0:
                self.link.flow(-self.link.credit)
        elif self.link.credit <= self.service.credit // 2:
            self.link.flow(self.service.credit - self.link.credit)

    def on_delivery(self, delivery):
        if delivery.aborted:
            delivery.settle()
            return
        if not delivery.readable or delivery.partial:
            return
        raw = bytes(self.link.recv(delivery.pending) or b"")
        self.link.advance()
        self.unasked = self.link.credit < 0
        self.used()
        self._take(delivery, raw, self.connection.formats.next(self.link.name))
        if self in self.connection.nodes and not self.connection.lost:
            self.grant()

    def _take(self, delivery, raw, message_format):
        """Stores a message or batch and answers, or misbehaves as ordered."""
        fault = self.service.faults.take("message", self.entity.name)
        kind = fault.fault if fault else None
        if kind in ("drop-before-store", "detach-before-store"):
            self._break_off(fault)
            return
        try:
            messages, envelope = self._admit(raw, message_format, fault)
        except Rejected as error:
            self._answer(delivery, error)
            return
        # Its body is the messages themselves.
        around = {key: part for key, part in envelope.to_json().items() if key != "body"} if envelope else None
        for index, message in enumerate(messages):
            batch = {"index": index, "count": len(messages), "envelope": around} if envelope else None
            self.service.record(self, message, self.entity.accept(message), len(raw), batch)
        if kind in ("drop-after-store", "detach-after-store"):
            self._break_off(fault)
        elif kind == "delay-disposition":
            self.connection.later(fault.seconds, self._answer, delivery)
        elif kind != "no-disposition":
            self._answer(delivery)

    def _admit(self, raw, message_format, fault):
        """The messages of a transfer and the envelope around them, if the entity takes them all."""
        limit = self.batch_limit if message_format == BATCH_FORMAT else self.entity.options.max_message_size
        if len(raw) > limit or (fault and fault.fault == "size-exceeded"):
            raise Rejected("amqp:link:message-size-exceeded", f"The received message (delivery-id:0, size:{len(raw)} bytes) exceeds "
                                                              f"the limit ({limit} bytes) currently allowed on the link.")
        if fault and fault.rejects:
            raise Rejected(*fault.error(self.service.resource(self.entity.name)))
        try:
            messages, envelope = unpack(raw, message_format)
        except DecodeError as error:
            raise Rejected("amqp:decode-error", str(error)) from error
        self.entity.check(messages, envelope)
        return messages, envelope

    def _break_off(self, fault):
        if fault.fault.startswith("drop"):
            self.connection.drop()
        else:
            self.connection.detach(self, fault.condition or "amqp:link:detach-forced", fault.description or
                                   f"The link '{self.link.name}' is force detached. Code: publisher(link1).")

    def _answer(self, delivery, error=None):
        if error:
            delivery.local.condition = self.service.condition(error.condition, error.description)
        delivery.update(Delivery.REJECTED if error else Delivery.ACCEPTED)
        delivery.settle()


class Outlet(Node):
    """Messages of a queue or subscription to the client, locked until settled or removed when sent."""

    right = "Listen"

    def __init__(self, *args):
        super().__init__(*args)
        filters = self.link.remote_source.filter
        filters.rewind()
        wanted = filters.get_object() if filters.next() else {}
        self.sessionful = SESSION_FILTER in wanted
        session_id = wanted.get(SESSION_FILTER)
        self.session_id = session_id.value if isinstance(session_id, Described) else session_id
        self.keep = self.link.remote_snd_settle_mode != Link.SND_SETTLED
        self.waits_until = self.last_used + self._timeout()
        self.active = False
        self.unsettled = {}

    def _timeout(self):
        return (self.link.remote_properties or {}).get("com.microsoft:timeout", SESSION_WAIT * 1000) / 1000

    def open(self):
        requires = self.entity.options.requires_session
        if requires and not self.sessionful:
            raise Rejected("amqp:not-allowed", "It is not possible for an entity that requires sessions to create a "
                                               "non-sessionful message receiver.")
        if self.sessionful and not requires:
            raise Rejected("amqp:not-allowed", "A sessionful message receiver cannot be created on an entity that does not "
                                               "require sessions.")
        if requires and not self._hold_session():
            return
        self.active = True
        super().open()
        if requires:
            self.link.source.filter.clear()
            self.link.source.filter.put_dict({symbol(SESSION_FILTER): self.session_id})
        self.entity.receivers.append(self)

    def _hold_session(self):
        """False while no session is free: the attach stays unanswered, as the service does."""
        if self.session_id is None:
            self.session_id = self.entity.next_session()
            if self.session_id is None:
                if self.service.clock.now() >= self.waits_until:
                    raise Rejected("com.microsoft:timeout", "The operation did not complete within the allotted timeout.")
                return False
        session = self.entity.session(self.session_id)
        if self.entity.held(session):
            raise Rejected("com.microsoft:session-cannot-be-locked",
                           f"The requested session '{self.session_id}' cannot be accepted. It may be locked by another receiver.")
        session.holder, session.locked_until = self, self.service.clock.now() + self.entity.options.lock_seconds
        self.link.properties = {"com.microsoft:locked-until-utc": dotnet_ticks(session.locked_until)}
        return True

    @property
    def session_lost(self):
        return self.active and self.sessionful and not self.entity.held(self.entity.session(self.session_id))

    def closed(self):
        if self in self.entity.receivers:
            self.entity.receivers.remove(self)
        if self.active and self.sessionful:
            session = self.entity.session(self.session_id)
            if session.holder is self:
                session.holder = None
            for stored in list(self.unsettled.values()):
                if stored.lock:
                    self.entity.release(stored)
        self.active = False

    def pump(self):
        if not self.active:
            return
        while self.link.credit > 0:
            stored = self.entity.take(self.session_id, self.keep)
            if not stored:
                break
            token = stored.lock or new_token()
            delivery = self.link.delivery(tag(token))
            self.link.send(stored.encode())
            self.link.advance()
            if self.keep:
                delivery.lock = token
                self.unsettled[token] = stored
            else:
                delivery.settle()
            self.used()
        if self.link.drain_mode:
            self.link.drained()
        self.connection.flush_soon()

    def on_delivery(self, delivery):
        state = delivery.remote_state
        if not delivery.updated or not (state or delivery.settled):
            return
        self.used()
        try:
            if state:
                self._settle(delivery.lock, state, delivery.remote)
                delivery.update(state)
        except Rejected as error:
            delivery.local.condition = self.service.condition(error.condition, error.description)
            delivery.update(Delivery.REJECTED)
        delivery.settle()

    def _settle(self, token, state, remote):
        if self.session_lost:
            raise Rejected("com.microsoft:session-lock-lost", "The session lock has expired on the MessageSession.")
        stored = self.entity.locked(token)
        self.unsettled.pop(token, None)
        if state == Delivery.ACCEPTED:
            self.entity.complete(stored)
        elif state == Delivery.RELEASED:
            self.entity.release(stored, failed=False)
        elif state == Delivery.MODIFIED and remote.undeliverable:
            self.entity.defer(stored)
        elif state == Delivery.MODIFIED:
            self.entity.release(stored)
        elif state == Delivery.REJECTED:
            info = remote.condition.info if remote.condition else None
            info = {str(key): value for key, value in (info or {}).items()}
            self.entity.bury(stored, info.get("DeadLetterReason"), info.get("DeadLetterErrorDescription"))


class Requests(Node):
    """Requests of `$cbs` or of an entity's `$management`; `handle(node, message)` gives the reply."""

    def __init__(self, connection, link, address, entity, handle):
        super().__init__(connection, link, address, entity)
        self.handle = handle

    def open(self):
        super().open()
        self.link.flow(REQUEST_CREDIT)

    def on_delivery(self, delivery):
        if not delivery.readable or delivery.partial:
            return
        raw = bytes(self.link.recv(delivery.pending) or b"")
        self.link.advance()
        self.connection.formats.next(self.link.name)
        delivery.update(Delivery.ACCEPTED)
        delivery.settle()
        self.link.flow(1)
        self.used()
        request = Message.parse(raw)
        replies = self.connection.replies(self.address, request.properties.get("reply-to"))
        if replies:
            self.handle(self, request, lambda *answer: replies.answer(request, *answer))


class Replies(Node):
    """The way back to the client for the answers of a `Requests` node."""

    def answer(self, request, properties, value=None):
        """Sends a reply; `properties` are its application properties, `value` its body."""
        fields = [None] * 5 + [request.message_id]
        raw = (encode(Described(ulong(PROPERTIES), fields)) + encode(Described(ulong(APPLICATION_PROPERTIES), properties))
               + encode(Described(ulong(VALUE), value)))
        delivery = self.link.delivery(tag(new_token()))
        self.link.send(raw)
        self.link.advance()
        delivery.settle()
        self.used()
        self.connection.flush_soon()

    def on_delivery(self, delivery):
        delivery.settle()


def unpack(raw, message_format):
    """The messages of a transfer, and the envelope if it is a batch."""
    message = Message.parse(raw)
    if message_format != BATCH_FORMAT:
        return [message], None
    if not message.data:
        raise DecodeError("a batch without data sections")
    return [Message.parse(part) for part in message.data], message
