"""Databases, containers and their documents, in memory."""
import base64
import copy
import hashlib
import heapq
import json
import struct
import uuid
from dataclasses import dataclass, field
from itertools import islice
from operator import itemgetter

from .errors import Refused
from .index import START, Index, Indexing
from .query import UNDEFINED, parse

LARGEST = 2 * 1024 * 1024
MOST_OPERATIONS = 100
MOST_PATCHES = 10
MOST_INDEXES = 16


@dataclass
class Range:
    """Has the keys whose hash, a number below 65,536, lies in `begin` to `end`."""

    id: str
    begin: int
    end: int
    parents: list = field(default_factory=list)
    writes: int = 0
    documents: dict = field(default_factory=dict)
    """By partition key and id."""
    indexes: dict = field(default_factory=dict)
    """Of the latest queries."""

    def as_json(self):
        def edge(number):
            return f"{number:04X}" if 0 < number < 65536 else "FF" if number else ""
        return {"id": self.id, "minInclusive": edge(self.begin), "maxExclusive": edge(self.end), "parents": self.parents,
                "status": "online", "_rid": "r", "ridPrefix": int(self.id), "throughputFraction": 1}

    @property
    def session(self):
        return f"{self.id}:-1#{self.writes}"

    def put(self, place, document):
        """Replaces what is in this place; with `None` nothing is there any more."""
        before = self.documents.pop(place, None)
        if document:
            self.documents[place] = document
        for index in self.indexes.values():
            index.replace(before, document)

    def index(self, query):
        self.indexes[query] = self.indexes.pop(query, None) or Index(query, self.documents.values())
        if len(self.indexes) > MOST_INDEXES:
            del self.indexes[next(iter(self.indexes))]
        return self.indexes[query]


def key_text(key):
    """Of a partition key, which is a list of the values that the document has under the container's paths."""
    return json.dumps(key)


