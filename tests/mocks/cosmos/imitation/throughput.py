"""Provisioned throughput: a container accepts requests until the request units of the current second are used up."""
import math
import time

from .errors import Refused


class Throttled(Refused):
    def __init__(self, retry_after_ms: int) -> None:
        super().__init__(429, "429", "Request rate is large. More Request Units may be needed, so no changes were made.", 3200)
        self.retry_after_ms = retry_after_ms


class Throughput:
    """A request is charged after it has run, so the last one of a second can leave a debt for the next."""

    def __init__(self, units_per_second: int) -> None:
        self.units_per_second = units_per_second
        self.second, self.used = int(time.monotonic()), 0.0

    def admit(self) -> None:
        now = time.monotonic()
        self.used = max(0.0, self.used - (int(now) - self.second) * self.units_per_second)
        self.second = int(now)
        if self.used >= self.units_per_second:
            raise Throttled(math.ceil((self.second + self.used // self.units_per_second - now) * 1000))

    def charge(self, units: float) -> None:
        self.used += units
