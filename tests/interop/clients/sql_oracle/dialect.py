"""Every rule by which DuckDB is made to give PostgreSQL's answer, or the one that ottla intends.

A query is one text, in which `both` marks the parts that the two sides spell differently.

These need no rule, because DuckDB agrees with PostgreSQL: CONCAT, GREATEST and LEAST skip NULL; a
cast to an integer rounds half of a DECIMAL away from zero, and half of a DOUBLE to the even
neighbour; texts are ordered by code point, as in the collation "C"; arrays count from 1.

These are not generated, because they keep ksqlDB's meaning: LOG of one argument, a negative position in
a subscript or in SUBSTRING(text, position), ARRAY_LENGTH of an empty array, and the text of a DOUBLE
or a TIMESTAMP. The data has no letter whose case depends on the locale, such as ß.
"""

import re

import duckdb

SETTINGS = [
    # NULL is above all values.
    "SET default_null_order = 'nulls_last_on_asc_first_on_desc'",
    "SET TimeZone = 'UTC'",
]

#: The type of an expression, its template in grammar.py's notation, and DuckDB's side of it, in
#: which {0} is the first hole.
RULES = [
    # A division of integers truncates. In ottla an exact division by zero is NULL.
    ("int", "({int} / {int})", "({0} // NULLIF({1}, 0))"),
    ("int", "({int} % {int})", "({0} % NULLIF({1}, 0))"),
    ("int", "MOD({big}, {int})", "({0} % NULLIF({1}, 0))"),
    ("big", "({big} / {int})", "({0} // NULLIF({1}, 0))"),
    ("decimal", "({decimal} % {decimal})", "({0} % NULLIF({1}, 0))"),
    # DuckDB divides decimals as doubles, so only integers can show how a quotient is rounded.
    ("inexact", "({decimal} / {decimal})", "({0} / NULLIF({1}, 0))"),
    ("inexact", "({decimal} / {int})", "({0} / NULLIF({1}, 0))"),
    ("inexact", "(100.0 * {int} / {int})", "(100.0 * {0} / NULLIF({1}, 0))"),
    ("inexact", "({huge} / {int})", "({0} / NULLIF({1}, 0))"),
    ("decimal", "ROUND({decimal.} / {int}, 2)", "rounded_quotient({0}, {1})"),
    # A DOUBLE becomes a DECIMAL by the digits that it prints, of which PostgreSQL takes only 15.
    # A DECIMAL becomes the nearest DOUBLE.
    (
        "decimal",
        "CAST({double} AS DECIMAL(20, 2))",
        "CAST(CAST(CAST({0} AS VARCHAR) AS DECIMAL(38, 18)) AS DECIMAL(20, 2))",
    ),
    ("double", "CAST({decimal} AS DOUBLE)", "CAST(CAST({0} AS VARCHAR) AS DOUBLE)"),
    # ROUND takes half of a DOUBLE away from zero, as released and as in DuckDB. PostgreSQL leaves
    # that to the platform.
    ("exact", "ROUND({double})", "CAST(ROUND({0}) AS BIGINT)"),
    # Outside its domain a function is NULL in ottla, and an error elsewhere.
    ("double", "SQRT({double})", "SQRT(CASE WHEN {0} >= 0 THEN {0} END)"),
    ("inexact", "LN({double})", "LN(CASE WHEN {0} > 0 THEN {0} END)"),
    ("inexact", "LOG10({int})", "LOG10(CASE WHEN {0} > 0 THEN {0} END)"),
    # A text with a fraction is no integer. In ottla a text that cannot be cast is NULL.
    (
        "int",
        "CAST({text.} AS INT)",
        "TRY_CAST(regexp_extract({0}, '^ *[-+]?[0-9]+ *$') AS INT)",
    ),
    ("decimal", "CAST({text.} AS DECIMAL(20, 2))", "TRY_CAST({0} AS DECIMAL(20, 2))"),
    # As in the standard and in DuckDB, a backslash escapes only where ESCAPE names it.
    ("bool", "({text} {like} {pattern} ESCAPE '\\')", "({0} {1} {2} ESCAPE '\\')"),
    # Positions before the first character use up the length.
    ("text", "SUBSTR({text}, {small}, {count})", "substring_from({0}, {1}, {2})"),
    ("text", "SUBSTRING({text} FROM {count} FOR {count})", "substring_from({0}, {1}, {2})"),
    # Only blanks are trimmed, and code points are reversed rather than graphemes.
    ("text", "TRIM({text})", "TRIM({0}, ' ')"),
    ("text", "REVERSE({text})", "joined(list_reverse(string_split({0}, '')), '')"),
    # A function of NULL is NULL.
    (
        "text",
        "SPLIT_PART({text}, {letter}, {positive})",
        "CASE WHEN {0} IS NOT NULL THEN SPLIT_PART({0}, {1}, {2}) END",
    ),
    ("text", "ARRAY_TO_STRING({texts}, {letter})", "joined({0}, {1})"),
    ("bool", "({int} = ANY({ints}))", "is_among({0}, {1})"),
    # A NULL array adds nothing to another.
    (
        "ints",
        "({ints} || {ints})",
        "CASE WHEN COALESCE({0}, {1}) IS NOT NULL THEN list_concat({0}, {1}) END",
    ),
    # EXTRACT gives a DECIMAL, and its seconds have their fraction.
    ("decimal", "EXTRACT({field} FROM {moment})", "CAST(EXTRACT({0} FROM {1}) AS DECIMAL(20, 0))"),
    ("decimal", "EXTRACT(SECOND FROM {timestamp})", "(EXTRACT(MICROSECOND FROM {0}) * 0.000001)"),
    ("exact", "EXTRACT(EPOCH FROM {timestamp})", "(epoch_us({0}) * 0.000001)"),
    (
        "exact",
        "EXTRACT(EPOCH FROM {timestamp} - {timestamp})",
        "((epoch_us({0}) - epoch_us({1})) * 0.000001)",
    ),
    # DATE_TRUNC always gives a TIMESTAMP.
    ("timestamp", "DATE_TRUNC({unit}, {moment})", "CAST(DATE_TRUNC({0}, {1}) AS TIMESTAMP)"),
    # An ISO time in JSON is text, which DuckDB has loaded as a TIMESTAMP.
    ("timestamp", "CAST({iso} AS TIMESTAMP)", "{0}"),
    ("timestamp", "({iso} + {interval})", "({0} + {1})"),
    # ROWTIME is a BIGINT that can also be compared with a time.
    ("position", "({rowtime} {compare} {record_time})", "(epoch_ms({0}) {1} TIMESTAMP {2})"),
    ("timestamp", "FROM_UNIXTIME({rowtime})", "epoch_ms({0})"),
    (
        "timestamp",
        "DATE_TRUNC({unit}, {rowtime})",
        "CAST(DATE_TRUNC({0}, epoch_ms({1})) AS TIMESTAMP)",
    ),
    # DuckDB has other names or narrower types for these.
    ("int", "CARDINALITY({ints})", "len({0})"),
    ("int", "OCTET_LENGTH({text})", "strlen({0})"),
    ("text", "TO_CHAR({timestamp}, 'YYYY-MM-DD HH24:MI')", "strftime({0}, '%Y-%m-%d %H:%M')"),
    ("text", "LEFT({text}, {int})", "LEFT({0}, CAST({1} AS BIGINT))"),
    ("date", "({date} + {int} % 400)", "({0} + CAST({1} % 400 AS INT))"),
]