class Container:
    def __init__(self, link, path, ranges, ttl, clock):
        self.link, self.paths, self.ttl, self.clock = link, path.split("+"), ttl, clock
        edges = [65536 * number // ranges for number in range(ranges + 1)]
        self.ranges = [Range(str(number), *edges[number:number + 2]) for number in range(ranges)]
        self.last, self.indexing = 0, Indexing()

    def settings(self):
        key = {"paths": self.paths, "kind": "Hash" if len(self.paths) == 1 else "MultiHash", "version": 2}
        found = {"id": self.link.split("/")[-1], "partitionKey": key, "_rid": "AAAAAAAAAAA=", "_self": self.link, "_etag": '"0"',
                 "_ts": 0, "indexingPolicy": {"indexingMode": "consistent", "automatic": True}}
        return found | ({"defaultTtl": self.ttl} if self.ttl is not None else {})

    def split(self):
        """Each range becomes two."""
        last = max(int(one.id) for one in self.ranges)
        halves = []
        for one in self.ranges:
            middle = (one.begin + one.end) // 2
            for begin, end in ((one.begin, middle), (middle, one.end)):
                last += 1
                halves.append(Range(str(last), begin, end, [*one.parents, one.id], one.writes))
        before, self.ranges = self.ranges, halves
        for one in before:
            for place, document in one.documents.items():
                self.range_of(place[0]).put(place, document)

    def merge(self) -> None:
        """All ranges become one."""
        before = self.ranges
        name = str(max(int(one.id) for one in before) + 1)
        self.ranges = [Range(name, 0, 65536, [one.id for one in before], max(one.writes for one in before))]
        for one in before:
            self.ranges[0].documents.update(one.documents)

    def range_of(self, key):
        """`key` is its text."""
        number = int.from_bytes(hashlib.sha256(key.encode()).digest()[:2], "big")
        return next(one for one in self.ranges if one.begin <= number < one.end)

    def range(self, name):
        found = next((one for one in self.ranges if one.id == name), None)
        if not found:
            raise Refused(410, "Gone", "The requested resource is no longer available at the server.", 1002)
        return found

    def key(self, document):
        """Where a property is missing, the client sends an empty object."""
        def value(path):
            found = document
            for name in path.strip("/").split("/"):
                found = found.get(name, {}) if isinstance(found, dict) else {}
            return found
        return [value(path) for path in self.paths]

    def is_expired(self, document):
        ttl = document.get("ttl", self.ttl)
        return self.ttl is not None and ttl not in (None, -1) and document["_ts"] + ttl <= self.clock()

    def get(self, key, name):
        key = key_text(key)
        found = self.range_of(key).documents.get((key, name))
        if not found or self.is_expired(found):
            raise Refused(404, "NotFound", f"Entity with the specified id does not exist in the system. {self.link}")
        return found

    def put(self, key, document, before=None):
        if not isinstance(document.get("id"), str) or not document["id"] or set(document["id"]) & set("/\\?#"):
            raise Refused(400, "BadRequest", "The input content is invalid because the required properties - 'id; ' - are missing")
        if self.key(document) != key:
            raise Refused(400, "BadRequest", "PartitionKey extracted from document doesn't match the one specified in the header.", 1001)
        ttl = document.get("ttl", -1)
        if "ttl" in document and (not isinstance(ttl, int) or isinstance(ttl, bool) or ttl == 0 or ttl < -1):
            raise Refused(400, "BadRequest", "The input ttl is invalid. Ensure to provide a nonzero positive integer or -1.")
        if len(json.dumps({name: value for name, value in document.items() if not name.startswith("_")})) > LARGEST:
            raise Refused(413, "RequestEntityTooLarge", "Request size is too large")
        place = key_text(key), document["id"]
        one = self.range_of(place[0])
        one.writes += 1
        if before:
            rid = before["_rid"]
        else:
            self.last += 1
            rid = base64.b64encode(bytes(8) + struct.pack("<Q", self.last), b"+-").decode()
        stored = {name: value for name, value in document.items() if not name.startswith("_")} | {
            "_rid": rid, "_self": f"{self.link}/docs/{rid}/", "_etag": f'"{uuid.uuid4()}"', "_attachments": "attachments/",
            "_ts": int(self.clock())}
        one.put(place, stored)
        return stored

    def operate(self, key, operation):
        """One operation on a document with this key; the status and the document."""
        kind, body = operation["operationType"], operation.get("resourceBody") or {}
        name = operation.get("id") or body.get("id")
        try:
            before = self.get(key, name)
        except Refused:
            if kind not in ("Create", "Upsert"):
                raise
            before = None
        if before and kind == "Create":
            raise Refused(409, "Conflict", "Entity with the specified id already exists in the system.")
        match = operation.get("ifMatch")
        if match not in (None, "*") and before and match != before["_etag"]:
            raise Refused(412, "PreconditionFailed", "One of the specified pre-condition is not met")
        if kind == "Read":
            return 200, before
        if kind == "Delete":
            one = self.range_of(key_text(key))
            one.writes += 1
            one.put((key_text(key), name), None)
            return 204, None
        if kind == "Patch":
            body = patched(before, body)
        return 200 if before else 201, self.put(key, body, before)

    def batch(self, key, operations):
        """All operations or none; a result for each."""
        if len(operations) > MOST_OPERATIONS:
            raise Refused(400, "BadRequest", f"Batch request has more operations than what is supported: {MOST_OPERATIONS}.")
        text, results = key_text(key), []
        one = self.range_of(text)
        places = {(text, operation.get("id") or (operation.get("resourceBody") or {}).get("id")) for operation in operations}
        before = {place: one.documents.get(place) for place in places}
        for operation in operations:
            try:
                status, document = self.operate(key, operation)
                results.append({"statusCode": status, "requestCharge": 6.29, "eTag": (document or {}).get("_etag"),
                                "resourceBody": document})
            except Refused as refused:
                for place, document in before.items():
                    one.put(place, document)
                failed = [{"statusCode": 424, "requestCharge": 0} for _ in operations]
                failed[len(results)] = {"statusCode": refused.status, "subStatusCode": refused.substatus, "requestCharge": 1.24}
                return 207, failed
        return 200, results

    def query(self, ranges, key, query, most, continuation):
        """A page, and where the next one begins."""
        self.indexing.check(query)
        if self.indexing.empty_pages and not continuation:
            return [], START
        last = None
        if continuation and continuation != START:
            rank_of_last, serial_of_last = json.loads(base64.b64decode(continuation))
            last = tuple(rank_of_last), serial_of_last
        found = heapq.merge(*(one.index(query).after(last) for one in ranges), key=itemgetter(0), reverse=query.descends)
        found = (it for it in found if not self.is_expired(it[1]) and (key is UNDEFINED or self.key(it[1]) == key))
        if query.counts:
            return [sum(1 for _ in found)], None
        found = list(islice(found, most + 1))
        page = found[:most]
        more = base64.b64encode(json.dumps(page[-1][0]).encode()).decode() if len(found) > most else None
        return [document for _, document in page], more


def patched(document, patch):
    """A copy with the changes of a patch."""
    condition, changes = patch.get("condition"), patch["operations"]
    if condition and parse(f"select * {condition}").where(document) is not True:
        raise Refused(412, "PreconditionFailed", "One of the specified pre-condition is not met")
    if len(changes) > MOST_PATCHES:
        raise Refused(400, "BadRequest", f"The number of patch operations can't exceed '{MOST_PATCHES}'.")
    document = copy.deepcopy(document)
    for number, change in enumerate(changes, 1):
        *parents, name = [part.replace("~1", "/").replace("~0", "~") for part in change["path"].split("/")[1:]]
        place = document
        for parent in parents:
            place = place.get(parent) if isinstance(place, dict) else None
        operation = change["op"]
        if not isinstance(place, dict) or operation in ("replace", "remove") and name not in place:
            raise Refused(400, "BadRequest", f"For Operation({number}): {operation.title()} Operation can only be performed when the "
                                             "path exists. Learn more: https://aka.ms/cosmosdbpatchdocs")
        if operation == "remove":
            del place[name]
        elif operation == "incr":
            place[name] = place.get(name, 0) + change["value"]
        elif operation in ("add", "set", "replace"):
            place[name] = change["value"]
        else:
            raise Refused(400, "BadRequest", f"For Operation({number}): the mock does not support {operation}.")
    return document
