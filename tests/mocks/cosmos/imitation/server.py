"""Requests and their answers."""
import asyncio
import json
import time
import uuid
from collections import Counter
from dataclasses import asdict
from email.utils import formatdate
from urllib.parse import unquote

from aiohttp import web

from . import resources
from .errors import Refused
from .faults import Fault, Faults
from .index import Indexing
from .query import UNDEFINED, parse
from .store import Container, key_text
from .throughput import Throttled, Throughput

READ, WRITE, QUERY, OF_A_DOCUMENT = 1.0, 6.29, 2.3, 0.03
"""Request units: about what Microsoft says of small documents."""


class Server:
    def __init__(self, access):
        self.access, self.faults, self.ahead = access, Faults(), 0
        self.databases, self.containers = set(), {}
        self.requests, self.charge, self.endpoint = Counter(), 0.0, None
        self.throughputs, self.priorities, self.has_partition_merge = {}, Counter(), False
        access.now = time.time

    def clock(self):
        return time.time() + self.ahead

    def add(self, text):
        """`DATABASE/CONTAINER` and, after commas, key=/PATH, ranges=N, ttl=SECONDS and throughput=UNITS."""
        name, *settings = text.split(",")
        settings = dict(setting.split("=", 1) for setting in settings)
        database, container = name.split("/")
        self.databases.add(database)
        link, ttl = f"dbs/{database}/colls/{container}", settings.get("ttl")
        if "throughput" in settings:
            self.throughputs[link] = Throughput(int(settings["throughput"]))
        self.containers[link] = Container(link, settings.get("key", "/OrderId"), int(settings.get("ranges", 1)),
                                          int(ttl) if ttl else None, self.clock)

    def container(self, link):
        if link not in self.containers:
            raise Refused(404, "NotFound", f"Owner resource does not exist: {link}", 1003)
        return self.containers[link]

    async def answer(self, request):
        """Any request of Cosmos DB's interface."""
        parts = [unquote(part) for part in request.raw_path.split("?")[0].strip("/").split("/") if part]
        kind = parts[(len(parts) - 1) // 2 * 2] if parts else ""
        link = "/".join(parts if len(parts) % 2 == 0 else parts[:-1])
        body = await request.read()
        fault = self.faults.take(request.method, kind, request.path)
        if fault:
            await asyncio.sleep(fault.seconds)
        throughput = self.throughputs.get("/".join(parts[:4])) if kind == "docs" else None
        self.priorities[request.headers.get("x-ms-cosmos-priority-level", "None")] += 1
        try:
            self.access.check(request, kind, link)
            if self.has_partition_merge and not int(request.headers.get("x-ms-cosmos-sdk-supportedcapabilities", 0)) & 1:
                raise Refused(400, "BadRequest", "The account has partition merge enabled, which this client does not support.")
            if throughput:
                throughput.admit()
            if fault and fault.status != 200 and not fault.after:
                raise Refused(fault.status, str(fault.status), "Fault injected by the mock.", fault.substatus)
            status, found, headers = self.handle(request, parts, kind, link, json.loads(body) if body else None)
            if fault and fault.status != 200:
                raise Refused(fault.status, str(fault.status), "Fault injected by the mock.", fault.substatus)
        except Refused as refused:
            if not refused.status:
                request.transport.abort()
            status, headers = refused.status, {"x-ms-substatus": str(refused.substatus), "x-ms-request-charge": "1"}
            found = {"code": refused.code, "message": refused.message}
            if isinstance(refused, Throttled):
                headers |= {"x-ms-retry-after-ms": str(refused.retry_after_ms), "x-ms-request-charge": "0"}
            if fault and fault.retry_after_ms is not None:
                headers["x-ms-retry-after-ms"] = str(fault.retry_after_ms)
        self.requests[f"{request.method} {kind} {status}"] += 1
        self.charge += float(headers.setdefault("x-ms-request-charge", "1"))
        if throughput:
            throughput.charge(float(headers["x-ms-request-charge"]))
        headers["x-ms-activity-id"] = str(uuid.uuid4())
        if status in (204, 304) or request.headers.get("prefer") == "return=minimal" and status < 300:
            found = None
        headers["date"] = formatdate(self.clock(), usegmt=True)
        return web.Response(status=status or 500, headers=headers, content_type="application/json",
                            text="" if found is None else json.dumps(found))

    def handle(self, request, parts, kind, link, body):
        """Status, body and headers."""
        verb = request.method
        if not parts:
            place = [{"name": "Here", "databaseAccountEndpoint": self.endpoint}]
            return 200, {"id": "imitation", "writableLocations": place, "readableLocations": place, "enableMultipleWriteLocations": False,
                         "userConsistencyPolicy": {"defaultConsistencyLevel": "Session"}, "queryEngineConfiguration": "{}"}, {}
        if kind == "offers":
            return resources.query_offers(self, body)
        if kind in ("dbs", "colls") and verb == "POST":
            return resources.create(self, parts, body, request.headers.get("x-ms-offer-throughput"))
        if kind in ("dbs", "colls") and verb == "DELETE":
            return resources.delete(self, parts)
        if kind == "dbs":
            if parts[1] not in self.databases:
                raise Refused(404, "NotFound", f"Resource Not Found: {link}")
            return 200, {"id": parts[1], "_rid": "AAAAAA==", "_self": link}, {}
        if kind == "colls":
            found = self.containers.get(link)
            if not found:
                raise Refused(404, "NotFound", f"Resource Not Found: {link}")
            return 200, found.settings(), {}
        container = self.container("/".join(parts[:4]))
        if kind == "pkranges":
            first = int(request.headers.get("x-ms-continuation", 0))
            end = first + 100
            ranges = [one.as_json() for one in container.ranges[first:end]]
            more = {"x-ms-continuation": str(end)} if end < len(container.ranges) else {}
            return 200, {"_rid": "r", "PartitionKeyRanges": ranges, "_count": len(ranges)}, {"etag": '"1"'} | more
        if kind != "docs":
            raise Refused(400, "BadRequest", f"The mock does not support {kind}.")
        key = request.headers.get("x-ms-documentdb-partitionkey")
        key = json.loads(key) if key else UNDEFINED
        if request.headers.get("x-ms-documentdb-isquery", "").lower() == "true":
            return self.query(request, container, key, body)
        if key is UNDEFINED:
            raise Refused(400, "BadRequest", "PartitionKey value must be supplied for this operation.")
        if request.headers.get("x-ms-cosmos-is-batch-request", "").lower() == "true":
            status, results = container.batch(key, body)
            return status, results, self.headers(container, key, sum(it["requestCharge"] for it in results))
        kinds = {"GET": "Read", "PUT": "Replace", "DELETE": "Delete", "PATCH": "Patch"}
        upserts = request.headers.get("x-ms-documentdb-is-upsert", "").lower() == "true"
        operation = {"operationType": kinds.get(verb, "Upsert" if upserts else "Create"), "resourceBody": body,
                     "ifMatch": request.headers.get("if-match")}
        if len(parts) > 5:
            operation["id"] = parts[5]
        status, document = container.operate(key, operation)
        headers = self.headers(container, key, READ if verb == "GET" else WRITE)
        return status, document, headers | ({"etag": document["_etag"]} if document else {})

    def headers(self, container, key, charge):
        return {"x-ms-request-charge": f"{charge:.2f}", "x-ms-session-token": container.range_of(key_text(key)).session}

    def query(self, request, container, key, body):
        if request.headers.get("x-ms-cosmos-is-query-plan-request", "").lower() == "true":
            raise Refused(400, "BadRequest", "The mock does not support query plans.")
        query = parse(body["query"], body.get("parameters") or ())
        name = request.headers.get("x-ms-documentdb-partitionkeyrangeid")
        if name:
            ranges = [container.range(name)]
        else:
            ranges = container.ranges
            if key is UNDEFINED and len(ranges) > 1 and (query.order or query.counts):
                raise Refused(400, "BadRequest", "The provided cross partition query can not be directly served by the gateway.", 1004)
        most = int(request.headers.get("x-ms-max-item-count", 100))
        most = 1000 if most < 1 else most
        found, more = container.query(ranges, key, query, most, request.headers.get("x-ms-continuation"))
        headers = {"x-ms-request-charge": f"{QUERY + OF_A_DOCUMENT * len(found):.2f}", "x-ms-item-count": str(len(found)),
                   "x-ms-session-token": ",".join(one.session for one in ranges)}
        return 200, {"_rid": "r", "Documents": found, "_count": len(found)}, headers | ({"x-ms-continuation": more} if more else {})

    def application(self):
        routes = web.RouteTableDef()

        @routes.get("/imitation/documents")
        async def _documents(request):
            """All, or those that a query finds."""
            query = parse(request.query.get("query", "select * from c"))
            ranges = [one for container in self.containers.values() for one in container.ranges]
            found = [one.index(query).documents.values() for one in ranges]
            if query.counts:
                return web.Response(text=str(sum(map(len, found))))
            return web.Response(text="\n".join(json.dumps(it) for documents in found for it in documents))

        @routes.post("/imitation/documents")
        async def _load(request):
            """Documents of the first container, one a line."""
            container = next(iter(self.containers.values()))
            for line in (await request.text()).splitlines():
                document = json.loads(line)
                container.operate(container.key(document), {"operationType": "Upsert", "resourceBody": document})
            return web.json_response({})

        @routes.get("/imitation/requests")
        async def _requests(_request):
            return web.json_response({"requests": self.requests, "charge": round(self.charge, 2), "priorities": self.priorities,
                                      "databases": sorted(self.databases)})

        @routes.post("/imitation/indexing")
        async def _indexing(request: web.Request) -> web.Response:
            for container in self.containers.values():
                container.indexing = Indexing(**await request.json())
            return web.json_response({})

        @routes.get("/imitation/faults")
        async def _orders(_request):
            return web.json_response([asdict(order) for order in self.faults.orders])

        @routes.post("/imitation/faults")
        async def _order(request):
            self.faults.orders.append(Fault(**await request.json()))
            return web.json_response({})

        @routes.delete("/imitation/faults")
        async def _forget(_request):
            self.faults.orders.clear()
            return web.json_response({})

        @routes.post("/imitation/split")
        async def _split(_request):
            for container in self.containers.values():
                container.split()
            return web.json_response({})

        @routes.post("/imitation/merge")
        async def _merge(_request):
            for container in self.containers.values():
                container.merge()
            return web.json_response({})

        @routes.post("/imitation/clock")
        async def _clock(request):
            self.ahead += (await request.json())["advance"]
            return web.json_response({})

        routes.route("*", "/{path:.*}")(self.answer)
        application = web.Application(client_max_size=8 * 1024 * 1024)
        application.add_routes(routes)
        return application
