"""A dispatcher as people write it by hand, on Microsoft's client. `dev/servers/cosmos compare` measures it beside outboxd."""
import sys
import time
from datetime import UTC, datetime

from azure.cosmos import CosmosClient

PENDING = "SELECT * FROM c WHERE c.Type = 'OutboxEvent' AND c.Published = false"
PAUSE = 5


def dispatch(container):
    """Sends all events that wait, which for the comparison means that it prints them."""
    pending = container.query_items(PENDING, enable_cross_partition_query=True)
    for event in sorted(pending, key=lambda it: it["CreatedAt"]):
        print(event["id"], event["Payload"], flush=True)
        container.patch_item(event["id"], event["OrderId"], [
            {"op": "replace", "path": "/Published", "value": True},
            {"op": "replace", "path": "/PublishedAt", "value": datetime.now(UTC).isoformat()},
        ])


def main():
    endpoint, key, database, container = sys.argv[1:]
    with CosmosClient(endpoint, key) as client:
        container = client.get_database_client(database).get_container_client(container)
        while True:
            dispatch(container)
            time.sleep(PAUSE)


if __name__ == "__main__":
    main()
