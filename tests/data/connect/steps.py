"""The requests that record.py sends, in order. Each sees the state that the earlier ones left."""

from dataclasses import dataclass
from typing import Any

JSON = "application/json"
CLASS = "io.debezium.connector.postgresql.PostgresConnector"
VALIDATE = "/connector-plugins/PostgresConnector/config/validate"


@dataclass
class Step:
    name: str
    method: str
    path: str
    # A string is sent as it is, and anything else as JSON.
    body: Any = None
    content_type: str = JSON
    # A statement to run first.
    sql: str = ""
    # The request is repeated until the answer contains this text.
    until: str = ""

    def describe(self) -> dict[str, Any]:
        return {key: value for key, value in vars(self).items() if value not in (None, "", JSON)}


def config(slot: str, changes: dict[str, Any] | None = None, without: str = "") -> dict[str, Any]:
    options = {
        "connector.class": CLASS,
        "database.hostname": "localhost",
        "database.port": "<PORT>",
        "database.user": "postgres",
        "database.password": "postgres",
        "database.dbname": "<DATABASE>",
        "topic.prefix": slot,
        "plugin.name": "pgoutput",
        "slot.name": slot,
        "table.include.list": "public.outbox",
        "transforms": "o",
        "transforms.o.type": "io.debezium.transforms.outbox.EventRouter",
        "transforms.o.table.field.event.key": "aggregate_id",
        "transforms.o.route.by.field": "aggregate_type",
        "transforms.o.route.topic.replacement": "<DATABASE>.${routedByValue}",
    }
    return {key: value for key, value in (options | (changes or {})).items() if key != without}


def post(name: str, body: Any, content_type: str = JSON) -> Step:
    return Step(name, "POST", "/connectors", body, content_type)


def create(name: str, connector: str, options: dict[str, Any], **members: Any) -> Step:
    return post(name, {"name": connector, "config": options} | members)


def status(name: str, connector: str, until: str, sql: str = "") -> Step:
    return Step(name, "GET", f"/connectors/{connector}/status", until=until, sql=sql)


def delete(connector: str) -> Step:
    return Step(f"delete {connector}", "DELETE", f"/connectors/{connector}")


def insert(aggregate_type: str) -> str:
    columns = "id, aggregate_type, aggregate_id, type, payload"
    return f"INSERT INTO outbox ({columns}) VALUES (gen_random_uuid(), '{aggregate_type}', '1', 'T', '{{}}')"


def task(state: str) -> str:
    return f'"id": 0, "state": "{state}"'


A = "/connectors/a"
X = config("x")
OFFSETS = {"offsets": [{"partition": {"server": "a"}, "offset": {"lsn": 1}}]}
STOPPED: dict[str, Any] = {"initial_state": "STOPPED"}

EMPTY_WORKER = [
    Step("root", "GET", "/"),
    Step("health", "GET", "/health"),
    Step("list when empty", "GET", "/connectors"),
    Step("expanded list when empty", "GET", "/connectors?expand=status"),
    Step("connector plugins", "GET", "/connector-plugins"),
    Step("all plugins", "GET", "/connector-plugins?connectorsOnly=false"),
    Step("plugin options", "GET", f"/connector-plugins/{CLASS}/config"),
    Step("options of an unknown plugin", "GET", "/connector-plugins/Nope/config"),
    Step("validate", "PUT", VALIDATE, X | {"name": "x"}),
    Step("validate without a name", "PUT", VALIDATE, X),
    Step("validate without a host", "PUT", VALIDATE, config("x", {"name": "x"}, without="database.hostname")),
    Step("validate an invalid value", "PUT", VALIDATE, X | {"name": "x", "slot.name": "Not A Slot"}),
    Step("validate without a class", "PUT", VALIDATE, {"name": "x"}),
    Step("validate another class", "PUT", VALIDATE, {"connector.class": "org.example.Nope"}),
    Step("validate an unknown plugin", "PUT", "/connector-plugins/Nope/config/validate", {"connector.class": "Nope"}),
]