AGGREGATE_RULES = [
    # The sum of INT is a BIGINT. That of BIGINT is a DECIMAL, so a division does not truncate it.
    ("int", "SUM({int32}){tail}", "CAST(SUM({0}){1} AS BIGINT)"),
    ("decimal", "SUM({int64}){tail}", "CAST(SUM({0}){1} AS DECIMAL(20, 0))"),
    ("huge", "SUM({big}){tail}", "CAST(SUM({0}){1} AS DECIMAL(38, 0))"),
    # Values that do not vary have no correlation.
    ("inexact", "CORR({int}, {int}){tail}", "NULLIF(CORR({0}, {1}){2}, 'NaN')"),
]

#: DuckDB's side of templates in the grammar. It gives a rounded sum 38 digits and a short fraction, and
#: a UNION with that type then rounds the decimals of its other members.
NARROWED = {
    f"{name}({{decimal}})": f"CAST({name}({{0}}) AS DECIMAL(24, 0))"
    for name in ("ROUND", "TRUNC", "FLOOR", "CEIL")
} | {"ROUND({decimal}, {small})": "CAST(ROUND({0}, {1}) AS DECIMAL(28, 4))"}

MACROS = [
    "substring_from(s, a, n) AS SUBSTR(s, GREATEST(a, 1), GREATEST(a + n - GREATEST(a, 1), 0))",
    "joined(a, s) AS CASE WHEN a IS NOT NULL THEN COALESCE(array_to_string(a, s), '') END",
    """is_among(x, a) AS CASE WHEN len(a) = 0 THEN FALSE WHEN list_contains(a, x) THEN TRUE
        WHEN x IS NOT NULL AND list_count(a) = len(a) THEN FALSE END""",
    "scaled(x) AS CAST(CAST(x AS DECIMAL(38, 12)) * 1000000000000 AS HUGEINT)",
    """rounded_quotient(a, b) AS 0.01 * CAST(SIGN(a) * SIGN(b)
        * ((200 * ABS(scaled(a)) // NULLIF(ABS(scaled(b)), 0) + 1) // 2) AS DECIMAL(20, 0))""",
]

MARKED = re.compile("\x01(.*?)\x02(.*?)\x03", re.DOTALL)


def both(in_ottla: str, in_duckdb: str) -> str:
    return f"\x01{for_ottla(in_ottla)}\x02{for_duckdb(in_duckdb)}\x03"


def with_type_of(value: str, default: str) -> str:
    """LEAD widens its value to the type of its default, where DuckDB would narrow the default."""
    return both(value, f"CASE WHEN TRUE THEN {value} ELSE {default} END")


def text_of_time(column: str) -> str:
    """An ISO time in JSON keeps its text, for which DuckDB has a column beside the TIMESTAMP."""
    return both(f"CAST({column} AS VARCHAR)", f"{column}_text")


def for_ottla(text: str) -> str:
    return MARKED.sub(r"\1", text)


def for_duckdb(text: str) -> str:
    return MARKED.sub(r"\2", text)


def connect() -> duckdb.DuckDBPyConnection:
    """Returns an empty database, which has only the extensions that are linked into the wheel."""
    offline = {"autoinstall_known_extensions": False, "autoload_known_extensions": False}
    database = duckdb.connect(config={**offline, "threads": 1})
    for statement in [*SETTINGS, *(f"CREATE MACRO {macro}" for macro in MACROS)]:
        database.execute(statement)
    return database
