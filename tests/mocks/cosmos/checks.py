"""Microsoft's Python client must find in the imitation what it finds in the service: `dev/servers/cosmos check`."""
import json
import subprocess
import sys
import unittest
from urllib.request import Request, urlopen

from azure.core import MatchConditions
from azure.cosmos import CosmosClient
from azure.cosmos.exceptions import (
    CosmosAccessConditionFailedError,
    CosmosBatchOperationError,
    CosmosHttpResponseError,
    CosmosResourceNotFoundError,
)
from imitation.access import READ_ONLY_KEY

PENDING = "SELECT * FROM c WHERE c.Type = 'OutboxEvent' AND c.Published = false"


class Checks(unittest.TestCase):
    def setUp(self):
        command = [sys.executable, "-m", "imitation", "shop/orders,ranges=2,ttl=-1", "shop/visits,key=/tenant/id+/OrderId",
                   "shop/small,throughput=20", "--partition-merge"]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.addCleanup(self.process.stdout.close)
        self.addCleanup(self.process.wait)
        self.addCleanup(self.process.terminate)
        self.endpoint, self.key = (self.process.stdout.readline().split(": ")[1].strip() for _ in range(2))
        self.orders = self.open(self.key)

    def open(self, key, container="orders"):
        client = CosmosClient(self.endpoint, key)
        self.addCleanup(client.__exit__)
        return client.get_database_client("shop").get_container_client(container)

    def order(self, path, **what):
        with urlopen(Request(f"{self.endpoint}imitation/{path}", json.dumps(what).encode(), method="POST")):
            pass

    def event(self, name, order="O-1", **more):
        return self.orders.create_item({"id": name, "OrderId": order, "Type": "OutboxEvent", "Published": False} | more)

    def test_a_batch_is_all_or_nothing(self):
        event = {"id": "e-1", "OrderId": "O-1"}
        self.orders.execute_item_batch([("create", (event,)), ("create", (event | {"id": "e-2"},))], partition_key="O-1")
        with self.assertRaises(CosmosBatchOperationError) as failed:
            self.orders.execute_item_batch([("create", (event | {"id": "e-3"},)), ("create", (event,))], partition_key="O-1")
        self.assertEqual((failed.exception.error_index, failed.exception.status_code), (1, 409))
        self.assertEqual([it["id"] for it in self.orders.query_items("SELECT * FROM c", partition_key="O-1")], ["e-1", "e-2"])

    def test_a_patch_needs_its_etag_and_the_exact_name(self):
        event = self.event("e-1")
        publish = [{"op": "replace", "path": "/Published", "value": True}, {"op": "set", "path": "/ttl", "value": 60}]
        match = {"etag": event["_etag"], "match_condition": MatchConditions.IfNotModified}
        self.assertIs(self.orders.patch_item("e-1", "O-1", publish, **match)["Published"], True)
        with self.assertRaises(CosmosAccessConditionFailedError):
            self.orders.patch_item("e-1", "O-1", publish, **match)
        with self.assertRaises(CosmosAccessConditionFailedError):
            self.orders.patch_item("e-1", "O-1", publish, filter_predicate="from c where c.Published = false")
        with self.assertRaises(CosmosHttpResponseError) as failed:
            self.orders.patch_item("e-1", "O-1", [{"op": "replace", "path": "/published", "value": True}])
        self.assertEqual(failed.exception.status_code, 400)
        with self.assertRaises(CosmosResourceNotFoundError):
            self.orders.patch_item("e-2", "O-1", publish)
        self.order("clock", advance=61)
        with self.assertRaises(CosmosResourceNotFoundError):
            self.orders.read_item("e-1", "O-1")

    def test_a_query_finds_the_same_over_all_ranges_and_pages(self):
        for number in range(20):
            self.event(f"e-{number}", f"O-{number}", Published=number % 2 == 0)
        for _ in range(2):
            pages = self.orders.query_items(PENDING, enable_cross_partition_query=True, max_item_count=3)
            self.assertEqual({it["id"] for it in pages}, {f"e-{number}" for number in range(1, 20, 2)})
            # Microsoft's client looks for the new ranges by itself.
            self.order("split")

    def test_a_partition_key_can_have_several_values(self):
        visits = self.open(self.key, "visits")
        for tenant in ("a", "b"):
            visits.create_item({"id": "1", "tenant": {"id": tenant}, "OrderId": "O-1"})
        self.assertEqual(visits.read_item("1", ["b", "O-1"])["tenant"], {"id": "b"})
        with self.assertRaises(CosmosResourceNotFoundError):
            visits.read_item("1", ["c", "O-1"])

    def test_a_wrong_key_is_refused_and_a_busy_server_asked_again(self):
        with self.assertRaises(CosmosHttpResponseError) as failed:
            self.open("d3Jvbmc=").read_item("e-1", "O-1")
        self.assertEqual(failed.exception.status_code, 401)
        self.event("e-1")
        self.order("faults", status=429, substatus=3200, retry_after_ms=10, count=3)
        self.assertEqual(self.orders.read_item("e-1", "O-1")["id"], "e-1")

    def test_a_read_only_key_cannot_write(self) -> None:
        event, orders = self.event("e-1"), self.open(READ_ONLY_KEY)
        self.assertEqual(list(orders.query_items(PENDING, partition_key="O-1")), [event])
        with self.assertRaises(CosmosHttpResponseError) as failed:
            orders.upsert_item(event)
        self.assertEqual(failed.exception.status_code, 401)

    def test_a_query_finds_the_same_after_a_merge(self) -> None:
        names = {self.event(f"e-{number}", f"O-{number}")["id"] for number in range(10)}
        self.order("merge")
        self.assertEqual({it["id"] for it in self.orders.query_items(PENDING, enable_cross_partition_query=True)}, names)

    def test_provisioned_throughput_is_reported_and_throttles(self) -> None:
        small = self.open(self.key, "small")
        self.assertEqual(small.get_throughput().offer_throughput, 20)
        for number in range(12):
            small.create_item({"id": str(number), "OrderId": "O-1"})
        with urlopen(f"{self.endpoint}imitation/requests") as response:
            self.assertIn("POST docs 429", json.load(response)["requests"])


if __name__ == "__main__":
    unittest.main()