REFUSED = [
    post("create without a name", {"config": X}),
    post("create with the name only in config", {"config": X | {"name": "x"}}),
    create("create with two names", "x", X | {"name": "y"}),
    create("create with a control character", "x\ny", X),
    post("create without config", {"name": "x"}),
    post("create from a flat configuration", X | {"name": "x"}),
    create("create without a class", "x", config("x", without="connector.class")),
    create("create with an unknown class", "x", X | {"connector.class": "org.example.Nope"}),
    create("create without a host", "x", config("x", without="database.hostname")),
    create("create without a prefix", "x", config("x", without="topic.prefix")),
    create("create with an invalid value", "x", X | {"slot.name": "Not A Slot"}),
    create("create with a wrong password", "x", X | {"database.password": "wrong"}),
    create("create with an unknown transform", "x", X | {"transforms.o.type": "org.example.Nope"}),
    create("create with an array", "x", X | {"table.include.list": ["public.outbox"]}),
    create("create with an invalid state", "x", X, initial_state="ASLEEP"),
    post("create from malformed JSON", '{"name": '),
    post("create from an array", "[]"),
    post("create without a body", ""),
    post("create as a form", {"name": "x"}, "application/x-www-form-urlencoded"),
    post("create as text", {"name": "x"}, "text/plain"),
    Step("put with two names", "PUT", "/connectors/x/config", X | {"name": "y"}),
    Step("put a creation request", "PUT", "/connectors/x/config", {"name": "x", "config": X}),
    Step("put without a host", "PUT", "/connectors/x/config", config("x", without="database.hostname")),
    Step("patch unknown", "PATCH", "/connectors/nope/config", {"tasks.max": "1"}),
    Step("delete unknown", "DELETE", "/connectors/nope"),
    Step("stop unknown", "PUT", "/connectors/nope/stop"),
    Step("pause unknown", "PUT", "/connectors/nope/pause"),
    Step("resume unknown", "PUT", "/connectors/nope/resume"),
    Step("restart unknown", "POST", "/connectors/nope/restart"),
    Step("config of unknown", "GET", "/connectors/nope/config"),
    Step("tasks of unknown", "GET", "/connectors/nope/tasks"),
    Step("offsets of unknown", "GET", "/connectors/nope/offsets"),
    Step("reset offsets of unknown", "DELETE", "/connectors/nope/offsets"),
    Step("reset topics of unknown", "PUT", "/connectors/nope/topics/reset"),
    Step("list after refusals", "GET", "/connectors"),
]

