"""An example of an idempotent Azure Service Bus consumer.

Delivery is at least once. If the relay or this consumer crashes, the last few messages can be redelivered
with the same message ids. Three rules make duplicates harmless:

1. Apply the message's changes and record its id in a single database transaction.
2. Skip any message whose id is already recorded.
3. Complete the message only after the transaction commits. A crash between the two steps causes a
   redelivery, which rule 2 skips. In the opposite order, a crash would lose the message.

The tables are defined in sql/processed-events.sql. `make demo DEMO=polling` runs this program, crashes it
between the commit and the completion, and restarts it. It requires the azure-servicebus and psycopg packages,
a connection string in SERVICEBUS_CONNECTION, and the database settings in PGHOST, PGDATABASE and so on.
"""
import argparse
import json
import os
import sys
from decimal import Decimal

import psycopg
from azure.servicebus import ServiceBusClient


def process(database, message):
    """Applies rules 1 and 2. Returns whether the message was new."""
    claim = json.loads(str(message), parse_float=Decimal)
    with database.transaction():
        marked = database.execute(
            "INSERT INTO processed_events (consumer, event_id) VALUES ('payments', %s) ON CONFLICT DO NOTHING",
            [message.message_id])
        if marked.rowcount == 0:
            return False
        # Put your business logic here, in the same transaction.
        if message.subject == "ClaimApproved":
            database.execute(
                "INSERT INTO claim_totals (currency, claims, amount) VALUES (%s, 1, %s) "
                "ON CONFLICT (currency) DO UPDATE SET claims = claim_totals.claims + 1, "
                "amount = claim_totals.amount + excluded.amount",
                [claim["currency"], claim["amount"]])
    return True


def main():
    parser = argparse.ArgumentParser(description="Sums the approved claims, counting each exactly once.")
    parser.add_argument("--wait", type=float, default=5, help="exit after this many idle seconds")
    parser.add_argument("--crash-at", type=int, metavar="N",
                        help="crash after committing the Nth message to the database, before completing it")
    options = parser.parse_args()

    new = handled = 0
    with (psycopg.connect(autocommit=True) as database,
          ServiceBusClient.from_connection_string(os.environ["SERVICEBUS_CONNECTION"]) as bus,
          bus.get_subscription_receiver("claim-events", "payments", max_wait_time=options.wait) as messages):
        for message in messages:
            handled += 1
            if process(database, message):
                new += 1
            else:
                print(f"skipped {message.message_id}: duplicate, already processed")
            if handled == options.crash_at:
                sys.exit(f"crashed on purpose: {message.message_id} was committed to the database but not completed")
            # Rule 3.
            messages.complete_message(message)
    print(f"{handled} messages, of which {new} were new")


if __name__ == "__main__":
    main()
