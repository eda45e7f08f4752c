-- @rows events like those of backlog.sql, a millisecond apart, whose ids are random. Inserting them in the order of their
-- ids is much faster.
USE bench;
SET sql_log_bin = 0, cte_max_recursion_depth = 4294967295;
INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload, created_at)
WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < @rows),
events AS (
    SELECT n, BIN_TO_UUID(UNHEX(LEFT(SHA2(CONCAT('event ', n), 256), 32))) AS id,
        ELT(1 + n % 8, 'order', 'payment', 'invoice', 'shipment', 'customer', 'claim', 'policy', 'stock') AS kind,
        BIN_TO_UUID(UNHEX(LEFT(SHA2(n % 100000, 256), 32))) AS aggregate
    FROM numbers)
SELECT id, kind, aggregate, CONCAT(kind, 'Changed'), CONCAT(
    '{"ts": ', 1767225600000000 + n * 1000, ', "n": ', n, ', "orderId": "', aggregate,
    '", "currency": "EUR", "lines": [{"sku": "SKU-', 10000 + n % 89999, '", "qty": ', 1 + n % 8, ', "price": ', n % 400,
    '.95, "name": "Wireless Mouse"}, {"sku": "SKU-', 99999 - n % 89999, '", "qty": ', 1 + n % 7, ', "price": ', n % 390,
    '.49, "name": "Desk Lamp"}]}'),
    '2026-01-01' + INTERVAL n * 1000 MICROSECOND
FROM events ORDER BY id;
ANALYZE TABLE outbox;
