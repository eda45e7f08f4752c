-- The shop of ../backlog.sql, with payloads of about 270 bytes.
CREATE DATABASE bench;
USE bench;
CREATE TABLE business (id bigint AUTO_INCREMENT PRIMARY KEY, aggregate_id varchar(36), amount decimal(12, 2), note longtext);
CREATE TABLE outbox (
    id varchar(36) PRIMARY KEY,
    aggregate_type varchar(64) NOT NULL,
    aggregate_id varchar(36) NOT NULL,
    type varchar(64) NOT NULL,
    payload json NOT NULL,
    created_at datetime(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)
);

-- `per` events in each transaction, and beside them a row of the business. The relays need not parse this.
SET sql_log_bin = 0;
DELIMITER //
CREATE PROCEDURE fill(events bigint, per int, is_xa bool)
BEGIN
    DECLARE n bigint DEFAULT 0;
    DECLARE kind, aggregate varchar(36);
    WHILE n < events DO
        SET kind = ELT(1 + n % 8, 'order', 'payment', 'invoice', 'shipment', 'customer', 'claim', 'policy', 'stock'),
            aggregate = BIN_TO_UUID(UNHEX(SUBSTRING(SHA2(FLOOR(RAND() * 100000), 256), 1, 32)));
        IF n % per = 0 THEN
            IF is_xa THEN XA START 'bench'; ELSE START TRANSACTION; END IF;
            INSERT INTO business (aggregate_id, amount, note) VALUES (aggregate, n % 1000, 'by the web shop');
        END IF;
        INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
        VALUES (CONCAT(LPAD(HEX(n), 8, '0'), SUBSTRING(aggregate, 9)), kind, aggregate, CONCAT(kind, 'Changed'), CONCAT(
            '{"ts": ', FLOOR(UNIX_TIMESTAMP(SYSDATE(6)) * 1000000), ', "n": ', n, ', "orderId": "', aggregate,
            '", "currency": "EUR", "lines": [{"sku": "SKU-', 10000 + n % 89999, '", "qty": ', 1 + n % 8, ', "price": ', n % 400,
            '.95, "name": "Wireless Mouse"}, {"sku": "SKU-', 99999 - n % 89999, '", "qty": ', 1 + n % 7, ', "price": ', n % 390,
            '.49, "name": "Desk Lamp"}]}'));
        SET n = n + 1;
        IF n % per = 0 THEN
            IF is_xa THEN XA END 'bench'; XA PREPARE 'bench'; XA COMMIT 'bench'; ELSE COMMIT; END IF;
        END IF;
    END WHILE;
END//
