"""Runs the manual's consumer, with the brokers and the database URL that the arguments name."""
# The snippet uses these imports, and defines `consume`.
# ruff: noqa: F401, F821
import json
import logging
import sys
from contextlib import closing

import psycopg
from confluent_kafka import Consumer, KafkaError, KafkaException

# snippet: consumer

consume(*sys.argv[1:])  # type: ignore[name-defined]
