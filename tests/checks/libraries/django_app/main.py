"""An application with django-outbox-pattern's model and subscriber. check.py describes its commands and files."""
import json
import sys
from pathlib import Path
from typing import Any

import django
from django.apps import apps
from django.core.management import call_command

KEY_HEADER = "order"


def record(file: str, destination: str, headers: dict[str, str], body: object) -> None:
    with open(file, "a", encoding="utf-8") as output:
        output.write(f"{headers['dop-msg-id']}\t{destination}\t{headers.get(KEY_HEADER, '')}\t{json.dumps(body, sort_keys=True)}\n")


def write() -> None:
    call_command("migrate")
    published = apps.get_model("django_outbox_pattern", "Published")

    for line in Path("input").read_text(encoding="utf-8").splitlines():
        destination, key, payload = line.split("\t")
        event = published.objects.create(destination=destination, body={"text": payload}, headers={KEY_HEADER: key} if key else {})
        record("written", destination, event.headers, event.body)


def handle(payload: Any) -> None:
    """Records the destination that this process subscribes to, so that a misrouted event shows."""
    record("handled", sys.argv[2], payload.headers, payload.body)
    payload.save()


if __name__ == "__main__":
    django.setup()
    if sys.argv[1] == "consume":
        call_command("subscribe", "main.handle", sys.argv[2])
    else:
        write()
