"""Requests that create and delete databases and containers, and that query offers."""
from typing import TYPE_CHECKING, Any

from .errors import Refused

if TYPE_CHECKING:
    from .server import Server

Response = tuple[int, Any, dict[str, str]]


def query_offers(server: Server, query: dict[str, Any]) -> Response:
    """Supports only the query for the offer of one resource."""
    link = query["parameters"][0]["value"]
    throughput = server.throughputs.get(link.strip("/"))
    offers = [{"id": "o", "resource": link, "content": {"offerThroughput": throughput.units_per_second}}] if throughput else []
    return 200, {"_rid": "", "Offers": offers, "_count": len(offers)}, {}


def create(server: Server, parts: list[str], body: dict[str, Any], throughput: str | None) -> Response:
    link = "/".join([*parts, body["id"]])
    if link in server.containers or len(parts) == 1 and body["id"] in server.databases:
        raise Refused(409, "Conflict", "Resource with specified id or name already exists.")
    if len(parts) == 1:
        server.databases.add(body["id"])
        return 201, {"id": body["id"], "_rid": "AAAAAA==", "_self": link}, {}
    if parts[1] not in server.databases:
        raise Refused(404, "NotFound", f"Owner resource does not exist: {link}", 1003)
    settings = {"key": "+".join(body["partitionKey"]["paths"]), "ttl": body.get("defaultTtl"), "throughput": throughput or 400}
    server.add(",".join([f"{parts[1]}/{body['id']}", *(f"{name}={value}" for name, value in settings.items() if value)]))
    return 201, server.containers[link].settings(), {}


def delete(server: Server, parts: list[str]) -> Response:
    link = "/".join(parts)
    if link not in server.containers and (len(parts) > 2 or parts[1] not in server.databases):
        raise Refused(404, "NotFound", f"Resource Not Found: {link}")
    if len(parts) == 2:
        server.databases.remove(parts[1])
    for name in [name for name in server.containers if f"{name}/".startswith(f"{link}/")]:
        del server.containers[name]
        server.throughputs.pop(name, None)
    return 204, None, {}
