"""Columns of every type of MySQL and MariaDB, with the values at their edges."""

BOTH = [
    ("TINYINT", "-128", "127"),
    ("TINYINT UNSIGNED DEFAULT 200", "0", "255"),
    ("SMALLINT", "-32768", "32767"),
    ("SMALLINT UNSIGNED", "0", "65535"),
    ("MEDIUMINT", "-8388608", "8388607"),
    ("MEDIUMINT UNSIGNED", "0", "16777215"),
    ("INT NOT NULL DEFAULT -5", "-2147483648", "2147483647"),
    ("INT(6) UNSIGNED ZEROFILL", "7", "4294967295"),
    ("BIGINT", "-9223372036854775808", "9223372036854775807"),
    ("BIGINT UNSIGNED", "0", "18446744073709551615"),
    ("BOOLEAN NOT NULL DEFAULT 1", "0", "1"),
    ("YEAR DEFAULT 2020", "1901", "2155"),
    ("FLOAT DEFAULT 1.5", "-1.25", "65536.5"),
    ("FLOAT(7, 2)", "-0.1", "12345.5"),
    ("FLOAT(30)", "-0.1", "1e100"),
    ("REAL", "-0.5", "12.25"),
    ("DOUBLE DEFAULT -2.5e-3", "-1.7976931348623157e308", "0.1"),
    ("DECIMAL", "-9999999999", "0"),
    ("DECIMAL(10, 2) NOT NULL DEFAULT 1.5", "-0.01", "12345678.9"),
    ("DECIMAL(6, 2) ZEROFILL", "0.5", "12"),
    ("NUMERIC(65, 30)", "-" + "9" * 35 + "." + "1" * 30, "0." + "0" * 29 + "1"),
    ("BIT DEFAULT b'1'", "0", "1"),
    ("BIT(10) DEFAULT b'1000000001'", "1", "b'1100000101'"),
    ("BIT(64)", "0", "18446744073709551614"),
    ("DATE DEFAULT '2020-02-29'", "'1000-01-01'", "'9999-12-31'"),
    ("DATE", "'0000-00-00'", "'0019-05-06'"),
    ("DATE NOT NULL DEFAULT '0000-00-00'", "'2020-00-10'", "'1969-12-31'"),
    ("TIME DEFAULT '01:02:03'", "'-838:59:59'", "'838:59:59'"),
    ("TIME(2)", "'-00:00:00.01'", "'-01:02:03.45'"),
    ("TIME(4)", "'-00:00:01.0001'", "'23:59:59.9999'"),
    ("TIME(6)", "'-100:00:00.000001'", "'00:00:00.5'"),
    ("DATETIME DEFAULT '2001-02-03 04:05:06'", "'1000-01-01 00:00:00'", "'9999-12-31 23:59:59'"),
    ("DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP", "'0000-00-00 00:00:00'", "'2024-03-31 02:30'"),
    ("DATETIME(3)", "'1969-12-31 23:59:59.5'", "'0000-00-00 00:00:00'"),
    ("DATETIME(6)", "'1969-12-31 23:59:59.999999'", "'2024-01-02 03:04:05.000006'"),
    ("TIMESTAMP NULL", "'1970-01-01 05:30:01'", "'2038-01-19 03:14:07'"),
    ("TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3)", "'2024-01-02 03:04:05'", "20240102.0"),
    ("TIMESTAMP(6) NULL", "'2024-01-02 03:04:05.12'", "'2024-01-02 03:04:05.000001'"),
    ("CHAR(5) DEFAULT 'x'", "''", "'a b  '"),
    ("CHAR(100) CHARACTER SET utf8mb4", "'😀'", "REPEAT('é', 100)"),
    ("VARCHAR(300) NOT NULL DEFAULT ''", "'a\\0b\\n'", "REPEAT('ü', 300)"),
    ("NVARCHAR(10)", "'ß'", "'日本'"),
    ("TINYTEXT", "''", "'t'"),
    ("TEXT CHARACTER SET latin1", "'€ÿ'", "'Œ'"),
    ("MEDIUMTEXT COLLATE cp1251_bin", "'Жук'", "''"),
    ("LONGTEXT CHARACTER SET utf8mb4", "REPEAT('😀', 20000)", "'\"'"),
    *[(f"VARCHAR(9) CHARACTER SET {it}", "'日本語'", "'a'") for it in ("sjis", "ujis", "gbk", "big5")],
    *[(f"CHAR(9) CHARACTER SET {it}", "'é '", "'Ж'") for it in ("ucs2", "utf16", "utf32")],
    ("VARCHAR(9) CHARACTER SET latin2", "'Łódź'", "'ő'"),
    ("VARCHAR(9) CHARACTER SET latin5", "'İğ'", "'ş'"),
    ("VARCHAR(9) CHARACTER SET euckr", "'한글'", "'a'"),
    ("BINARY(4)", "x'0100'", "x'00ff00ff'"),
    ("VARBINARY(300) DEFAULT 'ab'", "''", "x'00ff00'"),
    ("TINYBLOB", "''", "x'00'"),
    ("BLOB", "x'ff'", "REPEAT(x'fe', 300)"),
    ("LONGBLOB", "x'80'", "REPEAT('z', 70000)"),
    ("ENUM('a', 'b c', 'é') DEFAULT 'b c'", "'é'", "'not there'"),
    ("SET('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i') DEFAULT 'a,b'", "''", "'i,a'"),
    ("JSON", """'{"b": [1, -70000, 5000000000, 1.5, null, true], "aa": {"c": "é\\\\n"}}'""", "'3'"),
    ("JSON", "JSON_ARRAY(1e20, 1e-3, 18446744073709551615, REPEAT('j', 70000))", "'null'"),
    ("JSON", "JSON_OBJECT('d', 1.50, 't', TIMESTAMP '2020-01-02 03:04:05.6')", "JSON_ARRAY(DATE '2020-01-02')"),
    ("POINT", "ST_GeomFromText('POINT(1 2)')", "ST_GeomFromText('POINT(3 -4)', 3857)"),
    ("GEOMETRY", "ST_GeomFromText('LINESTRING(0 0, 1 1)', 3857)", "ST_GeomFromText('POINT(1 2)')"),
    ("POLYGON", "ST_GeomFromText('POLYGON((0 0, 1 0, 1 1, 0 0))')", "NULL"),
]
OF_MARIADB = [("UUID", "'123e4567-e89b-12d3-a456-426655440001'", "'00112233-4455-4677-8899-aabbccddeeff'")]
#: Debezium's events do not have the server's values for these.
UNLIKE_DEBEZIUM = [it for it in BOTH if it[0] in ("FLOAT(7, 2)", "REAL") or "JSON_OBJECT" in it[1]]


def columns(kind, without=()):
    return [it for it in BOTH + (OF_MARIADB if kind == "mariadb" else []) if it not in without]


def create(kind, table, without=()):
    listed = ", ".join(f"c{place} {it[0]}" for place, it in enumerate(columns(kind, without)))
    return f"SET sql_mode = ''; CREATE TABLE {table} (id INT PRIMARY KEY, {listed});"


def insert(kind, table, first, without=()):
    """Inserts the rows `first`, and the two after it, in a zone that is not the server's."""
    chosen = columns(kind, without)
    nulls = ["NULL" if "NOT NULL" not in it[0] else it[2] for it in chosen]
    rows = [[it[1] for it in chosen], [it[2] for it in chosen], nulls]
    listed = ", ".join(f"({first + place}, {', '.join(row)})" for place, row in enumerate(rows))
    return f"SET sql_mode = '', time_zone = '+05:30'; INSERT INTO {table} VALUES {listed};"
