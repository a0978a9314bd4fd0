//! Tests that queries see the whole record: all schemas and their types, headers and tombstones.

use ottla_wire::common::random::Random;
use serde_json::{Value, json};
use test_support::wait::wait_until;

use crate::shell::TestEnv;

const IMPORTS: &str = r#"syntax = "proto3"; import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto";
    import "google/protobuf/wrappers.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/any.proto";"#;

/// Writes lines of JSON with a schema. `target` is the topic, and any further flags.
fn produce(place: &TestEnv, target: &str, extension: &str, schema: &str, lines: &str) {
    let start = if extension == "proto" { IMPORTS } else { "" };
    place.ok(&format!(
        "printf %s '{start}{schema}' >s.{extension}; ottla produce {target} --create \
         --value-schema s.{extension} <<'END'\n{lines}\nEND"
    ));
}

fn avro(name: &str, fields: &str) -> String {
    format!(r#"{{"type": "record", "name": "{name}", "fields": [{fields}]}}"#)
}

/// A type in Avro, Protobuf and JSON Schema, and a value of it.
type Typed = (Value, String, Value, Value);

fn random_leaf(random: &mut Random) -> Typed {
    let number = random.next_u64();
    let open = json!({"type": "map", "values": "double"});
    let micros = json!({"type": "long", "logicalType": "timestamp-micros"});
    let (avro, proto, schema, value) = match random.below(8) {
        0 => (
            json!("int"),
            "sint32",
            json!({"type": "integer"}),
            json!(number as i32),
        ),
        1 => (
            json!(["null", "long"]),
            "google.protobuf.Int64Value",
            json!({"type": ["null", "integer"]}),
            json!(number as i64),
        ),
        2 => (
            json!({"type": "bytes", "logicalType": "decimal", "precision": 20}),
            "uint64",
            json!({"type": "integer"}),
            json!(number),
        ),
        3 => (
            json!("float"),
            "float",
            json!({"type": "number"}),
            json!(1.1),
        ),
        4 => (
            json!("string"),
            "string",
            json!({"type": ["string", "boolean"]}),
            json!(format!("é\"\n{number}")),
        ),
        5 => (
            json!("boolean"),
            "google.protobuf.Value",
            json!({}),
            json!(number.is_multiple_of(2)),
        ),
        6 => (
            open,
            "google.protobuf.Struct",
            json!({"type": "object"}),
            json!({"anyName": 2.5}),
        ),
        _ => (
            micros,
            "google.protobuf.Timestamp",
            json!({"type": "string", "format": "date-time"}),
            json!("1969-05-01T12:00:00.123456Z"),
        ),
    };

    (avro, proto.to_owned(), schema, value)
}

/// Returns a random record, and appends its Protobuf messages to `file`, the outermost first.
fn random_record(random: &mut Random, name: &str, depth: u32, file: &mut String) -> Typed {
    let mut fields = Vec::new();
    let mut message = String::new();
    let mut properties = json!({});
    let mut record = json!({});
    for number in 1..=4 {
        let field = format!("{}_f{number}", name.to_lowercase());
        let is_nested = depth > 0 && random.below(3) == 0;
        let (mut avro, proto, mut schema, mut value) = if is_nested {
            random_record(random, &format!("{name}{number}"), depth - 1, file)
        } else {
            random_leaf(random)
        };
        let member = format!("{proto} {field} = {number};");

        message += &match random.below(3) {
            0 => {
                avro = json!({"type": "array", "items": avro});
                schema = json!({"type": "array", "items": schema});
                value = json!([value]);
                format!("repeated {member}")
            }
            1 => {
                avro = if is_nested {
                    json!(["int", avro])
                } else {
                    avro
                };
                format!("oneof choice{number} {{ {member} }}")
            }
            _ => member,
        };

        fields.push(json!({"name": field, "type": avro}));
        properties[&field] = schema;
        record[&field] = value;
    }

    file.insert_str(0, &format!("message {name} {{ {message} }}"));
    (
        json!({"type": "record", "name": name, "fields": fields}),
        name.to_owned(),
        json!({"type": "object", "properties": properties}),
        record,
    )
}

/// Returns the SQL path and the text of each scalar. Protobuf prints 64-bit integers in quotes.
fn leaves(path: &str, value: &Value) -> Vec<(String, String)> {
    match value {
        Value::Object(members) => members
            .iter()
            .flat_map(|(name, value)| leaves(&format!("{path}.{name}"), value))
            .collect(),
        Value::Array(items) => items
            .iter()
            .zip(1..)
            .flat_map(|(item, index)| leaves(&format!("{path}[{index}]"), item))
            .collect(),
        _ => vec![(
            path.to_owned(),
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned),
        )],
    }
}

