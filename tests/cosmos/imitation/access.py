"""Who may ask: the signature of the account's key, or a bearer token."""
import base64
import hashlib
import hmac
from email.utils import parsedate_to_datetime
from urllib.parse import parse_qsl, unquote

from .errors import Refused

LONGEST_SKEW = 15 * 60


class Access:
    def __init__(self, key, tokens=(), now=None):
        self.key, self.tokens, self.now = key, set(tokens), now

    def signature(self, verb, kind, link, date):
        text = f"{verb.lower()}\n{kind}\n{link}\n{date.lower()}\n\n"
        return base64.b64encode(hmac.new(base64.b64decode(self.key), text.encode(), hashlib.sha256).digest()).decode()

    def check(self, request, kind, link):
        """Refuses a request for this type of resource whose signature is not the key's."""
        given = dict(parse_qsl(unquote(request.headers.get("authorization", "")).replace("+", "%2B")))
        if given.get("type") == "aad":
            if given.get("sig") not in self.tokens:
                raise Refused(401, "Unauthorized", "The token does not belong to an identity of this account.")
            return
        date = request.headers.get("x-ms-date", "")
        try:
            skew = abs(parsedate_to_datetime(date).timestamp() - self.now())
        except ValueError:
            raise Refused(401, "Unauthorized", f"The date '{date}' is invalid.") from None
        expected = self.signature(request.method, kind, link, date)
        if given.get("type") != "master" or not hmac.compare_digest(given.get("sig", ""), expected):
            raise Refused(401, "Unauthorized", "The input authorization token can't serve the request. The wrong key is being used "
                                               f"or the expected payload is not built as per the protocol. Server used the following "
                                               f"payload to sign: '{request.method.lower()}\\n{kind}\\n{link}\\n{date.lower()}\\n\\n'")
        if skew > LONGEST_SKEW:
            raise Refused(403, "Forbidden", "The authorization token is not valid at the current time.")
