"""AMQP 1.0 message sections: decoding, re-encoding and a JSON view. Encoding is Qpid Proton's."""
import base64
import random
import uuid
from dataclasses import dataclass, field

from proton import Data, Described, byte, char, float32, int32, short, symbol, timestamp, ubyte, uint, ulong, ushort

BATCH_FORMAT = 0x80013700
"""Message format of a transfer whose data sections are complete messages of their own."""

HEADER, DELIVERY_ANNOTATIONS, MESSAGE_ANNOTATIONS, PROPERTIES, APPLICATION_PROPERTIES = range(0x70, 0x75)
DATA, SEQUENCE, VALUE, FOOTER = range(0x75, 0x79)
SECTION_NAMES = {
    HEADER: "header", DELIVERY_ANNOTATIONS: "delivery-annotations", MESSAGE_ANNOTATIONS: "message-annotations",
    PROPERTIES: "properties", APPLICATION_PROPERTIES: "application-properties",
    DATA: "data", SEQUENCE: "sequence", VALUE: "value", FOOTER: "footer",
}
HEADER_FIELDS = ("durable", "priority", "ttl", "first-acquirer", "delivery-count")
PROPERTY_FIELDS = (
    "message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding",
    "absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id",
)


class DecodeError(ValueError):
    """The bytes are not a well-formed AMQP message."""


def encode(value):
    data = Data()
    data.put_object(value)
    return data.encode()


def decode(raw):
    """The first AMQP value in `raw` and the number of bytes it took."""
    data = Data()
    try:
        used = data.decode(raw)
    except Exception as error:
        raise DecodeError(str(error)) from error
    if used <= 0:
        raise DecodeError("incomplete AMQP value")
    data.rewind()
    data.next()
    return owned(data.get_object()), used


def owned(value):
    """Binary values come as views into memory that the decoder frees: copies them."""
    if isinstance(value, memoryview):
        return value.tobytes()
    if isinstance(value, Described):
        return Described(value.descriptor, owned(value.value))
    if isinstance(value, dict):
        return {key: owned(part) for key, part in value.items()}
    if isinstance(value, list):
        return [owned(part) for part in value]
    return value


def new_token():
    """A lock token. Proton takes the bytes of a delivery's tag as text only, so they are all ASCII."""
    return uuid.UUID(bytes_le=bytes(random.randrange(1, 128) for _ in range(16)))


def tag(token):
    """The name of the delivery that a token locks: the bytes of a GUID as .NET orders them."""
    return token.bytes_le.decode("ascii")


@dataclass
class Message:
    """A bare or annotated message as it came off the wire."""

    sections: list = field(default_factory=list)
    """(section code, value, raw bytes) in wire order."""

    @classmethod
    def parse(cls, raw):
        message, rest = cls(), bytes(raw)
        while rest:
            value, used = decode(rest)
            if not isinstance(value, Described) or int(value.descriptor) not in SECTION_NAMES:
                raise DecodeError("not a message section")
            message.sections.append((int(value.descriptor), value.value, rest[:used]))
            rest = rest[used:]
        if not message.sections:
            raise DecodeError("empty message")
        return message

    def all(self, code):
        return [value for found, value, _ in self.sections if found == code]

    def first(self, code, default=None):
        return next(iter(self.all(code)), default)

    def fields(self, code, names):
        values = self.first(code) or []
        return {name: value for name, value in zip(names, values) if value is not None}

    @property
    def header(self):
        return self.fields(HEADER, HEADER_FIELDS)

    @property
    def properties(self):
        return self.fields(PROPERTIES, PROPERTY_FIELDS)

    @property
    def annotations(self):
        return self.first(MESSAGE_ANNOTATIONS) or {}

    @property
    def application_properties(self):
        return self.first(APPLICATION_PROPERTIES) or {}

    @property
    def data(self):
        return self.all(DATA)

    @property
    def message_id(self):
        return self.properties.get("message-id")

    @property
    def session_id(self):
        return self.properties.get("group-id")

    @property
    def partition_key(self):
        return self.annotations.get("x-opt-partition-key")

    def encode(self, delivery_count, annotations, application_properties=None):
        """The message as a receiver gets it: header and annotations renewed, all else byte for byte as sent."""
        header = self.header
        parts = [encode(Described(ulong(HEADER), [
            header.get("durable"), header.get("priority"), header.get("ttl"), header.get("first-acquirer"),
            uint(delivery_count)]))]
        merged = {symbol(key): value for key, value in self.annotations.items()}
        merged.update({symbol(key): value for key, value in annotations.items()})
        parts.append(encode(Described(ulong(MESSAGE_ANNOTATIONS), merged)))
        rest = [(code, raw) for code, _, raw in self.sections
                if code not in (HEADER, DELIVERY_ANNOTATIONS, MESSAGE_ANNOTATIONS)]
        if application_properties:
            added = encode(Described(ulong(APPLICATION_PROPERTIES),
                                     {**self.application_properties, **application_properties}))
            rest = [(code, raw) for code, raw in rest if code != APPLICATION_PROPERTIES] + [(APPLICATION_PROPERTIES, added)]
            rest.sort(key=lambda part: part[0])
        return b"".join(parts + [raw for _, raw in rest])

    def to_json(self):
        """Plain values for comparing, and under `types` the AMQP type of every field, map entry and body."""
        types = {}
        view = {}
        for code, names in ((HEADER, HEADER_FIELDS), (PROPERTIES, PROPERTY_FIELDS)):
            if self.all(code):
                view[SECTION_NAMES[code]] = self._map(SECTION_NAMES[code], self.fields(code, names), types)
        for code in (DELIVERY_ANNOTATIONS, MESSAGE_ANNOTATIONS, APPLICATION_PROPERTIES, FOOTER):
            if self.all(code):
                view[SECTION_NAMES[code]] = self._map(SECTION_NAMES[code], self.first(code) or {}, types)
        body = next((code for code in (DATA, SEQUENCE, VALUE) if self.all(code)), None)
        if body:
            view["body"] = {SECTION_NAMES[body]: [plain(part) for part in self.all(body)]}
            if body == VALUE:
                types["body"] = type_name(self.first(VALUE))
        view["types"] = types
        return view

    @staticmethod
    def _map(section, values, types):
        types.update({f"{section}.{key}": type_name(value) for key, value in values.items()})
        return {str(key): plain(value) for key, value in values.items()}


def plain(value):
    """A JSON value; binary is shown as text when it is UTF-8, else as {"base64": ...}."""
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            return {"base64": base64.b64encode(value).decode()}
    if isinstance(value, Described):
        return {"descriptor": plain(value.descriptor), "value": plain(value.value)}
    if isinstance(value, dict):
        return {str(plain(key)): plain(part) for key, part in value.items()}
    if isinstance(value, (list, tuple)):
        return [plain(part) for part in value]
    if isinstance(value, uuid.UUID):
        return str(value)
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    return getattr(value, "elements", None) and [plain(part) for part in value.elements] or str(value)


_TYPE_NAMES = [
    (bool, "boolean"), (symbol, "symbol"), (char, "char"), (str, "string"), (ubyte, "ubyte"), (ushort, "ushort"),
    (uint, "uint"), (ulong, "ulong"), (byte, "byte"), (short, "short"), (int32, "int"), (timestamp, "timestamp"),
    (int, "long"), (float32, "float"), (float, "double"), (uuid.UUID, "uuid"),
    (bytes, "binary"), (dict, "map"), (list, "list"),
]


def type_name(value):
    if value is None:
        return "null"
    return next((name for kind, name in _TYPE_NAMES if isinstance(value, kind)), type(value).__name__)
