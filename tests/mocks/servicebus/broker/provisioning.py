"""The writing part of the HTTP management interface: creating and deleting queues, topics and subscriptions."""
from xml.etree import ElementTree

from aiohttp import web

from .descriptions import describe
from .service import Service
from .topology import add

FLAGS = {"RequiresSession": "session", "RequiresDuplicateDetection": "dedup", "EnablePartitioning": "partitioned"}


async def provision(service: Service, request: web.Request) -> web.Response:
    """Answers a PUT or DELETE request. It needs the same permission as reading the entity's settings."""
    if (refusal := describe(service, request)).status != 200:
        return refusal
    path = request.path.strip("/")
    if request.method == "DELETE":
        return web.Response(status=200 if service.remove(path) else 404)
    if path.lower() in service.entities:
        return web.Response(status=409, text="The messaging entity already exists.")
    [description] = ElementTree.fromstring(await request.read()).findall("{*}content/*")
    kind = description.tag.rpartition("}")[2].removesuffix("Description").lower()
    flags = [flag for name, flag in FLAGS.items() if description.findtext(f"{{*}}{name}") == "true"]
    add(service, kind, ",".join([path.replace("/subscriptions/", "/"), *flags]))
    response = describe(service, request)
    response.set_status(201)
    return response
