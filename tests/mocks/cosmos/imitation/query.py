"""The part of Cosmos DB's SQL that a single partition key range answers by itself: filters, COUNT, and ORDER BY.

A property that is missing is `undefined`: whatever is compared with it is neither true nor false.
"""
import json
import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any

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


def text_function(test: Callable[[str, str], bool]) -> Callable[..., Any]:
    """A function of two strings, and optionally of whether to ignore case. It is undefined for other values."""
    def function(text: Any, other: Any, ignores_case: bool = False) -> Any:
        if not isinstance(text, str) or not isinstance(other, str):
            return UNDEFINED
        return test(text.lower(), other.lower()) if ignores_case else test(text, other)
    return function


FUNCTIONS: dict[str, Callable[..., Any]] = {
    "is_defined": lambda value: value is not UNDEFINED,
    "is_null": lambda value: value is None,
    "is_bool": lambda value: isinstance(value, bool),
    "is_number": lambda value: type(value) in (int, float),
    "is_string": lambda value: isinstance(value, str),
    "startswith": text_function(str.startswith),
    "contains": text_function(lambda text, part: part in text),
    "stringequals": text_function(lambda text, other: text == other),
    "regexmatch": text_function(lambda text, pattern: re.search(pattern, text) is not None),
}


def combine(terms: list[Callable[[Any], Any]], decisive: bool) -> Callable[[Any], Any]:
    """AND if `decisive` is false, and otherwise OR."""
    def combined(document: Any) -> Any:
        result: Any = not decisive
        for term in terms:
            value = term(document)
            if value is decisive:
                return decisive
            if not isinstance(value, bool):
                result = UNDEFINED
        return result
    return terms[0] if len(terms) == 1 else combined


def unquote(text: str) -> str:
    """The content of a string constant."""
    return json.loads(text) if text[0] == '"' else re.sub(r"\\(.)", r"\1", text[1:-1])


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
        self.last_path = self.order_path = ""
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
            self.order_path = self.last_path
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

    def either(self) -> Callable[[Any], Any]:
        terms = [self.both()]
        while self.take("or"):
            terms.append(self.both())
        return combine(terms, True)

    def both(self) -> Callable[[Any], Any]:
        terms = [self.negation()]
        while self.take("and"):
            terms.append(self.negation())
        return combine(terms, False)

    def call(self) -> Callable[[Any], Any]:
        function = FUNCTIONS[self.next()[1].lower()]
        self.expect("(")
        arguments = [self.either()]
        while self.take(","):
            arguments.append(self.either())
        self.expect(")")
        return lambda c: function(*[argument(c) for argument in arguments])

    def negation(self):
        if self.take("not"):
            one = self.negation()
            return lambda c: not value if isinstance(value := one(c), bool) else UNDEFINED
        if self.take("("):
            one = self.either()
            self.expect(")")
            return one
        if self.peek()[1].lower() in FUNCTIONS:
            return self.call()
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
            plain = unquote(text)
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
                names.append(unquote(self.next()[1]))
                self.expect("]")
            else:
                break

        self.last_path = "/" + "/".join(names)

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
