"""Random tables, changes, migrations and kills, after which every copy is right or says why not.

A round captures the tables of one story from a real server, and copies them with the JDBC sinks
into a second one. docs/internals/testing/connect.md describes the rules.
"""

import collections
import itertools
import random
import re
import shutil
import time
import traceback
from dataclasses import dataclass, replace
from pathlib import Path

from harness import Ottla, postgres, sh, wait_for
from harness.connect import Worker, path_of
from harness.debezium import JSON
from harness.mysql import MariaDb, MySql

from connect.random_tables.mysql import MySqlServer
from connect.random_tables.postgres import PostgresServer
from connect.random_tables.reach import FAILED_TASK
from connect.random_tables.story import Size, Story
from connect.random_tables.verdict import Excuse, Tally, Verdict, root_of

SHORT = Size(acts=2, changes_of_a_table=1, rows_of_a_large_transaction=100, types=45, conversions=2)
#: A transaction is larger than a batch of the capture and of the sinks.
LONG = Size(acts=3, changes_of_a_table=3, rows_of_a_large_transaction=3500)
#: The share of the awkward values in each copy that no entry and no failure may excuse.
LEAST_STRICT_SHARE = 0.5
#: Some entries come from a check that the source repeats now and then.
LEDGER_SECONDS = 40

SOURCE, DATABASE = "source", "shop"
CONFLUENT = "io.confluent.connect.jdbc.JdbcSinkConnector"
DEBEZIUM = "io.debezium.connector.jdbc.JdbcSinkConnector"
BROKER = ["group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1"]
#: The test restarts failed tasks itself, so that it can tell a new failure from an old one.
WORKER = [f"key.converter={JSON}", f"value.converter={JSON}", "errors.restart.enable=false"]
WORKER += ["consumer.session.timeout.ms=4000", "consumer.heartbeat.interval.ms=1000"]


@dataclass(frozen=True)
class Sink:
    connector_class: str
    #: Otherwise its tables have the source's definitions, and get the source's migrations.
    creates_tables: bool

    @property
    def name(self):
        """Its database has this name too."""
        maker = self.connector_class.split(".")[1]
        return f"{maker}_{'created' if self.creates_tables else 'same'}"

    def config(self, server, topics, is_advised):
        config = {
            "connector.class": self.connector_class,
            "topics": ",".join(topics),
            "connection.url": server.url(self.name),
            "connection.password": server.password,
            "insert.mode": "upsert",
            "delete.enabled": "true",
            "transforms": "table",
            "transforms.table.type": "org.apache.kafka.connect.transforms.RegexRouter",
            "transforms.table.regex": r".*\.(.*)",
            "transforms.table.replacement": "$1",
        }
        if self.connector_class == DEBEZIUM:
            return config | {
                "connection.username": server.user,
                "primary.key.mode": "record_key",
                "truncate.enabled": "true",
                "truncate.single.source.tables": ".*",
                "schema.evolution": "basic" if self.creates_tables else "none",
            }
        return config | {
            "connection.user": server.user,
            "pk.mode": "record_key",
            "auto.create": str(self.creates_tables),
            "auto.evolve": str(self.creates_tables),
            "replace.null.with.default": str(not is_advised),
            "retry.backoff.ms": 500,
            "connection.backoff.ms": 500,
            "transforms": "row,table",
            "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
        }


