"""A config of Debezium 1 on a real PostgreSQL, before and after its keys get their new names."""

from harness.debezium import read_events

from connect.postgres import Scene, config


def debezium_1(suite):
    with Scene(suite, "old-names") as it:
        it.sql("CREATE TABLE private (id int PRIMARY KEY); INSERT INTO private VALUES (1)")
        it.sql("INSERT INTO t VALUES (1, 'secret')")
        old = config(it.server, table_whitelist="public.t", column_blacklist="public.t.v")
        old["database.server.name"] = old.pop("topic.prefix")
        it.worker.run("db", old | {"snapshot.mode": "exported"})
        it.expect("r1")
        it.sql("INSERT INTO private VALUES (2); INSERT INTO t VALUES (2, 'secret')")
        it.expect("r1 c2")
        warning = it.worker.status("db")["connector"]["last_error"]["message"]
        assert "Rename it to table.include.list" in warning, warning

        it.stop()
        it.sql("INSERT INTO t VALUES (3, 'secret')")
        it.resume(table_include_list="public.t", column_exclude_list="public.t.v")
        it.expect("r1 c2 c3")
        assert [event["after"] for event in it.values()] == [{"id": 1}, {"id": 2}, {"id": 3}]
        assert list(read_events(suite, it.broker, r"db\.public\..*")) == ["db.public.t"]


def connect_old_names(suite):
    suite.test("connect-old-names", lambda: debezium_1(suite))
