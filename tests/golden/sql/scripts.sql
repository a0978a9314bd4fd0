--@test: a record passes through a chain of queries
CREATE STREAM parcels (depot STRING KEY, grams INT) WITH (KAFKA_TOPIC='parcels', VALUE_FORMAT='JSON');
CREATE STREAM heavy AS SELECT * FROM parcels WHERE grams > 1000;
CREATE TABLE loads AS SELECT depot, SUM(grams) AS grams FROM heavy WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY depot;
INSERT INTO parcels (ROWTIME, depot, grams) VALUES (61000, 'north', 500);
INSERT INTO parcels (ROWTIME, depot, grams) VALUES (62000, 'north', 1500);
ASSERT VALUES loads (depot, grams, WINDOWSTART) VALUES ('north', 1500, 60000);

--@test: a query that replaces another keeps its state
CREATE STREAM parcels (depot STRING KEY, grams INT) WITH (KAFKA_TOPIC='parcels', VALUE_FORMAT='JSON');
CREATE TABLE counts AS SELECT depot, COUNT(*) AS n FROM parcels WHERE grams > 0 GROUP BY depot;
INSERT INTO parcels VALUES ('north', 5);
CREATE OR REPLACE TABLE counts AS SELECT depot, COUNT(*) AS n FROM parcels WHERE grams > 10 GROUP BY depot;
INSERT INTO parcels VALUES ('north', 5);
INSERT INTO parcels VALUES ('north', 50);
ASSERT VALUES counts VALUES ('north', 1);
ASSERT VALUES counts VALUES ('north', 2);

--@test: a paused query catches up
DEFINE format = 'AVRO';
CREATE STREAM parcels (grams INT) WITH (KAFKA_TOPIC='parcels', VALUE_FORMAT='${format}');
CREATE STREAM copy AS SELECT * FROM parcels;
PAUSE ALL;
INSERT INTO parcels VALUES (5);
RESUME ALL;
ASSERT VALUES copy VALUES (5);

--@test: a format refuses a type that it cannot hold
--@expected.message: does not support type 'ARRAY'
CREATE STREAM parcels (scans ARRAY<INT>) WITH (KAFKA_TOPIC='parcels', VALUE_FORMAT='DELIMITED');
