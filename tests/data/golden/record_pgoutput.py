"""Writes pgoutput.jsonl and pgoutput-avro.jsonl: what PostgreSQL sends for the recordings. See README.md."""

import base64
import json
import os
from pathlib import Path
from typing import Any

import psycopg

GOLDEN = Path(__file__).parent
# The loop decides these cases, not the translator.
DECIDED_BY_LOOP = ("delete", "insert-", "publication-", "truncate", "update-")
# Kafka or its client decides these.
DECIDED_BY_KAFKA = ("partition-", "timestamp-before-1970", "timestamp-epoch", "timestamp-future", "timestamp-infinity")
# The schema registry decides these.
DECIDED_BY_REGISTRY = ("expand-invalid-name", "expand-references", "framing-")
MAX_CASE_BYTES = 64 * 1024
FIRST_USER_OID = 16384
COLUMNS = """
    SELECT attname, atttypid, atttypmod, attnotnull, attnum = ANY (coalesce(conkey, '{}')), pg_get_expr(adbin, adrelid)
    FROM pg_attribute
    LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
    LEFT JOIN pg_constraint ON conrelid = attrelid AND contype = 'p'
    WHERE attrelid = to_regclass('outbox') AND attnum > 0 AND NOT attisdropped ORDER BY attnum"""
MESSAGES = """
    SELECT data FROM pg_logical_slot_get_binary_changes(
        'golden', NULL, NULL, 'proto_version', '1', 'publication_names', 'golden', 'messages', 'true')"""


def execute(session: psycopg.Connection, statements: list[str | list[str]]) -> None:
    for statement in statements:
        session.execute(statement if isinstance(statement, str) else ";\n".join(["BEGIN", *statement, "COMMIT"]))


def needs_servers(recording: dict[str, Any]) -> bool:
    """Returns whether the case shows more than the translation of a stream."""
    if recording["name"].startswith(DECIDED_BY_LOOP + DECIDED_BY_KAFKA) or recording["topics"] or recording.get("sql_errors"):
        return True
    if recording.get("subjects_before") or recording["name"].startswith(DECIDED_BY_REGISTRY):
        return True
    # Existing rows need a snapshot, and the recorder has its own schema and publication.
    setup = json.dumps(recording["setup"]).lower()
    return any(word in setup for word in ("insert ", "schema ", "publication"))


def record(session: psycopg.Connection, recording: dict[str, Any]) -> dict[str, Any] | None:
    """Returns None if the case is large, or needs more from the catalog than the columns of one unchanging table."""
    session.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    execute(session, recording["setup"])
    columns = session.execute(COLUMNS).fetchall()
    session.execute("SELECT pg_create_logical_replication_slot('golden', 'pgoutput')")
    execute(session, recording["statements"])
    messages = [base64.b64encode(data).decode() for (data,) in session.execute(MESSAGES)]
    session.execute("SELECT pg_drop_replication_slot('golden')")
    has_other_tables = session.execute("SELECT 1 FROM pg_publication_tables WHERE tablename <> 'outbox'").fetchall()
    has_user_types = any(column[1] >= FIRST_USER_OID for column in columns)
    is_large = sum(map(len, messages)) > MAX_CASE_BYTES
    if is_large or has_other_tables or has_user_types or columns != session.execute(COLUMNS).fetchall():
        return None
    return {"name": recording["name"], "columns": columns, "messages": messages}


def store(session: psycopg.Connection, directory: str, file: str) -> None:
    lines = []
    for path in sorted(GOLDEN.glob(f"{directory}/*.json")):
        recording = json.loads(path.read_text())
        if not needs_servers(recording) and (stored := record(session, recording)):
            lines.append(json.dumps(stored) + "\n")
    (GOLDEN / file).write_text("".join(lines))


def main() -> None:
    address = f"postgres://postgres:postgres@localhost:{os.environ['OUTBOXD_TEST_PG_PORT']}"
    with psycopg.connect(address, autocommit=True, prepare_threshold=None) as session:
        session.execute("CREATE PUBLICATION golden FOR ALL TABLES")
        store(session, "recordings", "pgoutput.jsonl")
        store(session, "avro", "pgoutput-avro.jsonl")


if __name__ == "__main__":
    main()
