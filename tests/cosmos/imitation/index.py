"""What a query finds, kept in its order: documents are not filtered and sorted again for each page."""
import base64
import struct
from bisect import bisect_left, bisect_right, insort

from .query import rank


def serial(document):
    """Grows from document to document."""
    return struct.unpack("<Q", base64.b64decode(document["_rid"], b"+-")[8:])[0]


class Index:
    def __init__(self, query, documents):
        self.query = query
        self.documents = {self.place(it): it for it in documents if query.where(it) is True}
        self.places = sorted(self.documents)

    def place(self, document):
        return rank(self.query.order(document) if self.query.order else 0), serial(document)

    def replace(self, old, new):
        """Either may be `None`."""
        if old and self.query.where(old) is True:
            place = self.place(old)
            del self.documents[place], self.places[bisect_left(self.places, place)]
        if new and self.query.where(new) is True:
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