class Pipeline:
    """A broker, a worker, the capture and its sinks, and what an operator does to keep them going.

    A task that fails twice on a table loses that table, so that the others are still copied.
    """

    def __init__(self, suite, servers, tables, is_advised, is_short):
        self.suite, (self.source, self.copy), self.is_advised = suite, servers, is_advised
        #: The tables that have topics, some of which may never exist.
        self.tables = []
        has_own_topics = self.source.has_topics_of_partitions and not is_advised
        for table in tables:
            suffixes = ["_p0", "_p1", "_p2"] if table.is_partitioned and has_own_topics else [""]
            self.tables += [replace(table, name=table.name + suffix) for suffix in suffixes]
        self.broker = Ottla(suite, "tables-broker", *BROKER)
        keeps_nulls = f"value.converter.replace.null.with.default={not is_advised}"
        self.worker = Worker(suite, "tables-worker", self.broker, *WORKER, keeps_nulls)
        plugins = [it["class"] for it in self.worker.ask("GET", "/connector-plugins")]
        classes = [CONFLUENT, DEBEZIUM] if DEBEZIUM in plugins else [CONFLUENT]
        sinks = [Sink(it, creates_tables) for it in classes for creates_tables in (True, False)]
        # The first and the last still have each class and each kind of copy.
        self.sinks = {it.name: it for it in ([sinks[0], sinks[-1]] if is_short else sinks)}
        self.connectors, self.is_started = [SOURCE, *self.sinks], False
        #: The trace with which a connector has failed on a table.
        self.given_up = {name: {} for name in self.connectors}
        #: How often a connector has failed on a table, or on none, since the last kill.
        self.failures = collections.Counter()
        self.source.renew([DATABASE])
        self.copy.renew(self.sinks)
        self.source.sql("CREATE TABLE marks (id serial PRIMARY KEY)", DATABASE)

    def end(self, keep_files):
        self.worker.kill()
        self.broker.stop()
        for part in () if keep_files else (self.broker, self.worker):
            shutil.rmtree(part.dir)
            Path(part.log_path).unlink()

    # Connectors

    def topics(self, sink):
        tables = [it.name for it in self.tables if root_of(it.name) not in self.given_up[sink]]
        return [f"db.{self.source.namespace}.{table}" for table in tables]

    def config(self, name):
        if name != SOURCE:
            return self.sinks[name].config(self.copy, self.topics(name), self.is_advised)
        config = self.source.capture(DATABASE) | {
            "database.hostname": "127.0.0.1",
            "database.user": self.source.user,
            "database.password": self.source.password,
            "topic.prefix": "db",
        }
        if self.is_advised:
            config |= {"skipped.operations": "none", **dict(self.source.advised_keys)}
        if self.given_up[SOURCE]:
            config["table.exclude.list"] = rf".*\.({'|'.join(self.given_up[SOURCE])}).*"
        return config

    def start(self):
        if self.worker.process.poll() is not None:
            self.worker.start()
        for name in [] if self.is_started else self.connectors:
            self.worker.put(name, self.config(name))
        self.is_started = True

    def kill(self, action):
        self.failures.clear()
        if action == "kill worker":
            self.worker.kill()
            self.is_started = False
        else:
            (self.source if action == "crash source" else self.copy).crash()

    def restart(self, name):
        self.worker.ask("POST", path_of(name, "tasks", "0", "restart"))

    def tend(self, name):
        """Restarts a failed task. After a kill it may fail a few times without naming a table."""
        # The task's own status is cheaper, because it lacks the ledger.
        parts = [self.worker.attempt("GET", path_of(name, "tasks", "0", "status"))]
        if parts == [None]:
            status = self.worker.status(name)
            parts = [status["connector"]] if status else []
        trace = next((it["trace"] for it in parts if it["state"] == "FAILED"), None)
        if trace is None:
            return
        table = next(iter(re.findall(r"tbl\d+", trace)), None)
        self.failures[name, table] += 1
        assert self.failures[name, table] < 10, f"{name} keeps failing: {trace}"
        if table and self.failures[name, table] > 1 and table not in self.given_up[name]:
            self.given_up[name][table] = trace
            self.worker.put(name, self.config(name))
        else:
            time.sleep(0 if table else 0.3 * self.failures[name, table])
            self.restart(name)

    def wait(self, name, condition, what):
        def is_met():
            for connector in self.connectors:
                self.tend(connector)
            return condition()

        try:
            wait_for(is_met, what, 600, pause=0.3)
        except AssertionError as error:
            raise AssertionError(f"{error}; the status is {self.worker.status(name)}") from None

    # Catching up

    def catch_up(self):
        """Waits for the stored offsets, so that no kill brings back a record from before."""
        self.start()
        mark = "INSERT INTO marks VALUES (DEFAULT);"
        end = self.source.position_after(mark, DATABASE)
        polls = itertools.count()

        def has_sent_all():
            # An offset is sure to move only with a change, which a snapshot may have swallowed.
            if next(polls) % 8 == 0:
                self.source.sql(mark, DATABASE)
            stored = self.worker.offsets(SOURCE)
            offsets = [it["offset"] for it in stored if it["partition"] == {"server": "db"}]
            return any(
                not it.get("snapshot") and self.source.position_of(it) >= end for it in offsets
            )

        self.wait(SOURCE, has_sent_all, "the capture to catch up")
        lines = sh(
            self.suite.tool("kafka-get-offsets"), "--bootstrap-server", self.broker.bootstrap
        )
        ends = {topic: int(end) for topic, _, end in (it.split(":") for it in lines.split())}
        for sink in self.sinks:
            self.wait(sink, lambda sink=sink: self.has_written(sink, ends), f"{sink} to catch up")

    def has_written(self, sink, ends):
        offsets = self.worker.offsets(sink)
        done = {it["partition"]["kafka_topic"]: it["offset"]["kafka_offset"] for it in offsets}
        return all(done.get(topic, 0) >= ends.get(topic, 0) for topic in self.topics(sink))

    def run(self, statements):
        """Migrates the copies first, while their sinks have nothing to write."""
        for name in (it.name for it in self.sinks.values() if not it.creates_tables):
            lost = self.given_up[name] | self.given_up[SOURCE]
            applied = [it.on_copy for it in statements if it.on_copy and it.table not in lost]
            if applied:
                self.copy.sql("".join(f"{it};\n" for it in applied), name)
        self.source.sql("".join(f"{it.sql};\n" for it in statements), DATABASE)

    # The ledgers

    def excuses(self):
        found = []
        for name in self.connectors:
            found += [
                Excuse(name, it, None, FAILED_TASK, trace)
                for it, trace in self.given_up[name].items()
            ]
            ledger = self.worker.ask("GET", path_of(name, "status"))["connector"].get("ledger", [])
            found += [
                Excuse(name, it["table"], it["column"], it["kind"], it["cure"]) for it in ledger
            ]
        # The source only warns of these, and then the copy's plain column lacks the values.
        warned = re.findall(r"the column (\w+) of (\S+) is generated", self.worker.said())
        return found + [Excuse(SOURCE, table, it, "generated-column", "") for it, table in warned]

    def command(self, *words):
        sh(self.suite.tool("ottla"), "connect", *words, "--url", self.worker.url)

    def read_again(self, tables):
        names = [f"{self.source.namespace}.{table}" for table in tables]
        self.command("snapshot", SOURCE, *names)

        def is_done():
            snapshots = self.worker.ask("GET", path_of(SOURCE, "status"))["snapshots"]
            wanted = [it for it in snapshots if root_of(it["table"]) not in self.given_up[SOURCE]]
            assert all(it["state"] != "FAILED" for it in wanted), "a snapshot has failed"
            return all(it["state"] == "DONE" for it in wanted)

        self.wait(SOURCE, is_done, "the snapshots")
        self.catch_up()


