"""Submits the claims that the arguments name, with the manual's Django function."""
import sys
from decimal import Decimal
from importlib import import_module

import django
from django.db import DatabaseError

django.setup()
models = import_module("claims.models")
for claim_id in sys.argv[1:]:
    try:
        models.submit_claim(claim_id, Decimal("1250.50"), "USD")
    except DatabaseError as error:
        print(f"failed {claim_id}: {error}")