#[test]
#[ignore = "slow"]
fn every_field_that_consume_prints_can_be_selected() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let mut random = Random::new(1);

    // Each topic gets several event types.
    for name in ["A", "B", "C", "D", "E", "F", "G", "H"] {
        let mut file = String::new();
        let (avro, _, schema, record) = random_record(&mut random, name, 2, &mut file);
        for (format, schema) in [
            ("avsc", avro.to_string()),
            ("proto", file),
            ("json", schema.to_string()),
        ] {
            produce(
                &place,
                &format!("in_{format} --value-subject {format}-{name}"),
                format,
                &schema,
                &record.to_string(),
            );
        }
    }

    for topic in ["in_avsc", "in_proto", "in_json"] {
        let printed = place.ok(&format!("ottla consume {topic}"));
        assert_eq!(printed.lines().count(), 8);

        for (offset, line) in printed.lines().enumerate() {
            let (paths, expected): (Vec<_>, Vec<_>) =
                leaves("t", &serde_json::from_str(line).unwrap())
                    .into_iter()
                    .unzip();
            let items = Vec::from_iter(
                paths
                    .iter()
                    .zip(100..)
                    .map(|(path, number)| format!("{path} c{number}")),
            )
            .join(", ");

            let ran = place.ask(&format!(
                "SELECT {items} FROM {topic} t WHERE ROWOFFSET = {offset}"
            ));
            assert_eq!(ran.err, "", "{line}");

            let (_, returned): (Vec<_>, Vec<_>) =
                leaves("", &serde_json::from_str(&ran.out).unwrap())
                    .into_iter()
                    .unzip();
            assert_eq!(returned, expected, "{line}");
        }
    }
}

#[test]
fn an_undeclared_topic_has_the_columns_and_values_of_the_stream_that_wrote_it() {
    let place = TestEnv::start_with(&["schema-registry", "sql"]);
    let columns = "i INT, b BYTES, n DECIMAL(4, 2), d DATE, t TIME, ts TIMESTAMP, m MAP<STRING, \
                   DOUBLE>, s STRUCT<a ARRAY<BIGINT>>";
    let values = "1, TO_BYTES('é', 'utf8'), -1.50, '1969-02-03', '04:05:06', \
                  '9999-12-31T23:59:59.999', MAP('z' := 1e0, 'a' := 2e0), STRUCT(a := ARRAY[1])";

    for format in ["AVRO", "PROTOBUF", "JSON_SR"] {
        let create = format!(
            "CREATE STREAM in_{format} ({columns}) WITH (KAFKA_TOPIC='in_{format}', PARTITIONS=1, \
             VALUE_FORMAT='{format}');"
        );
        place.ok(&format!(
            "ottla sql $SERVER \"{create} INSERT INTO in_{format} VALUES ({values})\""
        ));
        let query = format!("SELECT * FROM in_{format}");
        assert_eq!(
            place.rows(&query),
            place.rows(&format!("{create} {query}")),
            "{format}"
        );
    }
}

