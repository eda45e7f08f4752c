CREATE TABLE outbox (
    id uuid PRIMARY KEY,
    aggregatetype text NOT NULL,
    aggregateid text,
    type text NOT NULL,
    payload jsonb,
    content bytea,
    version int,
    total numeric(10, 2),
    ratio float8,
    is_urgent boolean,
    note text,
    created_at timestamp
);
