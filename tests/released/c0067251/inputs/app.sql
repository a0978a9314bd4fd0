CREATE STREAM sales (id INT, customer STRING, price DOUBLE) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
CREATE STREAM large AS SELECT id, price * 2 AS twice FROM sales WHERE price > 10;
