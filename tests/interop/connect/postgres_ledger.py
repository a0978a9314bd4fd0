"""What PostgreSQL changes without telling the stream arrives anyway, or is in the ledger.

The scenes that depend on the server's catalog also run on the oldest and the newest server.
"""

from harness import wait_for
from harness.connect import path_of
from harness.debezium import read_events
from harness.postgres import NEWEST, OLDEST

from connect.postgres import Scene, config

OFTEN = {"status_update_interval_ms": 200}
RESELECT = "io.debezium.processors.reselect.ReselectColumnsPostProcessor"
PARTED = """CREATE TABLE @ (id int PRIMARY KEY, v int) PARTITION BY RANGE (id);
    CREATE TABLE @_1 PARTITION OF @ FOR VALUES FROM (0) TO (10); INSERT INTO @ VALUES (1, 1);"""
PLAIN = "CREATE TABLE @ (id int PRIMARY KEY, v int); INSERT INTO @ VALUES (1, 1);"
ATTACH = """CREATE TABLE @_2 (LIKE @); INSERT INTO @_2 VALUES (11);
    ALTER TABLE @ ATTACH PARTITION @_2 FOR VALUES FROM (10) TO (20)"""
MOODY = """CREATE TYPE @_mood AS ENUM ('a'); CREATE TABLE @ (id int PRIMARY KEY, v @_mood[]);
    INSERT INTO @ VALUES (1, '{a}');"""
UNLOGGED = "BEGIN; ALTER TABLE @ SET UNLOGGED; UPDATE @ SET v = 2; ALTER TABLE @ SET LOGGED; COMMIT"
KEPT = ["1.5", "0::bigint", "60 * 60", "-1", "2 - 0.25"]

#: A table, a migration, and its entries. `@` stands for the table's name.
MIGRATIONS = [
    (PLAIN, "INSERT INTO @ VALUES (2); UPDATE @ SET v = 3; DELETE FROM @ WHERE id = 1"),
    (PLAIN, "ALTER TABLE @ ADD c text, ALTER v SET NOT NULL, ALTER v SET DEFAULT 2; ANALYZE @"),
    (PLAIN, "ALTER TABLE @ DROP v; CREATE INDEX ON @ (id); GRANT SELECT ON @ TO PUBLIC"),
    (PLAIN + "ALTER TABLE @ ADD c int DEFAULT 1;", "VACUUM FULL @"),
    (PLAIN + "ALTER TABLE @ ADD c text DEFAULT '';", "VACUUM FULL @; UPDATE @ SET v = 2"),
    (
        PLAIN + "ALTER TABLE @ ADD c text;",
        "BEGIN; ALTER TABLE @ SET UNLOGGED; ALTER TABLE @ SET LOGGED; COMMIT; UPDATE @ SET v = 2",
        "@ rewritten-table",
    ),
    (PLAIN, "ALTER TABLE @ ADD a text[] NOT NULL DEFAULT '{}', ADD b inet NOT NULL DEFAULT '::1'"),
    *((PLAIN, f"ALTER TABLE @ ADD c numeric(9,2) NOT NULL DEFAULT {default}") for default in KEPT),
    (PLAIN, "ALTER TABLE @ ADD c numeric(9,2) DEFAULT 1.5"),
    (PLAIN, "ALTER TABLE @ ADD c text[] DEFAULT '{}'", "@.c added-column"),
    ("", PLAIN),
    ("", f"BEGIN; {PARTED} COMMIT"),
    (MOODY, "ALTER TYPE @_mood ADD VALUE 'b'"),
    (MOODY, "ALTER TYPE @_mood RENAME VALUE 'a' TO 'b'", "@.v renamed-label"),
    (PLAIN, "ALTER TABLE @ ADD c timestamptz DEFAULT now()", "@.c added-column"),
    (PLAIN, "ALTER TABLE @ ADD c text NOT NULL DEFAULT current_user", "@.c added-column"),
    (PLAIN, "ALTER TABLE @ ADD c bigserial", "@.c added-column"),
    (PLAIN, "ALTER TABLE @ ADD c numeric DEFAULT 1.5", "@.c added-column"),
    (PLAIN, "ALTER TABLE @ ADD c int DEFAULT 1; ALTER TABLE @ ALTER c DROP DEFAULT", "@.c added-column"),
    (PLAIN, "ALTER TABLE @ ADD c int; ALTER TABLE @ ALTER c SET DEFAULT 1", "@.c added-column"),
    (PLAIN, "ALTER TABLE @ DROP v; ALTER TABLE @ ADD v int", "@.v added-column"),
    (PLAIN, "ALTER TABLE @ ALTER id TYPE bigint"),
    (PLAIN, "ALTER TABLE @ ALTER v TYPE int USING v + 1", "@.v rewritten-column"),
    (PLAIN, "ALTER TABLE @ ALTER v TYPE int USING 2; VACUUM FULL @", "@.v rewritten-column"),
    (
        PLAIN + "ALTER TABLE @ ADD c text;",
        "BEGIN; ALTER TABLE @ ALTER v TYPE int USING 2; CLUSTER @ USING @_pkey; COMMIT",
        "@.v rewritten-column",
    ),
    (PLAIN, "ALTER TABLE @ RENAME v TO w", "@.w renamed-column"),
    (PLAIN, "ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (id, v)", "@ changed-key"),
    (PLAIN, "ALTER TABLE @ RENAME TO @_new", "@ renamed-table", "@_new joined-table"),
    (PLAIN, "DROP TABLE @", "@ dropped-table"),
    (PLAIN, "BEGIN; TRUNCATE @; INSERT INTO @ VALUES (2); COMMIT", "@ skipped-truncate"),
    (PLAIN, "ALTER TABLE @ SET UNLOGGED", "@ unlogged-table"),
    (PLAIN, UNLOGGED, "@ rewritten-table"),
    (PLAIN, f"{UNLOGGED}; VACUUM FULL @", "@ rewritten-table"),
    (PLAIN + "ALTER TABLE @ ADD c text;", f"{UNLOGGED}; VACUUM FULL @", "@ rewritten-table"),
    (PLAIN, "CREATE TABLE @_heir (PRIMARY KEY (id)) INHERITS (@)", "@ inherited-rows"),
    (
        PLAIN.replace("@", "@_hidden"),
        "ALTER TABLE @_hidden RENAME TO @",
        "@ joined-table",
    ),
    (
        "",
        f"BEGIN; {PLAIN.replace('@', '@_hidden')} ALTER TABLE @_hidden RENAME TO @; COMMIT",
        "@ joined-table",
    ),
]

