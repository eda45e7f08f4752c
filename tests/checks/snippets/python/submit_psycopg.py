"""Submits the claims that the arguments name, with the manual's psycopg function."""
# The snippet uses these imports, and defines `submit_claim`.
# ruff: noqa: F401, F821
import os
import sys
import uuid
from decimal import Decimal

import psycopg
from psycopg.types.json import Jsonb

# snippet: psycopg

with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as connection:
    for claim_id in sys.argv[1:]:
        try:
            submit_claim(connection, claim_id, Decimal("1250.50"), "USD")  # type: ignore[name-defined]
        except psycopg.DatabaseError as error:
            print(f"failed {claim_id}: {error}")
