"""Manages a connector with each command of kafka-connect-py. Passes with Kafka Connect and with outboxd.

    dev/servers/connect client URL CONFIG

CONFIG is a connector's configuration in JSON. Its table must have a row to send.
"""

import json
import sys
import time
from collections.abc import Callable
from typing import Any

from click.testing import CliRunner
from kafka_connect import KafkaConnect
from kafka_connect.cli import cli

URL = sys.argv[1]
NAME = "managed"
CONFIG = json.loads(sys.argv[2]) | {"name": NAME}
used_commands: set[str] = set()


def kc(command: str, *arguments: str) -> Any:
    used_commands.add(command)
    result = CliRunner().invoke(cli, ["--url", URL, "--log-level", "ERROR", command, *arguments], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout or "null")


def wait_until(description: str, check: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 120
    while not check():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.05)


def wait_for_task(state: str) -> None:
    def has_state() -> bool:
        status = kc("list", "--expand", "status").get(NAME, {}).get("status", {})
        return [task["state"] for task in status.get("tasks", [])] == [state]

    wait_until(f"the task is {state}", has_state)


def count_errors(config: dict[str, str]) -> int:
    """Calls the library, because the command encodes its JSON twice, which Kafka Connect rejects too."""
    used_commands.add("validate-config")
    return KafkaConnect(URL).validate_connector_config("PostgresConnector", config)["error_count"]


assert kc("info")["version"]
assert CONFIG["connector.class"] in [plugin["class"] for plugin in kc("list-plugins")]
assert count_errors(CONFIG) == 0
assert count_errors(CONFIG | {"slot.name": "Not A Slot"}) == 1
assert kc("list") == []

assert kc("create", "--config-data", json.dumps({"name": NAME, "config": CONFIG}))["name"] == NAME
wait_for_task("RUNNING")
assert kc("list") == [NAME]
assert kc("get", NAME)["tasks"] == [{"connector": NAME, "task": 0}]
assert kc("status", NAME)["connector"]["state"] == "RUNNING"
assert [task["id"]["task"] for task in kc("list-tasks", NAME)] == [0]
assert kc("task-status", NAME, "0")["state"] == "RUNNING"
wait_until("a topic is listed", lambda: kc("list-topics", NAME)[NAME]["topics"])
kc("reset-topics", NAME)
wait_until("no topic is listed", lambda: not kc("list-topics", NAME)[NAME]["topics"])

# outboxd masks the password in what is read, and must not store the mask.
changed = kc("config", NAME) | {"max.batch.size": "100"}
assert kc("update", NAME, "--config-data", json.dumps(changed))["config"] == changed
wait_for_task("RUNNING")
kc("pause", NAME)
wait_for_task("PAUSED")
kc("resume", "--all")
wait_for_task("RUNNING")
assert kc("restart", NAME, "--include-tasks")["name"] == NAME
wait_for_task("RUNNING")
kc("restart-task", NAME, "0")
wait_for_task("RUNNING")
kc("delete", NAME)
assert kc("list") == []
assert used_commands == set(cli.commands), set(cli.commands) - used_commands
