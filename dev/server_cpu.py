"""Charges the CPU time of the test servers to the tests that use them.

The servers are daemons, so a test's own resource usage does not include them. Each has a directory in
OUTBOXD_TEST_DIR, whose file `owner` names the test that uses it. The time of a server without an owner is divided
equally among the running tests.
"""

import os
from collections import defaultdict
from collections.abc import Collection
from pathlib import Path

PID_FILES = ["pid", "data/postmaster.pid"]
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def read_words(path: str) -> list[str]:
    """Returns no words if the file is missing, because processes and their directories come and go."""
    try:
        with open(path) as file:
            return file.read().split()
    except OSError:
        return []


def read_cpu_seconds(pid: str) -> float:
    """Returns the CPU time of a process and its descendants, including those that have exited."""
    # utime, stime, cutime and cstime follow the name, which can contain spaces.
    ticks = " ".join(read_words(f"/proc/{pid}/stat")).rpartition(")")[2].split()[11:15]
    children = read_words(f"/proc/{pid}/task/{pid}/children")
    return sum(map(int, ticks)) / TICKS_PER_SECOND + sum(map(read_cpu_seconds, children))


class ServerCpu:
    """The servers' CPU seconds by test. What a server uses between the last sample and its exit is missed."""

    def __init__(self, directory: Path | None) -> None:
        self.directory = directory
        self.by_test: defaultdict[str, float] = defaultdict(float)
        self.by_pid: defaultdict[str, float] = defaultdict(float)
        self.sample([])

    def sample(self, running: Collection[str]) -> None:
        """Charges the time since the previous sample."""
        for name in os.listdir(self.directory) if self.directory else []:
            if not name.startswith(("artemis", "connect", "kafka", "mysql", "pg-", "postgres", "rabbitmq", "registry")):
                continue
            server = f"{self.directory}/{name}"
            for pid in (word for file in PID_FILES for word in read_words(f"{server}/{file}")[:1]):
                used = max(0.0, read_cpu_seconds(pid) - self.by_pid[pid])
                self.by_pid[pid] += used
                users = [test for test in read_words(f"{server}/owner") if test in running] or running
                for test in users:
                    self.by_test[test] += used / len(users)