#: The same for a publication that has partitions under their table's name.
PARTITIONS = [
    (PARTED, "CREATE TABLE @_2 PARTITION OF @ DEFAULT; INSERT INTO @ VALUES (11)"),
    (PARTED, f"BEGIN; {ATTACH}; COMMIT", "@ attached-partition"),
    (PARTED, "ALTER TABLE @ DETACH PARTITION @_1", "@ removed-partition", "@_1 joined-table"),
    (PARTED, "DROP TABLE @_1", "@ removed-partition"),
    (PARTED, "TRUNCATE @_1", "@ rewritten-table"),
    (PARTED, "TRUNCATE @_1; INSERT INTO @ VALUES (2); VACUUM FULL @_1", "@ rewritten-table"),
    (PARTED, "ALTER TABLE @ ALTER v TYPE bigint"),
    (PARTED, "ALTER TABLE @ ALTER v TYPE smallint", "@.v rewritten-column"),
]


def wait_for_survey(it, marker):
    """Returns once the task has streamed all that is committed, and has then seen the catalog."""
    it.wait_until_confirmed()
    it.sql(f"CREATE UNLOGGED TABLE {marker} ()")
    it.enters(f"{marker} unlogged-table")


def migrations(suite, version):
    """Each migration gives exactly its entries, both while the task runs and while it is down."""
    cases = MIGRATIONS + (PARTITIONS if version != OLDEST else [])
    keys = OFTEN | {"table_exclude_list": ".*_hidden"}
    keys |= {"publish_via_partition_root": str(version != OLDEST).lower()}

    def part(when, pick):
        return [it.replace("@", f"{when}{n}") for n, case in enumerate(cases) for it in pick(case)]

    with Scene(suite, f"pg-migrations-{version}", version=version) as it:
        it.sql("".join(part("up", lambda case: case[:1]) + part("down", lambda case: case[:1])))
        it.run(**keys)
        wait_for_survey(it, "first")
        wanted = {"first unlogged-table"}
        assert it.ledger() == wanted, it.ledger()
        for when in ("up", "down"):
            if when == "down":
                it.wait_until_confirmed()
                it.stop()
            it.sql(";".join(part(when, lambda case: case[1:2])))
            if when == "down":
                it.resume(**keys)
            wanted |= {*part(when, lambda case: case[2:]), f"{when} unlogged-table"}
            wait_for_survey(it, when)
            it.enters(*wanted)
            assert it.ledger() == wanted, it.ledger() - wanted


