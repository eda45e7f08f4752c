"""Checks that a PostgreSQL server's log shows each statement in src/source/{postgres,sql}; see dev/test."""

import re
import sys
from pathlib import Path

from templates import Template, collapse_whitespace, find_templates

ROOT = Path(__file__).resolve().parents[3]
SOURCES = ["source/postgres/**/*.rs", "source/sql/**/*.rs"]
KEYWORDS = "ALTER|BEGIN|CLOSE|COMMENT|CREATE|DECLARE|DELETE|DO|DROP|FETCH|GRANT|INSERT|LISTEN|LOCK|SELECT|SET|UPDATE|WITH"
# The further lines of a log entry start with a tab.
COMPLETED = re.compile(r"LOG:  duration: \S+ ms  (?:statement|execute [^:]+): (.*(?:\n\t.*)*)")
# Fragments of the statements that need not run, by reason.
EXEMPT = [
    # Row filters need PostgreSQL 15.
    "SELECT name, pg_catalog.pg_get_expr(r.prqual",
    # The setting synchronized_standby_slots needs PostgreSQL 17.
    "WITH preceding AS",
    # Only the statistics of PostgreSQL 15 and later are worth waiting for.
    "pg_catalog.split_part(l.virtualxid",
    # Only the other databases can have rows whose order is unknown.
    "SELECT 1 AS delivered FROM",
    "HAVING COUNT(*) > 1",
    # Only printed, as a suggested fix.
    "DISABLE ROW LEVEL SECURITY",
    # Part of the Rust API, but not called by outboxd.
    "FROM outboxd_written",
    "SELECT '')",
    # Whether a lease is renewed between two claims depends on timing.
    "SET expires_at = {} WHERE instance = ' {} '",
]


def list_required() -> list[Template]:
    found = find_templates(ROOT, SOURCES, KEYWORDS)
    return [it for it in found if not any(fragment in " {} ".join(it.parts) for fragment in EXEMPT)]


def main(log: str) -> list[str]:
    statements = [collapse_whitespace(text) + ";" for text in set(COMPLETED.findall(log))]
    templates = list_required()
    missed = [it for it in templates if not any(map(it.matches, statements))]
    print(f"{len(templates) - len(missed)} of {len(templates)} statements ran; {len(EXEMPT)} more are exempt")
    return [f"{it.location}: this statement did not run; list a test that runs it under [every-postgres]" for it in missed]


if __name__ == "__main__":
    sys.exit("\n".join(main(Path(sys.argv[1]).read_text(errors="replace"))) or None)
