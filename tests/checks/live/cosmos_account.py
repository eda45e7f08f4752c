"""Tests outboxd against a Cosmos DB account or emulator: `dev/checks/test-cosmos`."""
import hashlib
import json
import os
import re
import secrets
import ssl
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import requests
from azure.core.pipeline.transport import RequestsTransport
from azure.cosmos import ContainerProxy, CosmosClient, DatabaseProxy, PartitionKey
from azure.cosmos.exceptions import CosmosHttpResponseError, CosmosResourceNotFoundError
from harness import (
    PREFIX,
    Document,
    Options,
    Outboxd,
    Report,
    Skipped,
    expect,
    expect_check,
    expect_order,
    make_events,
    parse_connection_string,
)

CERTIFICATE = os.environ.get("CERTIFICATE", "")
READ_ONLY_KEY = os.environ.get("READ_ONLY_KEY", "")
CONTROL = "azure.cosmos.throughputControl"


class Fixture:
    """The containers and processes of one case."""

    def __init__(self, cleanup: ExitStack, database: DatabaseProxy, options: Options) -> None:
        self.cleanup, self.database, self.options = cleanup, database, dict(options)

    def create_container(self, *paths: str) -> ContainerProxy:
        """Creates a container with the account's default throughput, which is the lowest."""
        key = PartitionKey(list(paths), kind="MultiHash") if len(paths) > 1 else PartitionKey(paths[0])
        container = self.database.create_container(f"{PREFIX}_{secrets.token_hex(2)}", key, default_ttl=-1)
        self.cleanup.callback(self.database.delete_container, container.id)
        return container

    def create_outbox(self, events: list[Document], *paths: str) -> None:
        self.outbox = self.create_container(*paths or ["/OrderId"])
        self.options["azure.cosmos.source.containers.includedList"] = self.outbox.id
        for event in events:
            self.outbox.create_item(event)

    def query(self, condition: str = "") -> list[Document]:
        return list(self.outbox.query_items(f"SELECT * FROM c {condition}", enable_cross_partition_query=True))

    def start(self) -> Outboxd:
        return Outboxd(self.cleanup, "run", self.options)

    def deliver(self, outboxd: Outboxd, events: list[Document]) -> None:
        """Checks that the instance sends and marks exactly these events, and stops it."""
        outboxd.wait_until("every event is sent", lambda: outboxd.output().count("\n") >= len(events))
        outboxd.wait_until("every event is marked", lambda: not self.query("WHERE c.Published = false"))
        outboxd.stop()
        expect_order(re.findall(r'headers=\[id:"?(.*?)"?, eventType', outboxd.output()), events)


def check_passes_and_changes_nothing(fixture: Fixture) -> None:
    fixture.create_outbox(make_events(1, 1))
    before = fixture.query()
    expect_check(fixture.options, [0], "The credentials permit marking events")
    expect(fixture.query(), before, "documents after check")


def check_reports_a_missing_container(fixture: Fixture) -> None:
    expect_check(fixture.options | {"azure.cosmos.source.containers.includedList": f"{PREFIX}_missing"}, [3], "does not exist")


def check_reports_a_wrong_key(fixture: Fixture) -> None:
    options = {"azure.cosmos.source.containers.includedList": f"{PREFIX}_missing", "azure.cosmos.account.key": "d3Jvbmc="}
    expect_check(fixture.options | options, [3], "authentication with Cosmos DB failed")


def check_reports_a_read_only_key(fixture: Fixture) -> None:
    if not READ_ONLY_KEY:
        raise Skipped("READ_ONLY_KEY is not set")
    fixture.create_outbox(make_events(1, 1))
    expect_check(fixture.options | {"azure.cosmos.account.key": READ_ONLY_KEY}, [3], "cannot mark events")


def backlog_is_sent_in_order_and_marked_within_a_budget(fixture: Fixture) -> None:
    # The budget also makes the pages smaller than the backlog.
    fixture.options |= {f"{CONTROL}.enabled": "true", f"{CONTROL}.targetThroughput": "150", f"{CONTROL}.priorityLevel": "Low"}
    fixture.options["outboxd.poll.keep.days"] = "7"
    events = make_events(80, 5)
    fixture.create_outbox(events[::-1])
    fixture.deliver(fixture.start(), events)
    marks = {(event.get("ttl"), bool(event["PublishedAt"])) for event in fixture.query("WHERE c.Published = true")}
    expect(marks, {(7 * 24 * 60 * 60, True)}, "ttl and presence of PublishedAt")


def threshold_follows_the_provisioned_throughput(fixture: Fixture) -> None:
    fixture.create_outbox(make_events(1, 1))
    try:
        throughput = fixture.outbox.get_throughput().offer_throughput
    except (CosmosHttpResponseError, IndexError):
        throughput = None
    if not throughput:
        raise Skipped("the container has no provisioned throughput")
    options = fixture.options | {f"{CONTROL}.enabled": "true", f"{CONTROL}.targetThroughputThreshold": "0.5"}
    expect_check(options, [0], f"The budget is {throughput // 2} request units")


