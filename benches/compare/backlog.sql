-- A shop's outbox, and what fills it: orders with their lines as payload, 8 aggregate types, 100,000
-- aggregates. The payload carries when it was written ("ts", microseconds) and its number ("n").
CREATE TABLE business (id bigserial PRIMARY KEY, aggregate_id text, amount numeric, note text);
CREATE TABLE noise (id bigserial PRIMARY KEY, body text);
CREATE TABLE outbox (
    id uuid PRIMARY KEY,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    type text NOT NULL,
    payload jsonb NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
);
CREATE PUBLICATION bench FOR TABLE outbox;

-- Blocks of order lines that make payloads of about 270 bytes, 1 KB, 9.5 KB and 400 bytes.
CREATE TABLE blocks (size text, n int, lines text, PRIMARY KEY (size, n));
SELECT setseed(0.42);
INSERT INTO blocks
SELECT size, n, (
    SELECT string_agg(format('{"sku": "SKU-%s", "qty": %s, "price": %s.%s, "name": "%s"}',
        10000 + (random() * 89999)::int, 1 + (random() * 8)::int, (random() * 400)::int, 10 + (random() * 89)::int,
        (ARRAY['Wireless Mouse', 'Desk Lamp', 'USB-C Cable', 'Notebook A5'])[1 + (n + line) % 4]), ', ')
    FROM generate_series(1, count) AS line)
FROM (VALUES ('300', 2), ('1k', 12), ('10k', 136), ('400', 4)) AS sizes (size, count), generate_series(0, 511) AS n;

CREATE FUNCTION kind(i bigint) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT (ARRAY['order', 'payment', 'invoice', 'shipment', 'customer', 'claim', 'policy', 'stock'])[1 + i % 8]
$$;
CREATE FUNCTION aggregate(i bigint) RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT md5(i::text)::uuid::text $$;
CREATE FUNCTION payload(n bigint, lines text) RETURNS jsonb LANGUAGE sql VOLATILE AS $$
    SELECT format('{"ts": %s, "n": %s, "orderId": "%s", "currency": "EUR", "lines": [%s]}',
        (extract(epoch FROM clock_timestamp()) * 1000000)::bigint, n, md5(n::text)::uuid, lines)::jsonb
$$;

-- `per` events in each transaction; beside them a row of the business, and `foreign_rows` of another table.
CREATE PROCEDURE fill(events bigint, size text, per int, foreign_rows int) LANGUAGE plpgsql AS $$
DECLARE
    block text[];
BEGIN
    SELECT array_agg(lines ORDER BY blocks.n) INTO block FROM blocks WHERE blocks.size = fill.size;
    FOR i IN 0 .. events / per - 1 LOOP
        INSERT INTO business (aggregate_id, amount, note) VALUES (aggregate(i % 100000), i % 1000, 'by the web shop');
        INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
        SELECT gen_random_uuid(), kind(n), aggregate((random() * 99999)::bigint), kind(n) || 'Changed',
            payload(n, block[1 + n % 512])
        FROM generate_series(i * per, (i + 1) * per - 1) AS n;
        IF foreign_rows > 0 THEN
            INSERT INTO noise (body) SELECT block[1 + (i + n) % 512] FROM generate_series(1, foreign_rows) AS n;
        END IF;
        COMMIT;
    END LOOP;
END
$$;
