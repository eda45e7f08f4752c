"""Writes orders and their events through Microsoft's Python SDK, as a shop's service does."""
import argparse
import json
import sys
import time
import uuid
from datetime import UTC, datetime

from azure.core.exceptions import AzureError
from azure.cosmos import CosmosClient

STATES = ["Placed", "Paid", "Shipped", "Delivered"]


def arguments():
    parser = argparse.ArgumentParser(
        prog="dev/servers/cosmos write", description="Writes orders with Microsoft's Python SDK, using one transactional batch for each "
                                             "change and its event. Prints the order id and event id of each change.")
    parser.add_argument("endpoint")
    parser.add_argument("key")
    parser.add_argument("container", help="DATABASE/CONTAINER")
    parser.add_argument("--orders", type=int, default=10)
    parser.add_argument("--name", default="ORD", help="prefix of the order ids")
    parser.add_argument("--first", type=int, default=1, help="number of the first order")
    parser.add_argument("--events", type=int, default=2, help=f"events per order, up to {len(STATES)}")
    parser.add_argument("--pause", type=float, default=0, help="seconds to wait after each change")
    return parser.parse_args()


def event(order, state):
    """An event as the exercise has it."""
    return {"id": str(uuid.uuid4()), "Type": "OutboxEvent", "OrderId": order, "EventType": f"Order{state}",
            "Payload": json.dumps({"orderId": order, "state": state}), "Published": False,
            "CreatedAt": datetime.now(UTC).isoformat(timespec="microseconds").replace("+00:00", "Z"), "PublishedAt": None}


def change(container, order, state):
    """The order and its event are written together, or not at all."""
    written = event(order, state)
    container.execute_item_batch([
        ("upsert", ({"id": order, "Type": "Order", "OrderId": order, "State": state},)),
        ("create", (written,)),
    ], partition_key=order)
    return written


def main():
    options = arguments()
    database, _, name = options.container.partition("/")
    try:
        with CosmosClient(options.endpoint, options.key) as client:
            container = client.get_database_client(database).get_container_client(name)
            for state in STATES[:options.events]:
                for number in range(options.first, options.first + options.orders):
                    order = f"{options.name}-{number:03}"
                    print(order, change(container, order, state)["id"], flush=True)
                    time.sleep(options.pause)
    except AzureError as error:
        sys.exit(f"write: {error}")


if __name__ == "__main__":
    main()
