"""Who may ask: the signature of the account's key, or a bearer token."""
import base64
import hashlib
import hmac
from email.utils import parsedate_to_datetime
from urllib.parse import parse_qsl, unquote

from .errors import Refused

LONGEST_SKEW = 15 * 60
READ_ONLY_KEY = "cmVhZC1vbmx5IGtleSBvZiB0aGUgbW9jaw=="
ACTIONS = {"POST": "create", "PATCH": "replace", "PUT": "replace", "DELETE": "delete"}


class Access:
    def __init__(self, key, tokens=(), now=None):
        """A token is `TOKEN`, which permits everything, or `TOKEN:ACTION,ACTION` with the writes that it permits."""
        self.key, self.now = key, now
        self.tokens = {token: set(actions.split(",") if colon else ACTIONS.values())
                       for token, colon, actions in (text.partition(":") for text in tokens)}

    def signature(self, key, verb, kind, link, date):
        text = f"{verb.lower()}\n{kind}\n{link}\n{date.lower()}\n\n"
        return base64.b64encode(hmac.new(base64.b64decode(key), text.encode(), hashlib.sha256).digest()).decode()

    def check(self, request, kind, link):
        """Refuses a request for this type of resource whose signature is not the key's."""
        given = dict(parse_qsl(unquote(request.headers.get("authorization", "")).replace("+", "%2B")))
        is_query = request.headers.get("x-ms-documentdb-isquery", "").lower() == "true"
        action = None if is_query else ACTIONS.get(request.method)
        if given.get("type") == "aad":
            if given.get("sig") not in self.tokens:
                raise Refused(401, "Unauthorized", "The token does not belong to an identity of this account.")
            if kind == "offers" or action and kind != "docs":
                raise Refused(403, "Forbidden", "The given request cannot be authorized by AAD token in data plane.", 5300)
            if action and action not in self.tokens[given["sig"]]:
                raise Refused(403, "Forbidden", "Request is blocked because principal does not have required RBAC permissions to "
                                                f"perform action [items/{action}] on resource [{link}].", 5301)
            return
        date = request.headers.get("x-ms-date", "")
        try:
            skew = abs(parsedate_to_datetime(date).timestamp() - self.now())
        except ValueError:
            raise Refused(401, "Unauthorized", f"The date '{date}' is invalid.") from None
        # For a write, the read-only key is just a wrong key.
        keys = [self.key] if action else [self.key, READ_ONLY_KEY]
        if given.get("type") != "master" or given.get("sig") not in [self.signature(key, request.method, kind, link, date) for key in keys]:
            raise Refused(401, "Unauthorized", "The input authorization token can't serve the request. The wrong key is being used "
                                               f"or the expected payload is not built as per the protocol. Server used the following "
                                               f"payload to sign: '{request.method.lower()}\\n{kind}\\n{link}\\n{date.lower()}\\n\\n'")
        if skew > LONGEST_SKEW:
            raise Refused(403, "Forbidden", "The authorization token is not valid at the current time.")
