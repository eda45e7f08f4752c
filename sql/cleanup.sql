-- Deletes old outbox rows in transactions of 1,000 rows, so that locks are held only briefly.
--
--   psql -d claims -v days=7 -f sql/cleanup.sql        default: older than 7 days
--
-- Only for a connector that reads the WAL, which retains each insert until it is confirmed, even while
-- outboxd is stopped. The deletes produce no events.
--
-- WARNING: a row is the only copy of its event until the first snapshot is complete, while a gap is open,
-- and after the slot is lost. Do not run this then, and keep rows for longer than any outage.

\if :{?days}
\else
  \set days 7
\endif

-- psql does not interpolate variables inside a DO block.
SELECT set_config('outbox.keep_days', :'days', false) AS keep_days \gset

DO $$
DECLARE
    old constant timestamptz :=
        now() - make_interval(days => current_setting('outbox.keep_days')::int);
    deleted bigint;
BEGIN
    LOOP
        DELETE FROM public.outbox
        WHERE id IN (SELECT id FROM public.outbox WHERE created_at < old LIMIT 1000);
        GET DIAGNOSTICS deleted = ROW_COUNT;
        COMMIT;
        EXIT WHEN deleted = 0;
    END LOOP;
END
$$;
