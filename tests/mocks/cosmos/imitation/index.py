"""What a query finds, kept in its order: documents are not filtered and sorted again for each page."""
import base64
import struct
from bisect import bisect_left, bisect_right, insort
from dataclasses import dataclass, field
from typing import Any

from .errors import Refused
from .query import UNDEFINED, Query, rank

START = "start"
"""The continuation token after an empty first page."""


@dataclass
class Indexing:
    """Set through `POST /imitation/indexing`. Queries cannot sort by the `excluded` paths, or by any if there is `/*`. With
    `empty_pages`, each result begins with an empty page, as when the server has to search for long."""

    excluded: list[str] = field(default_factory=list)
    empty_pages: bool = False

    def check(self, query: Query) -> None:
        if query.order and {query.order_path, "/*"} & set(self.excluded):
            raise Refused(400, "BadRequest", "The index path corresponding to the specified order-by item is excluded.")


def serial(document):
    """Grows from document to document."""
    return struct.unpack("<Q", base64.b64decode(document["_rid"], b"+-")[8:])[0]


class Index:
    def __init__(self, query, documents):
        self.query = query
        self.documents = {self.place(it): it for it in documents if self.has(it)}
        self.places = sorted(self.documents)

    def has(self, document: dict[str, Any]) -> bool:
        """With the default indexing policy, a sorted result omits the documents that lack the property."""
        return self.query.where(document) is True and not (self.query.order and self.query.order(document) is UNDEFINED)

    def place(self, document):
        return rank(self.query.order(document) if self.query.order else 0), serial(document)

    def replace(self, old, new):
        """Either may be `None`."""
        if old and self.has(old):
            place = self.place(old)
            del self.documents[place], self.places[bisect_left(self.places, place)]
        if new and self.has(new):
            place = self.place(new)
            self.documents[place] = new
            insort(self.places, place)

    def after(self, last):
        """Places and their documents in the query's order; from the first if `last` is `None`."""
        if self.query.descends:
            places = reversed(self.places[:bisect_left(self.places, last) if last else None])
        else:
            places = self.places[bisect_right(self.places, last) if last else 0:]
        return ((place, self.documents[place]) for place in places)
