"""The reading part of the HTTP management interface: the settings of queues, topics and subscriptions, in Atom."""
from xml.sax.saxutils import escape

from aiohttp import web

from .access import Refused
from .entities import Subscription, Topic

ATOM = 'xmlns="http://www.w3.org/2005/Atom"'
CONNECT = 'xmlns="http://schemas.microsoft.com/netservices/2010/10/servicebus/connect"'


def entry(entity):
    options, properties = entity.options, {}
    if not isinstance(entity, Topic):
        properties["RequiresSession"] = str(options.requires_session).lower()
    else:
        properties["SupportOrdering"] = str(not options.unordered).lower()
    if not isinstance(entity, Subscription):
        properties["EnablePartitioning"] = str(options.partitioned).lower()
        properties["RequiresDuplicateDetection"] = str(options.duplicate_window > 0).lower()
        properties["DuplicateDetectionHistoryTimeWindow"] = f"PT{options.duplicate_window or 600:.0f}S"
    kind = f"{type(entity).__name__}Description"
    elements = "".join(f"<{name}>{value}</{name}>" for name, value in properties.items())
    return (f'<entry {ATOM}><title type="text">{escape(entity.name.rpartition("/")[2])}</title>'
            f'<content type="application/xml"><{kind} {CONNECT}>{elements}</{kind}></content></entry>')


def describe(service, request):
    path, now = request.path.strip("/").lower(), service.clock.now()
    token = request.headers.get("Authorization", "").removeprefix("Bearer ")
    try:
        grant = service.access.grant(token, f"{request.host}/{path}", now)
    except Refused as refusal:
        return web.Response(status=refusal.status, text=refusal.description)
    if not grant.covers(path, "Manage", now):
        return web.Response(status=401, text="Manage,EntityRead claims required for this operation.")
    if path in service.entities:
        text = entry(service.entities[path])
    else:
        # Also what is not there is an empty feed.
        subscriptions = getattr(service.entities.get(path.removesuffix("/subscriptions")), "subscriptions", {})
        text = f"<feed {ATOM}>{''.join(map(entry, subscriptions.values()))}</feed>"
    return web.Response(text=text, content_type="application/atom+xml")
