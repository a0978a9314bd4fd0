"""The parts of the suite in suite.py.

| Module     | Holds                                                                  |
|------------|------------------------------------------------------------------------|
| `model`    | Types, columns and tables, and what a dialect of SQL has to supply     |
| `postgres` | PostgreSQL's types and statements, and a server whose tables are read  |
| `mysql`    | The same for MySQL and MariaDB                                         |
| `story`    | The tables, changes, migrations and kills that follow from a seed      |
| `forms`    | Whether a column of another type holds the same value                  |
| `reach`    | Which differences each kind of entry explains                          |
| `verdict`  | The differences between a source and a copy, and what excuses each one |
"""
