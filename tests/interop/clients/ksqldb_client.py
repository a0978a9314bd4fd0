"""A session of PyPI's ksqldb, which speaks HTTP/2 without TLS. The argument is the server's URL."""

from __future__ import annotations

import asyncio
import sys

from ksqldb import KSQLdbClient

client = KSQLdbClient(sys.argv[1])


async def watch_a_table() -> None:
    rows = client.query_async("SELECT * FROM totals EMIT CHANGES;", timeout=60)
    head = await anext(rows)
    assert head["columnNames"] == ["NAME", "TOTAL"], head
    acks = client.inserts_stream("clicks", [{"name": "ann", "n": 1}, {"name": "ann", "n": 2}])
    assert acks == [{"status": "ok", "seq": 0}, {"status": "ok", "seq": 1}], acks
    while await anext(rows) != ["ann", 3]:
        pass
    assert client.close_query(head["queryId"])
    assert [row async for row in rows] == []


client.ksql("""
    CREATE STREAM clicks (name STRING KEY, n INT)
        WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON', PARTITIONS=2);
    CREATE TABLE totals AS SELECT name, SUM(n) total FROM clicks GROUP BY name;
""")
assert any(it["name"] == "ksql.service.id" for it in client.get_properties())
asyncio.run(watch_a_table())
assert client.query_sync("SELECT * FROM totals WHERE name = 'ann';")[1:] == [["ann", 3]]
assert client.query_sync("SELECT n FROM clicks;")[1:] == [[1], [2]]
