"""Decodes Avro keys and values with Confluent's deserializer, which gets their schemas from a registry.

    dev/servers/registry read URL FILE

Each line of FILE is a JSON array of a topic, "key" or "value", and the bytes in base64 or null. Prints one
line of JSON for each. Bytes are printed in base64, and decimals, dates and times as text.
"""

import argparse
import base64
import json
from pathlib import Path

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext


def to_text(value: object) -> str:
    return base64.b64encode(value).decode() if isinstance(value, bytes) else str(value)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url")
    parser.add_argument("file", type=Path)
    arguments = parser.parse_args()
    deserialize = AvroDeserializer(SchemaRegistryClient({"url": arguments.url}))
    for line in arguments.file.read_text().splitlines():
        topic, part, encoded = json.loads(line)
        data = None if encoded is None else base64.b64decode(encoded)
        print(json.dumps(deserialize(data, SerializationContext(topic, part)), default=to_text))


if __name__ == "__main__":
    main()