def publications(suite, version):
    """An administrator changes the publication under a running task, and then drops it."""
    with Scene(suite, f"pg-publications-{version}", version=version) as it:
        it.sql("".join(PLAIN.replace("@", name) for name in ("out", "back", "late")))
        it.sql(PARTED.replace("@", "parted"))
        it.sql("CREATE PUBLICATION dbz_publication FOR TABLE t, out, back, parted_1")
        it.run(**OFTEN)
        it.enters("late unpublished-table")
        wait_for(lambda: it.values("parted_1"), "the snapshot", pause=0.05)
        it.wait_until_confirmed()
        assert not it.values("parted"), "its topic would never get a change"
        it.stop()
        it.sql("VACUUM FULL back; UPDATE back SET v = 2")
        it.resume(**OFTEN)
        wait_for_survey(it, "vacuumed")
        wait_for_survey(it, "again")
        assert "back rewritten-table" not in it.ledger()
        alter = "ALTER PUBLICATION dbz_publication"
        it.sql(f"""BEGIN; CREATE TABLE born (id int PRIMARY KEY, v int); {alter} ADD TABLE born;
            INSERT INTO born VALUES (1, 1); ALTER TABLE born ALTER v TYPE int USING 2; COMMIT""")
        it.enters("born rewritten-table")
        it.sql(f"BEGIN; {alter} DROP TABLE out, back; {alter} ADD TABLE back, late; COMMIT")
        it.enters("out unpublished-table", "back altered-publication", "late joined-table")
        assert not any(entry.startswith("t ") for entry in it.ledger()), it.ledger()
        it.sql(f"{alter} SET (publish = 'insert')")
        it.enters("t unpublished-operation")
        if version != OLDEST:
            it.sql(f"BEGIN; {alter} DROP TABLE back; {alter} ADD TABLE back WHERE (id > 0); COMMIT")
            it.enters("back narrowed-publication")
        it.sql("""DROP PUBLICATION dbz_publication; INSERT INTO t VALUES (1);
            CREATE PUBLICATION dbz_publication FOR ALL TABLES; INSERT INTO t VALUES (2)""")
        it.fails_with("publication dbz_publication does not exist", "when_needed")
        wait_for(lambda: "lost" in it.worker.offsets("db")[0]["offset"], "the note", pause=0.05)
        it.run(snapshot_mode="when_needed")
        it.expect("r1 r2")
        it.enters("t missed-changes")


def narrowed_publication(suite):
    """Both kinds of snapshot have the rows and the columns that the stream has."""
    with Scene(suite, "pg-narrowed") as it:
        it.sql(f"""ALTER TABLE t ADD secret text; {PARTED.replace("@", "parted")}
            INSERT INTO t SELECT generate_series(1, 9), 'a', 'hidden'; INSERT INTO parted VALUES (2);
            CREATE PUBLICATION dbz_publication FOR TABLE t (id, v) WHERE (id % 3 = 0),
                parted (id) WHERE (id > 1) WITH (publish_via_partition_root)""")
        it.sql("""CREATE TABLE coded (id int PRIMARY KEY, code int NOT NULL UNIQUE);
            ALTER TABLE coded REPLICA IDENTITY USING INDEX coded_code_key;
            INSERT INTO coded VALUES (1, 7); ALTER PUBLICATION dbz_publication ADD TABLE coded (code)""")
        it.run(incremental_snapshot_chunk_size=2)
        it.sql("UPDATE t SET v = 'a'")
        it.expect("r3 r6 r9 u3 u6 u9")
        it.worker.ask("POST", path_of("db", "snapshots"), {"tables": ["coded", "t", "parted"]})
        wait_for(lambda: len(it.values("parted")) >= 2, "the snapshots", pause=0.1)
        assert [event["after"] for event in it.values("parted")] == [{"id": 2}] * 2
        rows = [{"id": number, "v": "a"} for number in (3, 6, 9)]
        assert [event["after"] for event in it.values()] == rows * 3
        it.sql("DELETE FROM coded")
        wait_for(lambda: len(it.values("coded")) == 3, "the delete", pause=0.1)
        coded = read_events(suite, it.broker, "db.public.coded")["db.public.coded"]
        assert all(event["key"] == {"code": 7} for event in coded), coded

        it.stop()
        it.resume(**OFTEN, column_exclude_list="public.t.v")
        wait_for_survey(it, "left_out")
        it.wait_until_confirmed()
        assert "t.v added-column" not in it.ledger()
        it.stop()
        it.resume(**OFTEN)
        it.enters("t.v added-column")


