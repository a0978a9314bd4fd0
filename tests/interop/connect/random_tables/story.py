"""The tables, changes, migrations and kills of one round. They follow from its seed alone."""

from __future__ import annotations

import itertools
import random
from dataclasses import dataclass, field

from .model import HIGH_KEYS, INT_KEY, KEYS, LOW_KEYS, Column, Table, Type

#: An entry without a column excuses its whole table, so tables are small.
COLUMNS_OF_A_TABLE = 3
ORDINARY_TABLES = 3


@dataclass
class Statement:
    #: `None` for one such as `BEGIN`.
    table: str | None
    sql: str
    #: What an operator runs on a copy that has the table's definition.
    on_copy: str | None = None


@dataclass
class Step:
    """`action` is `run`, `start`, `catch up`, `kill worker`, `crash source` or `crash copy`.

    A worker stays dead until the next `start` or `catch up`, and a database starts again at once.
    """

    action: str
    statements: list[Statement] = field(default_factory=list)
    #: The seconds that pass before a kill, so that it finds the worker at work.
    delay: float = 0


@dataclass(frozen=True)
class Size:
    #: Each has changes and migrations, and two kills.
    acts: int
    changes_of_a_table: int
    rows_of_a_large_transaction: int
    #: The most types that get a column from the start.
    types: int = 1000
    #: The most changes of a column's type.
    conversions: int = 1000


def both(table, sql):
    return Statement(table.name, sql, sql)