#[test]
fn unions_and_well_known_types_keep_the_names_that_ksqldb_gives_them() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let message = "message M { oneof way { string card = 1; M next = 2; } google.protobuf.Duration \
                   took = 3; google.protobuf.Any detail = 4; }";
    produce(
        &place,
        "p",
        "proto",
        message,
        r#"{"card": "c", "took": "1.5s", "detail": {"@type": "x/M", "card": "d"}}"#,
    );
    assert_eq!(
        place.rows("SELECT way_0.card a, took.nanos b, detail.type_url c, detail.card d FROM p"),
        ["{A:c,B:500000000,C:x/M,D:d}"]
    );
    assert_eq!(
        place.rows("SELECT * EXCLUDE (took, detail) FROM p WHERE card = 'c'"),
        ["{WAY_0:{CARD:c,NEXT:null}}"]
    );

    produce(
        &place,
        "a",
        "avsc",
        &avro("R", r#"{"name": "u", "type": "int"}"#),
        r#"{"u": 1}"#,
    );

    produce(
        &place,
        "a",
        "avsc",
        &avro("R", r#"{"name": "u", "type": ["string", "long"]}"#),
        r#"{"u": "x"}"#,
    );
    assert_eq!(
        place.rows("SELECT * FROM a"),
        ["{U:{STRING:null,LONG:1}}", "{U:{STRING:x,LONG:null}}"]
    );

    produce(
        &place,
        "j",
        "json",
        r#"{"type": "object", "properties": {"u": {"type": ["string", "integer"]}}}"#,
        r#"{"u": 1}"#,
    );
    assert_eq!(
        place.rows("SELECT u->`IO.CONFLUENT.CONNECT.JSON.ONEOF.FIELD.1` + 1 n FROM j"),
        ["{N:2}"]
    );
}

#[test]
#[ignore = "slow"]
fn older_records_get_the_defaults_and_names_of_their_own_event_type() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let old = avro("Sale", r#"{"name": "amt", "type": "int"}"#);
    let many = [r#"{"amt":1}"#; 10_100].join("\n");
    let new = r#"{"name": "amount", "type": "long", "aliases": ["amt"]}, {"name": "currency", "type": "string", "default": "EUR"}"#;

    // The other types are in the middle, which the sample leaves out.
    produce(&place, "t", "avsc", &old, &many);
    produce(
        &place,
        "t",
        "avsc",
        &avro("Sale", new),
        r#"{"amount": 7, "currency": "USD"}"#,
    );

    produce(
        &place,
        "t --value-subject refunds",
        "avsc",
        &avro("Refund", r#"{"name": "reason", "type": "string"}"#),
        r#"{"reason": "late"}"#,
    );

    place.ok(r#"echo '{"amount": 2}' | ottla produce t --value-serializer string"#);
    produce(&place, "t", "avsc", &old, &many);
    let totals = "SELECT currency c, SUM(amount) s, MAX(reason) r FROM t GROUP BY currency";
    assert_eq!(
        place.rows(totals),
        [
            "{C:EUR,S:20200,R:null}",
            "{C:USD,S:7,R:null}",
            "{C:null,S:2,R:late}"
        ]
    );
    assert_eq!(
        place.rows(&format!("{totals} EMIT CHANGES LIMIT 2")),
        ["{C:EUR,S:20200,R:null}", "{C:USD,S:7,R:null}"]
    );
}

#[test]
fn an_aggregation_with_emit_changes_warns_that_it_truncates_times() {
    let place = TestEnv::start_with(&["schema-registry"]);
    produce(
        &place,
        "t",
        "proto",
        "message M { google.protobuf.Timestamp ts = 1; }",
        r#"{"ts": "1970-01-01T00:00:01.002003Z"}"#,
    );
    let ran = place.ask(
        "SELECT UNIX_TIMESTAMP(ts) ms, COUNT(*) n FROM t GROUP BY UNIX_TIMESTAMP(ts) EMIT CHANGES \
         LIMIT 1",
    );
    assert!(
        ran.out == "{\"MS\":1002,\"N\":1}\n" && ran.err.contains("truncated to milliseconds"),
        "{ran:?}"
    );
}

#[test]
fn avro_times_are_their_stored_counts_where_a_number_is_expected() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let time = |name: &str, unit: &str| {
        format!(
            r#"{{"name": "{name}", "type": {{"type": "long", "logicalType": "timestamp-{unit}"}}}}"#
        )
    };
    let micros = time("us", "micros");

    let nanos = time("ns", "nanos");
    produce(
        &place,
        "t",
        "avsc",
        &avro(
            "R",
            &format!(r#"{{"name": "us", "type": "long"}}, {nanos}"#),
        ),
        r#"{"us": -1, "ns": 2}"#,
    );

    produce(
        &place,
        "t",
        "avsc",
        &avro("R", &format!("{micros}, {nanos}")),
        r#"{"us": 2000001, "ns": 1}"#,
    );

    for (query, row) in [
        (
            "us, us + 3 a, ns::BIGINT b FROM t WHERE us < 0",
            "{US:1969-12-31T23:59:59.999999Z,A:2,B:2}",
        ),
        (
            "FROM_UNIXTIME(us / 1000) a, YEAR(us) b FROM t WHERE FROM_UNIXTIME(us) = '1970-01-01 \
             00:00:02.000001'",
            "{A:1970-01-01T00:00:02.000,B:1970}",
        ),
        (
            "d, d < INTERVAL '3 seconds' b FROM (SELECT MAX(us) - MIN(us) d FROM t) s",
            "{D:2000002,B:true}",
        ),
        ("COUNT(DISTINCT ns) n, SUM(ns) s FROM t", "{N:2,S:3}"),
        (
            "ns, MAX(us / 1000) m FROM t WHERE us > 0 GROUP BY ns EMIT CHANGES LIMIT 1",
            "{NS:1,M:2000}",
        ),
    ] {
        assert_eq!(place.rows(&format!("SELECT {query}")), [row], "{query}");
    }
}

#[test]
fn an_avro_time_of_day_is_a_time_and_its_stored_count() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let field = r#"{"name": "t", "type": {"type": "long", "logicalType": "time-micros"}}"#;
    produce(
        &place,
        "s",
        "avsc",
        &avro("R", field),
        r#"{"t": 3600000001}"#,
    );
    assert_eq!(
        place.rows(
            "SELECT t, t / 1000000 a, t::BIGINT b, t + INTERVAL '1 us' c, HOUR(t) d FROM s WHERE t \
             > 1000 AND t > TIME '01:00' AND t < '9:00' AND t LIKE '01%'"
        ),
        ["{T:01:00:00.000001,A:3600,B:3600000001,C:01:00:00.000002,D:1}"]
    );
}

#[test]
fn microseconds_count_in_topics_and_in_declared_streams() {
    let place = TestEnv::start_with(&[]);
    let call = |id: u32, start: u32, end: u32| {
        let time = |micros: u32| format!("2026-05-01T10:00:00.{micros:06}Z");
        json!({"id": id, "started": time(start), "ended": time(end)}).to_string()
    };
    place.topic(
        "calls",
        1,
        &[call(1, 900, 1100), call(2, 100, 900), call(3, 0, 1000)],
    );

    let declare = "CREATE STREAM calls (id INT, started TIMESTAMP, ended TIMESTAMP) WITH \
                   (KAFKA_TOPIC='calls', VALUE_FORMAT='JSON', TIMESTAMP='ended');";
    for start in ["", declare] {
        for (query, row) in [
            ("id FROM calls ORDER BY ended - started LIMIT 1", "{ID:1}"),
            (
                "id FROM calls WHERE ended - started >= INTERVAL '1 ms'",
                "{ID:3}",
            ),
            (
                "MEDIAN(ended::TIMESTAMP) m, AVG(ended - started) a FROM calls WHERE id < 3",
                "{M:2026-05-01T10:00:00.001,A:00:00:00.0005}",
            ),
            (
                "ended::TIMESTAMP a, ended::TIMESTAMP(3) b FROM calls ORDER BY 1 DESC LIMIT 1",
                "{A:2026-05-01T10:00:00.001100,B:2026-05-01T10:00:00.001}",
            ),
            (
                "COUNT(*) OVER (ORDER BY ended RANGE INTERVAL '100 us' PRECEDING) n FROM calls \
                 ORDER BY id LIMIT 1",
                "{N:2}",
            ),
        ] {
            assert_eq!(
                place.rows(&format!("{start} SELECT {query};")),
                [row],
                "{start} {query}"
            );
        }
    }

    // The record's time has milliseconds.
    let early = "SELECT id FROM calls WHERE ROWTIME < '2026-05-01 10:00:00.000001';";
    assert_eq!(place.rows(&format!("{declare} {early}")), ["{ID:2}"]);
}

#[test]
fn a_declared_timestamp_reads_iso_8601_with_a_schema() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let schema = avro("R", r#"{"name": "ts", "type": "string"}"#);
    produce(
        &place,
        "t",
        "avsc",
        &schema,
        r#"{"ts": "2026-05-01T10:00:00.000900Z"}"#,
    );
    assert_eq!(
        place.rows(
            "CREATE STREAM s (ts TIMESTAMP) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO'); SELECT ts \
             FROM s;"
        ),
        ["{TS:2026-05-01T10:00:00.000900}"]
    );
}

#[test]
fn seconds_in_place_of_milliseconds_are_warned_of() {
    let place = TestEnv::start_with(&[]);
    place.topic("t", 1, &[r#"{"s": 1777629600}"#]);
    let warnings = |time: &str| {
        place
            .ask(&format!("SELECT s FROM t WHERE {time} > '2026-04-15'"))
            .err
    };
    assert!(warnings("FROM_UNIXTIME(s)").contains("January 1970"));
    assert!(warnings("EPOCH_MS(s)").contains("January 1970"));
    assert_eq!(warnings("FROM_UNIXTIME(s * 1000)"), "");
    assert_eq!(warnings("TO_TIMESTAMP(s)"), "");
}

#[test]
fn warnings_about_inferred_values_appear_only_where_they_matter() {
    let place = TestEnv::start_with(&[]);
    place.ok(r#"echo '{"n": 7, "o": {"a-b": {"cD": 1}}}' | ottla produce t --create -H tries:10"#);
    let ran = place.ask(r#"SELECT FLOOR(n / 2) a, JSON_VALUE(ROWRAW, '$.o."a-b".cD') b FROM t WHERE ROWHEADERS['tries'] > 9"#);
    assert_eq!((ran.out.trim(), &*ran.err), (r#"{"A":3,"B":"1"}"#, ""));
    for (item, message) in [
        ("FLOOR(n / -2)", "truncated"),
        ("ROWHEADERS['tries'] > '9'", "ordered as text"),
        ("o->>'a-b'", "upper case"),
        ("ROWRAW LIKE '%n%'", "FROM_BYTES"),
    ] {
        assert!(
            place
                .ask(&format!("SELECT {item} FROM t"))
                .err
                .contains(message),
            "{item}"
        );
    }
}

#[test]
fn every_kind_of_query_reads_a_schema_id_in_a_header() {
    let place = TestEnv::start_with(&["schema-registry", "sql"]);
    let schema = avro("R", r#"{"name": "n", "type": "int"}"#);
    let serializer = "io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer";

    // Avro writes 16 as a space.
    place.ok(&format!(
        r#"ottla topics create t; echo '{{"n": 16}}' |
        kafka-avro-console-producer --topic t --property value.schema='{schema}' --property value.schema.id.serializer={serializer}"#
    ));

    let create = "CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO');";
    for query in [
        "SELECT * FROM t",
        "SELECT * FROM t EMIT CHANGES LIMIT 1",
        &format!("{create} SELECT * FROM s"),
    ] {
        assert_eq!(place.rows(query), ["{N:16}"], "{query}");
    }

    let copy =
        "SET 'auto.offset.reset'='earliest'; CREATE STREAM copied AS SELECT n + 1 AS m FROM s;";
    assert!(
        place
            .ok(&format!(
                "ottla sql $SERVER --output json \"{create} {copy} SELECT * FROM s\""
            ))
            .ends_with("{\"N\":16}\n")
    );

    wait_until("a copy that names its own schema", || {
        place.ok("ottla consume COPIED") == "{\"M\":17}\n"
    });
}

#[test]
fn tombstones_headers_and_raw_values_can_be_queried() {
    let place = TestEnv::start_with(&[]);
    place.topic("t", 1, &[r#"a|{"n":1}"#]);
    place.ok(r#"echo '{"n":2}' | ottla produce t -k b -H via:app -H via:web; echo b | ottla produce t --tombstone"#);
    assert_eq!(
        place.rows("SELECT *, ROWSIZE FROM t WHERE ROWTOMBSTONE"),
        ["{ROWKEY:b,N:null,ROWSIZE:null}"]
    );
    assert_eq!(
        place
            .rows("SELECT n, ARRAY_LENGTH(ROWHEADERLIST) h FROM t WHERE ROWHEADERS['via'] = 'web'"),
        ["{N:2,H:2}"]
    );

    let create = "CREATE STREAM s (rowsize INT, h BYTES HEADER('via')) WITH (KAFKA_TOPIC='t', \
                  VALUE_FORMAT='JSON');";
    assert_eq!(
        place.rows(&format!(
            "{create} SELECT COUNT(*) n, MAX(rowsize) s FROM s"
        )),
        ["{N:2,S:null}"]
    );

    for condition in ["h = 'web'", "h IN ('web')"] {
        assert!(
            place
                .ask(&format!("{create} SELECT * FROM s WHERE {condition}"))
                .err
                .contains("TO_BYTES"),
            "{condition}"
        );
    }

    place.ok("echo junk | ottla produce t");
    assert_eq!(
        place.rows("SELECT FROM_BYTES(ROWRAW, 'utf8') v FROM t WHERE ROWSIZE = 4"),
        ["{V:junk}"]
    );
}
