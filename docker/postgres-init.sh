#!/bin/sh
# Run once by the postgres image on the new, empty database. Creates the outbox, the outboxd role, the
# publication and the slot.
set -eu
for file in outbox role publication slot; do
  psql -v ON_ERROR_STOP=1 -v password="$OUTBOXD_PASSWORD" -U postgres -d "$POSTGRES_DB" \
    -f "/sql/$file.sql"
done
