-- Shows the lag of each logical replication slot. Works on PostgreSQL 14 to 19.
--
--   active       whether a consumer (outboxd) is connected
--   wal_status   reserved or extended: healthy; unreserved: about to be invalidated; lost: the slot is
--                unusable, and events must be resent from the table
--   retained     WAL kept on disk for this slot; grows while the consumer is disconnected
--   unconfirmed  WAL written since the consumer's last confirmed position
--   safe         WAL that can be written before the slot is invalidated; null if max_slot_wal_keep_size
--                is not set, in which case an abandoned slot fills the disk instead

SELECT slot_name,
       active,
       wal_status,
       restart_lsn,
       confirmed_flush_lsn,
       pg_size_pretty(pg_wal_lsn_diff(now_at.lsn, restart_lsn)) AS retained,
       pg_size_pretty(pg_wal_lsn_diff(now_at.lsn, confirmed_flush_lsn)) AS unconfirmed,
       pg_size_pretty(safe_wal_size) AS safe
FROM pg_replication_slots,
     (SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                  ELSE pg_current_wal_lsn() END) AS now_at (lsn)
WHERE slot_type = 'logical'
ORDER BY slot_name;
