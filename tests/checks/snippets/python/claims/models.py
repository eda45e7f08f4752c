"""The table of claims, and the manual's outbox model and transaction."""
import uuid  # noqa: F401

from django.db import models, transaction  # noqa: F401


class Claim(models.Model):
    id = models.TextField(primary_key=True)
    amount = models.DecimalField(max_digits=12, decimal_places=2)
    currency = models.TextField()

    class Meta:
        db_table = "claims"


# snippet: django
