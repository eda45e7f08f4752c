"""The settings of the Django project. The PG variables name the database."""
import os

INSTALLED_APPS = ["django_outbox_pattern"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}}
DJANGO_OUTBOX_PATTERN = {
    "DEFAULT_STOMP_HOST_AND_PORTS": [("127.0.0.1", int(os.environ["STOMP_PORT"]))],
    "DEFAULT_STOMP_USERNAME": "admin",
    "DEFAULT_STOMP_PASSCODE": "admin",
}
