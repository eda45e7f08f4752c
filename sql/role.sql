-- Creates the role that outboxd connects as, with read-only access to the WAL and the outbox.
--
-- Run as a superuser in the outbox database:
--
--   psql -d claims -v password=... -f sql/role.sql
--
-- Reading the WAL requires the REPLICATION attribute. Managed services grant it differently: on Amazon
-- RDS, run GRANT rds_replication TO debezium; on Azure, run ALTER ROLE as the server administrator.
--
-- If the role exists, this replaces its password. For a role that is in use, run `outboxd setup` instead.

SELECT 'CREATE ROLE debezium'
WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'debezium') \gexec

ALTER ROLE debezium LOGIN REPLICATION PASSWORD :'password';

SELECT current_database() AS database \gset
GRANT CONNECT ON DATABASE :"database" TO debezium;
GRANT USAGE ON SCHEMA public TO debezium;
GRANT SELECT ON public.outbox TO debezium;
