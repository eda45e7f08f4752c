"""The settings of the Django project. The PG variables name the server."""
import os

INSTALLED_APPS = ["claims"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}}