LIFE_CYCLE = [
    create("create", "a", config("a")),
    status("status when running", "a", task("RUNNING")),
    Step("topics", "GET", f"{A}/topics", sql=insert("claim"), until=".claim"),
    Step("offsets", "GET", f"{A}/offsets", until="lsn"),
    Step("info", "GET", A),
    Step("tasks", "GET", f"{A}/tasks"),
    Step("list", "GET", "/connectors"),
    create("create again", "a", config("a")),
    create("create again without a host", "a", config("a", without="database.hostname")),
    Step("reset topics", "PUT", f"{A}/topics/reset"),
    Step("topics after a reset", "GET", f"{A}/topics", until="[]"),
    Step("put identical", "PUT", f"{A}/config", config("a")),
    Step("put changed", "PUT", f"{A}/config", config("a", {"max.batch.size": "100"})),
    Step("patch", "PATCH", f"{A}/config", {"max.batch.size": None, "poll.interval.ms": 100}),
    Step("patch nothing", "PATCH", f"{A}/config", {}),
    Step("patch the host away", "PATCH", f"{A}/config", {"database.hostname": None}),
    Step("config", "GET", f"{A}/config"),
    status("status after changes", "a", task("RUNNING")),
    Step("reset offsets when running", "DELETE", f"{A}/offsets"),
    Step("alter offsets when running", "PATCH", f"{A}/offsets", OFFSETS),
    Step("pause", "PUT", f"{A}/pause"),
    status("status when paused", "a", task("PAUSED")),
    Step("resume", "PUT", f"{A}/resume"),
    status("status when resumed", "a", task("RUNNING")),
    Step("restart", "POST", f"{A}/restart"),
    Step("restart with tasks", "POST", f"{A}/restart?includeTasks=true"),
    status("status when restarted", "a", task("RUNNING")),
    Step("restart the task", "POST", f"{A}/tasks/0/restart"),
    Step("stop", "PUT", f"{A}/stop"),
    status("status when stopped", "a", '"tasks": []'),
    Step("info when stopped", "GET", A),
    Step("tasks when stopped", "GET", f"{A}/tasks"),
    Step("task status when stopped", "GET", f"{A}/tasks/0/status"),
    Step("config when stopped", "GET", f"{A}/config"),
    Step("offsets when stopped", "GET", f"{A}/offsets", until="lsn"),
    Step("stop again", "PUT", f"{A}/stop"),
    Step("restart when stopped", "POST", f"{A}/restart"),
    Step("put when stopped", "PUT", f"{A}/config", config("a")),
    status("status after put when stopped", "a", "STOPPED"),
    Step("resume when stopped", "PUT", f"{A}/resume"),
    status("status when started again", "a", task("RUNNING")),
    status("status when failed", "a", task("FAILED"), sql=insert("no topic")),
    Step("info when failed", "GET", A),
    Step("tasks when failed", "GET", f"{A}/tasks"),
    Step("config when failed", "GET", f"{A}/config"),
    Step("health when failed", "GET", "/health"),
    Step("stop when failed", "PUT", f"{A}/stop"),
    status("status when failed and stopped", "a", '"tasks": []'),
    Step("alter offsets", "PATCH", f"{A}/offsets", OFFSETS),
    Step("alter no offsets", "PATCH", f"{A}/offsets", {"offsets": []}),
    Step("reset offsets", "DELETE", f"{A}/offsets"),
    Step("offsets after a reset", "GET", f"{A}/offsets", until="[]"),
    delete("a"),
    status("status when deleted", "a", "404"),
    Step("info when deleted", "GET", A),
]

VARIANTS = [
    Step("put new", "PUT", "/connectors/b/config", config("b", {"snapshot.mode": "no_data"})),
    status("status after put", "b", task("RUNNING")),
    delete("b"),
    create("create paused", "c", config("c"), initial_state="PAUSED"),
    status("status when created paused", "c", "PAUSED"),
    delete("c"),
    create("create stopped", "d", config("d"), **STOPPED),
    status("status when created stopped", "d", "STOPPED"),
    Step("offsets when created stopped", "GET", "/connectors/d/offsets"),
    create("create with a lower-case state", "e", config("e"), initial_state="stopped"),
    create("create with a short class", "f", config("f", {"connector.class": "PostgresConnector"}), **STOPPED),
    create("create with a class alias", "g", config("g", {"connector.class": "Postgres"}), **STOPPED),
    create("create with scalars", "h", config("h", {"tasks.max": 1, "tombstones.on.delete": False}), **STOPPED),
    create("create with an unknown member", "i", config("i"), tasks=[], **STOPPED),
    create("create with an unknown option", "j", config("j", {"no.such.option": "1"}), **STOPPED),
    create("create with spaces in the name", " k k ", config("k"), **STOPPED),
    Step("status with a space in the name", "GET", "/connectors/k%20k/status", until="STOPPED"),
    post("create with a charset", {"name": "l", "config": config("l")} | STOPPED, f"{JSON}; charset=utf-8"),
    post("create without a content type", {"name": "m", "config": config("m")} | STOPPED, ""),
    Step("create with a slash", "POST", "/connectors/", {"name": "n", "config": config("n")} | STOPPED),
    Step("patch the name", "PATCH", "/connectors/n/config", {"name": "z"}),
    create("create with a null", "o", config("o", {"slot.max.retries": None})),
    status("status with a null", "o", "state"),
    Step("put a null", "PUT", "/connectors/d/config", config("d", {"slot.max.retries": None})),
    Step("set a logger", "PUT", "/admin/loggers/root?scope=cluster", {"level": "INFO"}),
]

STEPS = EMPTY_WORKER + REFUSED + LIFE_CYCLE + VARIANTS
