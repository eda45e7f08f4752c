"""Misbehaviour ordered through `POST /imitation/faults`."""
import random
from dataclasses import dataclass


@dataclass
class Fault:
    """Strikes `count` requests with this `verb` for this `kind` of resource whose path has this `part`, after `skip` others; with a
    `share` only so many of them, by chance. They are answered with `status`, or not at all if that is 0, after `seconds`; `after` does
    the work before."""

    status: int = 200
    substatus: int = 0
    retry_after_ms: float | None = None
    seconds: float = 0
    after: bool = False
    verb: str | None = None
    kind: str | None = None
    part: str = ""
    count: int = 1
    skip: int = 0
    share: float = 1


class Faults:
    def __init__(self, seed=0):
        self.orders, self.chance = [], random.Random(seed)

    def take(self, verb, kind, path):
        """The fault that strikes this request, if any."""
        for order in self.orders:
            is_meant = order.verb in (None, verb) and order.kind in (None, kind) and order.part in path
            if is_meant and self.chance.random() < order.share:
                if order.skip > 0:
                    order.skip -= 1
                    continue
                order.count -= 1
                if order.count <= 0:
                    self.orders.remove(order)
                return order
        return None