def generated_columns(suite):
    """On PostgreSQL 18, nothing that the connector does makes the server refuse an update."""
    with Scene(suite, "pg-generated", version=NEWEST) as it:
        it.sql("""
            ALTER TABLE t ADD big text GENERATED ALWAYS AS (upper(v)) STORED;
            CREATE TABLE seen (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) VIRTUAL);
            ALTER TABLE seen REPLICA IDENTITY FULL; CREATE PUBLICATION others FOR TABLE t;
            INSERT INTO t VALUES (1, 'a')""")
        keys = {"replica_identity_autoset_values": "public.t:FULL"}
        it.worker.put("db", config(it.server, **keys))
        it.fails_with("was undone", "publish_generated_columns")
        it.sql("UPDATE t SET v = v; ALTER PUBLICATION others SET (publish_generated_columns = stored)")
        it.fails_with("would refuse updates", "public.seen")
        it.sql("UPDATE seen SET id = id; ALTER TABLE seen REPLICA IDENTITY DEFAULT")
        it.expect("r1")
        it.sql("UPDATE t SET v = 'b'; INSERT INTO seen VALUES (1)")
        it.expect("r1 u1")
        assert [it.values()[-1][row]["big"] for row in ("before", "after")] == ["A", "B"]
        wait_for(lambda: "twice of public.seen is generated" in it.worker.said(), "the warning")
        assert not it.ledger(), it.ledger()


def large_values(suite):
    """Unchanged values come from the table, and each placeholder is in the ledger."""

    def bodies(start):
        """Returns the beginning of each new row's text."""
        it.wait_until_confirmed()
        return [(row["v"] or "")[:4] for event in it.values()[start:] if (row := event["after"])]

    with Scene(suite, "pg-large") as it:
        it.sql("""
            ALTER TABLE t ADD n int, ALTER v SET STORAGE EXTERNAL;
            INSERT INTO t SELECT id, repeat(to_char(id, 'fm0000'), 900) FROM generate_series(1, 200) id;
            CREATE USER blind REPLICATION PASSWORD 'its own'""")
        it.run(snapshot_mode="no_data")
        it.stop()
        it.sql("".join(f"UPDATE t SET n = 1 WHERE id = {id};" for id in range(1, 201)))
        it.sql("UPDATE t SET id = 0 WHERE id = 200; UPDATE t SET id = 200 WHERE id = 0")
        it.resume(snapshot_mode="no_data")
        assert bodies(0) == [*(f"{id:04}" for id in range(1, 201)), "__de", "0200"]
        # Nothing shows that the row which takes the key 200 is the one that has had it.
        it.enters("t.v value-of-removed-row", "t.v value-of-later-change")
        assert len(it.ledger()) == 2, it.ledger()

        def update(statements, **keys):
            it.stop()
            start = len(it.values())
            it.sql(statements)
            it.resume(snapshot_mode="no_data", **keys)
            return start

        touch = "UPDATE t SET n = 2 WHERE id = 1"
        assert bodies(update(touch, unavailable_value_placeholder="kept")) == ["kept"]
        it.enters("t.v placeholder")
        blind = {"database_user": "blind", "database_password": "its own"}
        assert bodies(update(touch, **blind)) == ["__de"]
        assert "permission denied" in it.worker.said()
        assert bodies(update(f"GRANT SELECT (id, v) ON t TO blind; {touch}", **blind)) == ["0001"]
        it.stop()
        start = len(it.values())
        it.sql(touch)
        with it.open_transaction("LOCK t"):
            it.resume(snapshot_mode="no_data", snapshot_lock_timeout_ms=200)
            it.fails_with("public.t", "has been locked")
        assert bodies(start) == ["0001"]
        reselect = {"post_processors": "r", "post_processors_r_type": RESELECT}
        reselect |= {"post_processors_r_reselect_columns_include_list": "public.t:v"}
        later = f"{touch}; INSERT INTO t VALUES (0); UPDATE t SET v = 'late' WHERE id = 0"
        it.stop()
        it.worker.ask("DELETE", path_of("db", "ledger"))
        start = update(later, **reselect, unavailable_value_placeholder="kept")
        assert bodies(start) == ["0001", "late", "late"]
        it.enters("t.v value-of-later-change")
        strict = reselect | {"post_processors_r_reselect_error_handling_mode": "fail"}
        update(f"{touch}; DELETE FROM t WHERE id = 1", **strict)
        it.fails_with("the row is gone", "reselect.error.handling.mode")


