"""The part of Cosmos DB's SQL that a single partition key range answers by itself: filters, COUNT, and ORDER BY.

A property that is missing is `undefined`: whatever is compared with it is neither true nor false.
"""
import re
from functools import lru_cache

from .errors import Refused

UNDEFINED = object()
TOKEN = re.compile(r"""\s*(?:(?P<number>-?\d+(?:\.\d+)?)|(?P<text>'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")|(?P<parameter>@\w+)
                       |(?P<word>\w+)|(?P<sign><=|>=|!=|<>|[-=<>*().,\[\]]))""", re.VERBOSE)
LITERALS = {"true": True, "false": False, "null": None}
RANKS = {type(UNDEFINED): 0, type(None): 1, bool: 2, int: 3, float: 3, str: 4}
COMPARE = {
    "=": lambda a, b: a == b, "!=": lambda a, b: a != b, "<>": lambda a, b: a != b,
    "<": lambda a, b: a < b, "<=": lambda a, b: a <= b, ">": lambda a, b: a > b, ">=": lambda a, b: a >= b,
}


def rank(value):
    """Where a value stands in the order of all values."""
    place = RANKS.get(type(value), 5)
    return place, value if place > 1 and place < 5 else 0


class Query:
    """`where` says whether a document belongs to the result, `order` what it is sorted by."""

    def __init__(self, text, parameters):
        self.tokens = [(match.lastgroup, match[match.lastgroup]) for match in TOKEN.finditer(text)]
        self.at, self.parameters, self.counts = 0, parameters, False
        self.order, self.descends, self.where = None, False, lambda _: True
        self.expect("select")
        if self.take("value"):
            for part in ("count", "(", "1", ")"):
                self.expect(part)
            self.counts = True
        else:
            self.expect("*")
        self.expect("from")
        self.alias = self.next()[1]
        if self.take("where"):
            self.where = self.either()
        if self.take("order"):
            self.expect("by")
            self.order = self.value()
            self.descends = bool(self.take("desc")) or (self.take("asc") and False)
        if self.at < len(self.tokens):
            self.wrong()

    def peek(self):
        return self.tokens[self.at] if self.at < len(self.tokens) else (None, "the end")

    def next(self):
        self.at += 1
        return self.tokens[self.at - 1] if self.at <= len(self.tokens) else self.wrong()

    def take(self, word):
        kind, text = self.peek()
        if kind not in (None, "text") and text.lower() == word:
            self.at += 1
            return True
        return False

    def expect(self, word):
        if not self.take(word):
            self.wrong()

    def wrong(self):
        raise Refused(400, "BadRequest", f"Syntax error, incorrect syntax near '{self.peek()[1]}'. The mock supports limited syntax.")

    def either(self):
        one = self.both()
        while self.take("or"):
            one = (lambda a, b: lambda c: a(c) is True or b(c) is True)(one, self.both())
        return one

    def both(self):
        one = self.negation()
        while self.take("and"):
            one = (lambda a, b: lambda c: a(c) is True and b(c) is True)(one, self.negation())
        return one

    def negation(self):
        if self.take("not"):
            one = self.negation()
            return lambda c: one(c) is False
        if self.take("("):
            one = self.either()
            self.expect(")")
            return one
        if self.take("is_defined"):
            self.expect("(")
            one = self.value()
            self.expect(")")
            return lambda c: one(c) is not UNDEFINED
        one, (_, sign) = self.value(), self.peek()
        if sign not in COMPARE:
            return one
        self.at += 1
        compare, other = COMPARE[sign], self.value()

        def compared(c):
            a, b = one(c), other(c)
            if a is UNDEFINED or b is UNDEFINED or rank(a)[0] != rank(b)[0]:
                return UNDEFINED
            return compare(a, b)
        return compared

    def value(self):
        kind, text = self.next()
        if kind == "number":
            number = float(text) if "." in text else int(text)
            return lambda _: number
        if kind == "text":
            plain = re.sub(r"\\(.)", r"\1", text[1:-1])
            return lambda _: plain
        if kind == "parameter":
            parameter = self.parameters[text]
            return lambda _: parameter
        if text.lower() in LITERALS:
            literal = LITERALS[text.lower()]
            return lambda _: literal
        if text != self.alias:
            self.at -= 1
            self.wrong()
        names = []
        while True:
            if self.take("."):
                names.append(self.next()[1])
            elif self.take("["):
                names.append(re.sub(r"\\(.)", r"\1", self.next()[1][1:-1]))
                self.expect("]")
            else:
                break

        def member(c):
            for name in names:
                c = c.get(name, UNDEFINED) if isinstance(c, dict) else UNDEFINED
            return c
        return member


@lru_cache(maxsize=100)
def _compiled(text, parameters):
    return Query(text, dict(parameters))


def parse(text, parameters=()):
    return _compiled(text, tuple((it["name"], it["value"]) for it in parameters))