class Round:
    """A round with an odd seed has the default keys. One with an even seed follows the manual's
    advice for nulls, truncates and partitions, which leaves fewer excuses."""

    def __init__(self, suite, servers, seed, size):
        self.suite, self.seed, self.story = suite, seed, Story(servers[0].dialect(), seed, size)
        self.pipeline = Pipeline(suite, servers, self.story.tables, seed % 2 == 0, size is SHORT)

    def play(self):
        """Returns the tally of each copy, and the number of tables that were read again."""
        try:
            for step in self.story.steps:
                self.take(step)
            names = self.pipeline.source.read(DATABASE)
            tables = [it for it in self.pipeline.tables if it.name in names]
            assert {root_of(it.name) for it in tables} == {it.name for it in self.story.tables}
            tallies = self.check(tables, [], "differences that nothing excuses")
            self.check_ordinary_tables()
            self.check_failures()
            self.check_strictness(tallies)
            cured = self.follow_cures(tables)
        except Exception as error:
            self.pipeline.end(keep_files=True)
            path = Path(self.suite.folder(f"tables-{self.seed}.sql"))
            path.write_text("\n".join(self.story.text()) + "\n")
            reason = error if isinstance(error, AssertionError) else traceback.format_exc()
            raise AssertionError(f"--tables-seed {self.seed}, told in {path}: {reason}") from error
        self.pipeline.end(keep_files=False)
        return tallies, cured

    def take(self, step):
        if step.action == "run":
            self.pipeline.run(step.statements)
        elif step.action == "start":
            self.pipeline.start()
        elif step.action == "catch up":
            self.pipeline.catch_up()
        else:
            time.sleep(step.delay)
            self.pipeline.kill(step.action)

    def check(self, tables, earlier_excuses, title):
        pipeline, end = self.pipeline, time.time() + LEDGER_SECONDS
        sources = pipeline.source.read(DATABASE)
        copies = {sink: pipeline.copy.read(sink) for sink in pipeline.sinks}
        while True:
            excuses, verdicts = earlier_excuses + pipeline.excuses(), []
            for sink, copy in copies.items():
                own = [it for it in excuses if it.connector in (SOURCE, sink)]
                verdicts.append(Verdict(sink, tables, sources, copy, own))
            if not any(it.uncovered for it in verdicts):
                return {it.copy: it.tally for it in verdicts}
            assert time.time() < end, f"{title}\n{self.report(verdicts, excuses)}"
            time.sleep(4)

    def report(self, verdicts, excuses):
        """Shows one difference of each column, and the statements of each table that has one."""
        lines, tables = [f"{it.copy}: {it.tally}" for it in verdicts], {}
        for it in (it for verdict in verdicts for it in verdict.uncovered):
            tables.setdefault(it.table, {}).setdefault((it.copy, it.column), it.what)
        for table, differences in sorted(tables.items()):
            lines.append(
                f"{table} ({', '.join(self.story.migrated.get(root_of(table), ['no migration']))})"
            )
            lines += [
                f"  {copy}.{column or '*'}: {it}" for (copy, column), it in differences.items()
            ]
            lines += [f"  {it}" for it in excuses if it.table in (table, root_of(table))]
            lines += [f"    {line[:400]}" for line in self.story.text(root_of(table))]
        return "\n".join(lines)

    def check_ordinary_tables(self):
        ordinary = [it.name for it in self.story.tables if it.is_ordinary]
        needless = [str(it) for it in self.pipeline.excuses() if it.table in ordinary]
        assert not needless, "\n".join(["ordinary tables have entries or failures", *needless])

    def check_failures(self):
        """A failure excuses its whole table, so it needs one of the causes in the manual."""
        excuses, tables = self.pipeline.excuses(), {it.name: it for it in self.story.tables}
        lossy = {root_of(it.name) for it in excuses if it.connector == SOURCE and it.column}
        for failure in (it for it in excuses if it.kind == FAILED_TASK):
            table = tables[failure.table]
            if failure.connector == SOURCE:
                has_cause = any(it.is_required for it in table.columns + table.dropped_columns)
            else:
                is_converted = "convert" in self.story.migrated.get(table.name, [])
                sink = self.pipeline.sinks[failure.connector]
                has_cause = table.name in lossy or (is_converted and sink.creates_tables)
            statements = "\n".join(line[:400] for line in self.story.text(table.name))
            assert has_cause, f"without a cause, {failure}\n{statements}"

    def check_strictness(self, tallies):
        for copy, tally in tallies.items():
            is_strict = tally.strict_values >= LEAST_STRICT_SHARE * tally.awkward_values
            assert is_strict, f"too much of {copy} is excused: {tally}"

    def follow_cures(self, tables):
        """Reads each table again whose entry says so. Such entries are cleared first, so they
        excuse nothing afterwards unless they come back."""
        pipeline = self.pipeline
        excuses = pipeline.excuses()
        tables = [it for it in tables if root_of(it.name) not in pipeline.given_up[SOURCE]]
        asking = [it for it in excuses if it.asks_for_snapshot and it.among(tables)]
        cured = [table for table in tables if any(it.among([table]) for it in asking)]
        if not cured:
            return 0
        for name in {it.connector for it in asking}:
            entered = sorted({it.name for it in asking if it.connector == name})
            pipeline.command("ledger", name, *entered, "--clear", "--yes")
        self.empty_copies(cured, asking)
        # The checks of a task's start enter the conditions that still hold.
        pipeline.restart(SOURCE)
        pipeline.read_again([it.name for it in cured])
        others = [it for it in excuses if it not in asking]
        # Each row has now had an event, so no migration excuses it.
        cured = [replace(it, recent=it.recent | set(it.rows)) for it in cured]
        self.check(cured, others, "differences that ottla connect snapshot has not cured")
        return len(cured)

    def empty_copies(self, tables, excuses):
        """A snapshot deletes no row, so the test does that, but only where the cure says to."""
        says_so = re.compile(r"\b(delete|empty|remove|truncate)\b", re.IGNORECASE)
        for sink in self.pipeline.sinks:
            own = [it for it in excuses if it.connector in (SOURCE, sink)]
            names = {
                table.name for it in own if says_so.search(it.cure) for table in it.among(tables)
            }
            names &= self.pipeline.copy.read(sink).keys()
            self.pipeline.copy.sql("".join(f"DELETE FROM {it};" for it in names), sink)


