-- An ordinary event, one with unusual text, one with nulls, and one with empty values.
INSERT INTO outbox VALUES ('00000000-0000-4000-8000-000000000001', 'order', 'o-1', 'Placed',
    '{"total": 12.50, "lines": [1, 2]}', '\x0001fffe80', 7, 12.50, 0.25, true, 'plain', '2026-01-02 03:04:05.678901');
INSERT INTO outbox VALUES ('00000000-0000-4000-8000-000000000002', 'customer', 'Zoë "Z"', 'Renamed',
    '{"name": "Zoë 東京 😀"}', 'text', -1, -0.01, 1e21, false, E'Zoë "東京" 😀 \\ \n', '1969-12-31 23:59:59');
INSERT INTO outbox (id, aggregatetype, type) VALUES ('00000000-0000-4000-8000-000000000003', 'order', 'Removed');
INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload, content, note)
    VALUES ('00000000-0000-4000-8000-000000000004', 'order', '', '', '{}', '', '');