#: What follows an update of the row 1 before it is read, and whether that gives it another text.
SEQUELS = [
    ("COMMIT", False),
    ("COMMIT; UPDATE @ SET n = 2; UPDATE @ SET n = 3", False),
    ("UPDATE @ SET n = 2; SAVEPOINT s; UPDATE @ SET n = 3; COMMIT", False),
    ("COMMIT; UPDATE @ SET n = 2 WHERE id = 1; UPDATE @ SET v = 'new' WHERE id = 2", False),
    ("COMMIT; UPDATE @ SET n = 2; INSERT INTO @ VALUES (3)", False),
    ("COMMIT; BEGIN; UPDATE @ SET v = 'new'; ROLLBACK", False),
    ("COMMIT; UPDATE @ SET v = 'new'", True),
    ("COMMIT; UPDATE @ SET v = NULL", True),
    ("UPDATE @ SET v = 'new'; COMMIT", True),
    ("COMMIT; DELETE FROM @; INSERT INTO @ VALUES (1, 'new')", True),
    ("COMMIT; DELETE FROM @; INSERT INTO @ VALUES (1.0, 'new')", True),
    ("COMMIT; DELETE FROM @ WHERE id = 1; UPDATE @ SET id = 1", True),
]


def later_values(suite, version):
    """The ledger has exactly the tables in which an event has got the text of a later change."""
    table = """CREATE TABLE @ (id numeric PRIMARY KEY, v text, n int);
        ALTER TABLE @ ALTER v SET STORAGE EXTERNAL;
        INSERT INTO @ VALUES (1, repeat('1', 4000)), (2, repeat('2', 4000));"""
    with Scene(suite, f"pg-later-{version}", version=version) as it:
        names = [f"s{number}" for number in range(len(SEQUELS))]
        it.sql("".join(table.replace("@", name) for name in [*names, "far", "calm"]))
        it.run(snapshot_mode="no_data")
        it.stop()
        for name, (sequel, _) in zip(names, SEQUELS):
            it.sql(f"BEGIN; UPDATE @ SET n = 1 WHERE id = 1; {sequel}".replace("@", name))
        # The task fails between the query and the change that it has read.
        it.sql("""ALTER TABLE t ADD price numeric NOT NULL; UPDATE far SET n = 1;
            INSERT INTO t VALUES (1, '', 'NaN'); UPDATE far SET v = 'new'""")
        it.resume(snapshot_mode="no_data")
        it.fails_with("not a finite number")
        it.stop()
        it.resume(snapshot_mode="no_data", decimal_handling_mode="string")
        it.sql("UPDATE calm SET n = 1; UPDATE calm SET n = 2")
        it.wait_until_confirmed()
        it.sql("UPDATE calm SET v = 'new'")
        it.wait_until_confirmed()
        wrong = [name for name in names if it.values(name)[0]["after"]["v"] != "1" * 4000]
        assert wrong == [name for name, (_, is_later) in zip(names, SEQUELS) if is_later], wrong
        wanted = {f"{name}.v value-of-later-change" for name in [*wrong, "far"]}
        it.enters(*wanted)
        assert it.ledger() == wanted, it.ledger() - wanted


