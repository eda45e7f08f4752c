-- Makes the transactions of two claims fail, each at another step.

CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'refused by the test'; END $$;

-- The claim has been inserted by then, and stays unless it is in the event's transaction.
CREATE TRIGGER refuse_event BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (NEW.aggregate_id = 'FAILS-AT-EVENT') EXECUTE FUNCTION refuse();

-- The event is in the WAL by then, and must not be shown.
CREATE CONSTRAINT TRIGGER refuse_commit AFTER INSERT ON claims INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.id = 'FAILS-AT-COMMIT') EXECUTE FUNCTION refuse();
