-- The outbox.
CREATE TABLE outbox (id uuid PRIMARY KEY);