def inexact_values(suite):
    """Each value that an event only approximates has an entry, and an optional field no zero."""
    values = [
        ("interval", "1:02:03", "1 month", "interval-as-microseconds"),
        ("date", "2024-02-29", "infinity", "infinity-as-number"),
        ("timetz", "12:00+00", "12:00+02", "time-without-offset"),
        ("varbit(2)", "01", "1", "bits-without-length"),
        ("int[]", "{1}", "[0:0]={1}", "array-without-bounds"),
        ("text[]", "{a}", "{{a}}", "unconvertible-value"),
        ("numeric", "1.50", "NaN", "unconvertible-value"),
        ("text", "__debezium", "__debezium_unavailable_value", "text-like-placeholder"),
        ("bytea", "__debezium", "__debezium_unavailable_value", "text-like-placeholder"),
    ]
    with Scene(suite, "pg-inexact") as it:
        columns = ", ".join(f"c{number} {value[0]}" for number, value in enumerate(values))
        for table, index in (("exact", 1), ("inexact", 2)):
            row = ", ".join(f"'{value[index]}'" for value in values)
            it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, {columns}, at date DEFAULT now())")
            it.sql(f"INSERT INTO {table} VALUES (1, {row}, NULL)")
        it.run(value_converter="org.apache.kafka.connect.json.JsonConverter")
        wanted = {f"inexact.c{number} {value[3]}" for number, value in enumerate(values)}
        it.enters(*wanted)
        it.sql("UPDATE inexact SET id = id")
        it.wait_until_confirmed()
        assert it.ledger() == wanted, it.ledger() - wanted
        [[exact]] = read_events(suite, it.broker, "db.public.exact").values()
        assert exact["value"]["payload"]["after"]["at"] is None

        def places():
            entry = it.worker.status("db")["connector"]["ledger"][0]
            return entry["first"]["offset"] == "snapshot" and "/" in entry["last"]["offset"]

        wait_for(places, "an entry with both places", pause=0.1)
        entries = it.worker.status("db")["connector"]["ledger"]
        cures = {entry["column"]: entry["cure"] for entry in entries}
        again = "; then run ottla connect snapshot db public.inexact"
        assert cures["c6"] == f"set decimal.handling.mode=string or double{again}", cures
        assert "the type text" in cures["c5"] and cures["c5"].endswith(again), cures
        it.stop()
        it.sql("ALTER TABLE inexact ALTER c5 TYPE text")
        it.resume(decimal_handling_mode="string")
        it.worker.ask("POST", path_of("db", "snapshots"), {"tables": ["inexact"]})
        wait_for(lambda: it.values("inexact")[-1].get("op") == "r", "the snapshot", pause=0.1)
        assert [it.values("inexact")[-1]["after"][name] for name in ("c5", "c6")] == ["{{a}}", "NAN"]


def silent_server(suite):
    """The server decodes a rewrite without a word, for longer than its own limit of silence."""
    with Scene(suite, "pg-silent", "wal_sender_timeout=1s", "max_wal_size=4GB") as it:
        it.sql("CREATE TABLE other AS SELECT generate_series(1, 1500000) n")
        keys = {"table_include_list": "public.t", "publication_autocreate_mode": "filtered"}
        it.run(**keys, snapshot_mode="no_data")
        it.wait_until_confirmed()
        it.sql("ALTER TABLE other ALTER n TYPE bigint; INSERT INTO t VALUES (1)")
        wait_for(it.values, "the row after the rewrite", 240, pause=0.5)


def connect_postgres_ledger(suite):
    cases = {test.__name__: (test,) for test in (generated_columns, large_values, inexact_values)}
    cases["narrowed_publication"] = (narrowed_publication,)
    cases["silent_server"] = (silent_server,)
    for test in (migrations, publications, later_values):
        cases[test.__name__] = (test, None)
        cases[f"{test.__name__}_oldest"] = (test, OLDEST)
        cases[f"{test.__name__}_newest"] = (test, NEWEST)
    for name, (test, *arguments) in cases.items():
        name = f"connect-postgres-ledger-{name.replace('_', '-')}"
        suite.test(name, lambda: test(suite, *arguments))  # noqa: B023