def unusual_ids_and_a_hierarchical_key_are_marked(fixture: Fixture) -> None:
    names = ["a b", "a+b", "a:b@c", "Köln", "a=b&c"]
    events = [event | {"id": name, "tenant": {"id": "Zoë 😀"}} for event, name in zip(make_events(len(names), 2), names)]
    fixture.create_outbox(events, "/tenant/id", "/Type", "/OrderId")
    fixture.deliver(fixture.start(), events)


def document_near_the_size_limit_is_marked(fixture: Fixture) -> None:
    fixture.create_outbox([])
    [event] = make_events(1, 1)
    for margin in (0, 50, 100, 200, 400, 800, 1600, 100_000):
        event["Padding"] = ""
        event["Padding"] = "x" * (2 * 1024 * 1024 - len(json.dumps(event)) - margin)
        try:
            fixture.outbox.create_item(event)
            break
        except CosmosHttpResponseError as error:
            if error.status_code != 413:
                raise
    else:
        raise Skipped("the size limit is below 2 MB")
    fixture.deliver(fixture.start(), [event])


def comparison_across_types_has_no_result(fixture: Fixture) -> None:
    """outboxd's own evaluation of conditions assumes this, as Microsoft documents it."""
    fixture.create_outbox([event | {"status": status} for event, status in zip(make_events(3, 1), [None, 0, "NEW"])])
    for condition in ("c.status != 'SENT'", "NOT (c.status = 'SENT')"):
        expect([event["status"] for event in fixture.query(f"WHERE {condition}")], ["NEW"], f"states for which {condition}")


def standby_takes_over(fixture: Fixture) -> None:
    first, second = ([event] for event in make_events(2, 1))
    fixture.create_outbox(first)
    active = fixture.start()
    active.wait_until("the first instance publishes", active.output)
    standby = fixture.start()
    standby.wait_until("the second instance has started", lambda: "Polling " in standby.log())
    fixture.deliver(active, first)
    fixture.outbox.create_item(second[0])
    fixture.deliver(standby, second)


def lease_can_be_stored_in_another_container(fixture: Fixture) -> None:
    events = make_events(1, 1)
    fixture.create_outbox(events)
    fixture.options["outboxd.cosmos.lease.container"] = fixture.create_container("/id").id
    fixture.deliver(fixture.start(), events)
    expect(len(fixture.query()), 1, "number of documents among the events")


CASES = [check_passes_and_changes_nothing, check_reports_a_missing_container, check_reports_a_wrong_key, check_reports_a_read_only_key,
         backlog_is_sent_in_order_and_marked_within_a_budget, threshold_follows_the_provisioned_throughput,
         unusual_ids_and_a_hierarchical_key_are_marked, document_near_the_size_limit_is_marked, standby_takes_over,
         comparison_across_types_has_no_result, lease_can_be_stored_in_another_container]


class PinningAdapter(requests.adapters.HTTPAdapter):
    """Trusts exactly the certificate in CERTIFICATE, as outboxd does."""

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        content = Path(CERTIFICATE).read_bytes()
        pem = re.search(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", content, re.DOTALL)
        der = ssl.PEM_cert_to_DER_cert(pem[0].decode()) if pem else content
        super().init_poolmanager(*arguments, assert_fingerprint=hashlib.sha256(der).hexdigest(), **options)

    def cert_verify(self, conn: Any, url: Any, verify: Any, cert: Any) -> None:
        """The fingerprint replaces the verification of the chain."""
        super().cert_verify(conn, url, False, cert)


def connect(endpoint: str, key: str) -> CosmosClient:
    session = requests.Session()
    if CERTIFICATE:
        session.mount("https://", PinningAdapter())
    # An emulator in a container advertises an address that cannot be reached from outside.
    return CosmosClient(endpoint, key, transport=RequestsTransport(session=session), enable_endpoint_discovery=False)


def remove_database(client: CosmosClient) -> None:
    with suppress(CosmosResourceNotFoundError):
        client.delete_database(PREFIX)


def main() -> None:
    fields = parse_connection_string(os.environ["URL"])
    endpoint, key = fields.get("accountendpoint"), fields.get("accountkey")
    if not endpoint or not key:
        sys.exit("test-cosmos: URL must contain AccountEndpoint and AccountKey; see dev/checks/test-cosmos --help")
    host = urlsplit(endpoint).hostname or ""
    report = Report("Cosmos DB", [key, READ_ONLY_KEY, host, host.partition(".")[0] if ".azure." in host else ""])
    options = {"azure.cosmos.account.endpoint": endpoint, "azure.cosmos.account.key": key, "azure.cosmos.source.database.name": PREFIX,
               "outboxd.cosmos.certificate": CERTIFICATE and str(Path(CERTIFICATE).resolve()), "outboxd.sink.type": "stdout"}
    with report.session() as cleanup:
        client = cleanup.enter_context(connect(endpoint, key))
        # A request that times out may still create the database.
        cleanup.callback(remove_database, client)
        database = client.create_database(PREFIX)
        report.run(CASES, lambda cleanup: Fixture(cleanup, database, options))


if __name__ == "__main__":
    main()