def rounds(suite, make_server, size, seed, least, minutes):
    source = make_server(suite, "tables-source")
    servers = [source, source if size is SHORT else make_server(suite, "tables-copy")]
    end, totals, count, cured = time.time() + 60 * minutes, collections.defaultdict(Tally), 0, 0
    try:
        while count < least or time.time() < end:
            tallies, tables = Round(suite, servers, seed + count, size).play()
            for copy, tally in tallies.items():
                totals[copy].add(tally)
            count, cured = count + 1, cured + tables
    finally:
        for server in servers:
            server.end()
        suite.note(f"{count} rounds from seed {seed} have passed, and read {cured} tables again")
        for copy, tally in totals.items():
            suite.note(f"{copy}: {tally}")
    assert cured, "no entry has named ottla connect snapshot, so no cure was tried"


def connect_random_tables(suite):
    def short():
        rounds(suite, PostgresServer, SHORT, suite.tables_seed or 1, least=1, minutes=0)

    def long(make_server):
        seed = suite.tables_seed or random.randrange(1, 10**9)
        rounds(suite, make_server, LONG, seed, least=2, minutes=suite.tables_minutes)

    servers = {
        "postgres": PostgresServer,
        "postgres-newest": lambda *given: PostgresServer(*given, version=postgres.NEWEST),
        "mariadb": lambda *given: MySqlServer(*given, MariaDb),
        "mysql": lambda *given: MySqlServer(*given, MySql),
    }
    suite.test("connect-random-tables-short", short)
    for name, make_server in servers.items():
        suite.test(f"connect-random-tables-{name}", lambda: long(make_server))  # noqa: B023
