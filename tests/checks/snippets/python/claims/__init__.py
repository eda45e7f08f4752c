"""The Django application that the manual's examples belong to."""