class Story:
    """Each kind of migration gets a table in each story."""

    def __init__(self, dialect, seed, size):
        self.dialect, self.random, self.size = dialect, random.Random(seed), size
        self.tables, self.steps, self.creation = [], [], []
        #: The names of the migrations of each table, for a report.
        self.migrated = {}
        self.plan = [[] for _ in range(size.acts)]
        self.make_tables()
        self.tell()

    # Tables

    def make_tables(self):
        ordinary = self.shuffled(self.dialect.ordinary_types)
        for number in range(ORDINARY_TABLES):
            table = self.table([])
            table.is_ordinary = True
            table.columns = [
                self.plain_column(table, it) for it in ordinary[number::ORDINARY_TABLES]
            ]
        kinds = self.shuffled(self.dialect.types)[: self.size.types]
        keys = itertools.cycle(self.shuffled([INT_KEY, *KEYS, *self.dialect.keys]))
        while kinds:
            self.table(kinds[:COLUMNS_OF_A_TABLE], next(keys))
            del kinds[:COLUMNS_OF_A_TABLE]
        simple = [self.add_column, self.add_with_constant, self.add_with_function, self.drop_column]
        simple += [self.rename_column, self.replace_column, self.set_default, self.swap]
        simple += [self.recreate, self.truncate, self.require_column]
        for migration in simple:
            table = self.table([*self.some_ordinary(), self.random.choice(self.dialect.types)])
            acts = self.shuffled(range(self.size.acts))
            self.plan[acts[0]].append((migration, table))
            if self.size.acts > 1 and self.random.random() < 0.3:
                self.plan[acts[1]].append((self.random.choice(simple), table))
        for conversion in self.shuffled(self.dialect.conversions)[: self.size.conversions]:
            table = self.table(self.some_ordinary())
            table.columns.append(self.plain_column(table, conversion.old))
            self.random.choice(self.plan).append((self.convert, table, conversion))
        for migration in (self.attach_partition, self.drop_partition, self.truncate_partition):
            table = self.table(self.some_ordinary())
            table.is_partitioned = True
            self.random.choice(self.plan).append((migration, table))
        for table in self.tables:
            self.creation.append(both(table, self.dialect.create(table, table.name)))
            if not table.is_ordinary and not table.is_partitioned and self.random.random() < 0.3:
                option = self.random.choice(self.dialect.table_options).format(t=table.name)
                self.creation.append(Statement(table.name, option))
        self.make_cascade()

    def make_cascade(self):
        parent, child = self.table(self.some_ordinary()), self.table(self.some_ordinary())
        parents = [f"(SELECT {end}(id) FROM {parent.name})" for end in ("min", "max")]
        child.columns.append(Column("parent", Type("int", parents), parents))
        self.creation += [both(it, self.dialect.create(it, it.name)) for it in (parent, child)]
        on_delete = self.random.choice(["CASCADE", "SET NULL"])
        key = f"FOREIGN KEY (parent) REFERENCES {parent.name} (id)"
        sql = f"ALTER TABLE {child.name} ADD {key} ON DELETE {on_delete} ON UPDATE CASCADE"
        self.creation.append(both(child, sql))
        self.migrated[child.name] = ["cascade"]
        self.plan[-1].append((self.delete_parent, parent))

    def table(self, kinds, key=INT_KEY):
        table = Table(f"tbl{len(self.tables):02}", key)
        table.columns = [self.column(table, kind) for kind in kinds]
        self.tables.append(table)
        return table

    def column(self, table, kind):
        values = self.random.sample(kind.values, self.random.randint(1, min(3, len(kind.values))))
        column = Column(table.new_column_name(), kind, values, self.random.random() < 0.15)
        if kind.defaults and self.random.random() < 0.25:
            column.default = self.random.choice(kind.defaults)
        return column

    def plain_column(self, table, kind):
        return Column(table.new_column_name(), kind, kind.values)

    def some_ordinary(self):
        return self.random.sample(self.dialect.ordinary_types, 2)

    def shuffled(self, items):
        return self.random.sample(list(items), len(items))

    # Changes

    def value(self, column):
        chance = self.random.random()
        if not column.type.is_computed and not column.is_required and chance < 0.2:
            return "NULL"
        return "DEFAULT" if column.default and chance > 0.8 else self.random.choice(column.values)

    def insert_rows(self, table, numbers, name=None):
        names = ", ".join([*table.key.types, *(it.name for it in table.columns)])
        rows = [", ".join([*table.key.of(it), *map(self.value, table.columns)]) for it in numbers]
        table.rows += numbers
        table.recent.update(numbers)
        return f"INSERT INTO {name or table.name} ({names}) VALUES ({'), ('.join(rows)})"

    def free_row(self, table):
        return table.freed.pop() if table.freed and self.random.random() < 0.5 else table.new_row()

    def removed_row(self, table):
        number = table.rows.pop(self.random.randrange(len(table.rows)))
        table.freed.append(number)
        table.recent.add(number)
        return number

    def insert(self, table, count=1):
        numbers = [self.free_row(table) for _ in range(count)]
        return Statement(table.name, self.insert_rows(table, numbers))

    def change(self, table):
        chance, key, columns = self.random.random(), table.key, self.plain_columns(table)
        if chance < 0.25 or len(table.rows) < 3:
            return self.insert(table)
        if chance < 0.65 and columns:
            column, row = self.random.choice(columns), self.random.choice(table.rows)
            assignment = f"{column.name} = {self.value(column)}"
            sql = f"UPDATE {table.name} SET {assignment} WHERE {key.where(row)}"
        elif chance < 0.85:
            new, old = self.free_row(table), self.removed_row(table)
            table.rows.append(new)
            table.recent.add(new)
            sql = f"UPDATE {table.name} SET id = {key.of(new)[-1]} WHERE {key.where(old)}"
        else:
            sql = f"DELETE FROM {table.name} WHERE {key.where(self.removed_row(table))}"
        return Statement(table.name, sql)

    def plain_columns(self, table):
        return [it for it in table.columns if not it.type.is_computed]

    def changes(self):
        """Returns transactions over several tables. Some undo a part, or all."""
        tables, statements = self.shuffled(self.tables * self.size.changes_of_a_table), []
        while tables:
            count, chance = self.random.randint(1, 6), self.random.random()
            undone = Statement(tables[0].name, f"DELETE FROM {tables[0].name}")
            if chance < 0.05:
                statements += [Statement(None, "BEGIN"), undone, Statement(None, "ROLLBACK")]
            statements += [Statement(None, "BEGIN"), *map(self.change, tables[:count])]
            if chance > 0.95:
                statements += [Statement(None, "SAVEPOINT s"), undone]
                statements.append(Statement(None, "ROLLBACK TO SAVEPOINT s"))
            statements.append(Statement(None, "COMMIT"))
            del tables[:count]
        return statements

    def large_transaction(self):
        table = self.random.choice(self.tables[:ORDINARY_TABLES])
        rows = self.insert(table, self.size.rows_of_a_large_transaction)
        return [Statement(None, "BEGIN"), rows, self.change(table), Statement(None, "COMMIT")]

    # Migrations. Each changes the model of its table, and returns its statements.

    def add(self, table, column):
        table.columns.append(column)
        place = self.random.choice(self.dialect.places)
        return [both(table, f"ALTER TABLE {table.name} ADD {column.definition()}{place}")]

    def add_column(self, table):
        kind = self.random.choice(self.dialect.types)
        return self.add(table, self.plain_column(table, kind))

    def add_with_default(self, table, kinds):
        column = self.column(table, self.random.choice([it for it in kinds if it.defaults]))
        column.default = self.random.choice(column.type.defaults)
        column.is_required = self.random.random() < 0.5
        return self.add(table, column)

    def add_with_constant(self, table):
        kinds = self.random.choice([self.dialect.types, self.dialect.ordinary_types])
        return self.add_with_default(table, kinds)

    def add_with_function(self, table):
        return self.add_with_default(table, self.dialect.function_defaults)

    def drop(self, table, column):
        table.columns.remove(column)
        table.dropped_columns.append(column)
        return [both(table, f"ALTER TABLE {table.name} DROP COLUMN {column.name}")]

    def drop_column(self, table):
        return self.drop(table, self.random.choice(self.plain_columns(table)))

    def replace_column(self, table):
        """Drops a column, and adds an empty one of the same name."""
        old = self.random.choice(self.plain_columns(table))
        new = Column(old.name, old.type, old.values, former_names=old.former_names)
        return self.drop(table, old) + self.add(table, new)

    def rename_column(self, table):
        column = self.random.choice(table.columns)
        old, column.name = column.name, table.new_column_name()
        column.former_names.append(old)
        return [both(table, f"ALTER TABLE {table.name} RENAME COLUMN {old} TO {column.name}")]

    def set_default(self, table):
        columns = [it for it in table.columns if it.type.defaults and it.default is None]
        if not columns:
            return []
        column = self.random.choice(columns)
        column.default = column.type.values[0]
        return [
            both(
                table, f"ALTER TABLE {table.name} ALTER {column.name} SET DEFAULT {column.default}"
            )
        ]

    def require_column(self, table):
        columns = [it for it in self.plain_columns(table) if not it.is_required]
        if not columns:
            return []
        column = self.random.choice(columns)
        column.is_required = True
        name, value = column.name, column.values[0]
        fill = f"UPDATE {table.name} SET {name} = {value} WHERE {name} IS NULL"
        return [both(table, fill), both(table, self.dialect.require(table, column))]

    def convert(self, table, conversion):
        column = table.columns[-1]
        column.type, column.values = conversion.new, conversion.new.values
        return [both(table, self.dialect.convert(table, column, conversion.using))]

    def swap(self, table):
        """Fills a table whose columns have another order, and lets it take the first one's name."""
        name, new, old = table.name, f"{table.name}_new", f"{table.name}_old"
        table.columns.reverse()
        names = ", ".join([*table.key.types, *(it.name for it in self.plain_columns(table))])
        kept = f"NOT ({table.key.where(self.removed_row(table))})"
        fill = f"INSERT INTO {new} ({names}) SELECT {names} FROM {name} WHERE {kept}"
        steps = [self.dialect.create(table, new), fill, self.dialect.swap(name, new, old)]
        return [both(table, it) for it in [*steps, f"DROP TABLE {old}"]]

    def forget_rows(self, table):
        table.freed, table.rows = table.freed + table.rows, []

    def recreate(self, table):
        self.forget_rows(table)
        steps = [f"DROP TABLE {table.name}", self.dialect.create(table, table.name)]
        return [both(table, it) for it in steps]

    def truncate(self, table):
        self.forget_rows(table)
        return [Statement(table.name, f"TRUNCATE {table.name}")]

    def attach_partition(self, table):
        filled = f"{table.name}_p2"
        rows = Statement(table.name, self.insert_rows(table, [HIGH_KEYS, HIGH_KEYS + 1], filled))
        create, attach = self.dialect.create(table, filled), self.dialect.attach(table, filled)
        return [both(table, create), rows, both(table, attach)]

    def forget_low_rows(self, table):
        table.rows = [it for it in table.rows if it >= LOW_KEYS]
        table.freed = [it for it in table.freed if it >= LOW_KEYS]

    def drop_partition(self, table):
        self.forget_low_rows(table)
        return [both(table, self.dialect.drop_partition(table))]

    def truncate_partition(self, table):
        self.forget_low_rows(table)
        return [Statement(table.name, self.dialect.truncate_partition(table))]

    def delete_parent(self, table):
        first = min(table.rows)
        table.rows.remove(first)
        return [Statement(table.name, f"DELETE FROM {table.name} WHERE id = {first}")]

    def migrations(self, planned):
        """A new row follows each, because a sink learns of a new column only from a record."""
        statements = []
        for migration, table, *arguments in self.shuffled(planned):
            self.migrated.setdefault(table.name, []).append(migration.__name__)
            statements += migration(table, *arguments)
            table.recent.clear()
            statements.append(self.insert(table))
        return statements

    # The order of events

    def tell(self):
        first_rows = [self.insert(table, LOW_KEYS + 1) for table in self.tables]
        self.steps += [Step("run", self.creation + first_rows), Step("start")]
        kills = []
        for act, planned in enumerate(self.plan):
            kills += self.shuffled(["kill worker", "crash source", "crash copy"])
            # The first changes and the first kill meet the snapshot.
            self.steps.append(Step("run", self.changes()))
            self.steps += [Step(kills.pop(0), delay=self.random.random() / 2), Step("catch up")]
            if self.random.random() < 0.4:
                # The capture then reads the migrations long after they have happened.
                self.steps.append(Step("kill worker"))
            statements = self.migrations(planned) + self.changes()
            statements += self.large_transaction() if act == 0 else []
            self.steps.append(Step("run", statements))
            self.steps += [Step("start"), Step(kills.pop(0), delay=self.random.random() / 2)]
        self.steps.append(Step("catch up"))

    def text(self, table=None):
        """Returns the story as SQL, or only what concerns one table."""
        lines = []
        for step in self.steps:
            lines += [] if step.statements else [f"-- {step.action}"]
            for it in step.statements:
                if table is None or it.table == table:
                    lines.append(f"{it.sql};{' -- also on the copy' if it.on_copy else ''}")
        return lines
