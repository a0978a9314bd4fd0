use ottla_connect_api::{
    ConfigDef, Context, Properties, Record, Schema, Transformation, Type, Value,
};

use super::*;
use crate::extract::ExtractNewRecordState;

fn properties(lines: &str) -> Properties {
    lines
        .split_whitespace()
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

fn config(keys: &str) -> ottla_connect_api::Result<ottla_connect_api::Config> {
    config_def().parse(&properties(&format!(
        "topic.prefix=p database.hostname=h database.user=u {keys}"
    )))
}

/// Returns the records of changes in a table with the key `id` and the optional text `note`.
fn records(keys: &str, changes: Vec<Change>) -> ottla_connect_api::Result<Vec<Record>> {
    let flavor = DatabaseFlavor {
        connector: "x",
        source_fields: Vec::new(),
        placeholder: b"unavailable".into(),
    };
    let mut events = Events::new(&config(keys)?, &Context::new("c", Some(0), |_| {}), flavor)?;
    let column = |name: &str, ty, optional| Column {
        name: name.into(),
        schema: Some(Schema::shared(ty, optional)),
        type_name: "t".into(),
        length: None,
        scale: None,
    };

    let table = events.table(
        TableId::new("s", "t"),
        &[
            column("id", Type::Int32, false),
            column("note", Type::String, true),
        ],
        &[0],
    )?;

    let mut out = Vec::new();
    for change in changes {
        let source = events.source(
            Source {
                micros: 0,
                snapshot: Snapshot::False,
                database: "d",
                sequence: None,
            },
            [],
        );
        events.change(&table, change, source, &mut out);
    }

    Ok(out)
}

fn row(id: i32) -> Vec<Value> {
    vec![id.into(), "text".into()]
}

#[test]
fn a_changed_key_is_a_delete_a_tombstone_and_a_create() {
    let out = records("", vec![Change::Update(Some(row(1)), row(2))]).unwrap();
    let shown = out.iter().map(|record| {
        format!(
            "{} {} {}",
            record.key.value,
            record.value.value.get("op").unwrap_or(&Value::Null),
            record.headers[0].key
        )
    });
    let wanted = [
        "Struct{id=1} d __debezium.newkey",
        "Struct{id=1} null __debezium.newkey",
        "Struct{id=2} c __debezium.oldkey",
    ];
    assert_eq!(shown.collect::<Vec<_>>(), wanted);
}

#[test]
fn truncates_get_the_shared_topic_header_with_transforms() {
    let is_marked = |keys: &str| {
        let out = records(
            &format!("skipped.operations=none {keys}"),
            vec![Change::Truncate],
        )
        .unwrap();
        out[0]
            .headers
            .iter()
            .any(|header| header.key == ottla_connector_datum::SHARED_TOPIC_HEADER)
    };
    assert_eq!(
        ["", "transforms=", "transforms=route"].map(is_marked),
        [false, false, true]
    );
}

#[test]
fn masking_hides_strings_and_rejects_other_types() {
    let out = records(
        "column.mask.with.2.chars=s.t.note",
        vec![Change::Create(row(1))],
    )
    .unwrap();
    assert_eq!(
        out[0].value.value.get("after").unwrap().to_string(),
        "Struct{id=1,note=**}"
    );
    assert!(
        records("column.mask.with.2.chars=s.t.id", Vec::new())
            .unwrap_err()
            .to_string()
            .contains("cannot be masked")
    );
}

#[test]
fn a_placeholder_is_not_truncated() {
    let changes = vec![
        Change::Create(row(1)),
        Change::Update(None, vec![1.into(), "unavailable".into()]),
    ];
    let out = records("column.truncate.to.2.chars=s.t.note", changes).unwrap();
    let shown: Vec<_> = out
        .iter()
        .map(|record| record.value.value.get("after").unwrap().to_string())
        .collect();
    assert_eq!(
        shown,
        ["Struct{id=1,note=te}", "Struct{id=1,note=unavailable}"]
    );
}

#[test]
fn a_query_override_with_a_near_miss_table_name_is_rejected() {
    for (name, wanted) in [
        ("s.t", Some(0)),
        ("s.gone", Some(1)),
        ("xs.t", Some(1)),
        ("s.T", None),
        ("t", None),
        ("d.s.t", None),
    ] {
        let filter = Filter::new(
            &config(&format!("snapshot.select.statement.overrides.{name}=query")).unwrap(),
            "schema",
        )
        .unwrap();
        let mut warnings = 0;
        let result = filter.check_queries(&[&TableId::new("s", "t")], |_| warnings += 1);
        assert_eq!(result.ok().map(|()| warnings), wanted, "{name}");
    }
}

#[test]
fn each_unwrap_mode_handles_deletes_and_tombstones() {
    let cases = [
        ("", "typed null"),
        (
            "delete.tombstone.handling.mode=drop drop.tombstones=false",
            "",
        ),
        ("delete.tombstone.handling.mode=delete-to-tombstone", "null"),
        (
            "delete.tombstone.handling.mode=rewrite add.fields=op,source.db:base",
            "Struct{id=1,note=text,__deleted=true,__op=d,__base=d}",
        ),
        (
            "delete.tombstone.handling.mode=rewrite-with-tombstone",
            "Struct{id=1,note=text,__deleted=true} null",
        ),
        ("drop.tombstones=false", "null"),
        (
            "delete.handling.mode=rewrite",
            "Struct{id=1,note=text,__deleted=true}",
        ),
        (
            "delete.handling.mode=none drop.tombstones=false",
            "typed null null",
        ),
    ];

    for (keys, wanted) in cases {
        let mut transform = ExtractNewRecordState::new(
            &ConfigDef::new(extract::KEYS)
                .parse(&properties(keys))
                .unwrap(),
        );
        let input = records(
            "skipped.operations=none",
            vec![Change::Delete(row(1)), Change::Truncate],
        )
        .unwrap();
        let output = input
            .into_iter()
            .filter_map(|record| transform.apply(record, None).unwrap())
            .map(|record| record.value);
        let shown = output.map(|data| {
            if data.value.is_null() && data.schema.is_some() {
                "typed null".to_owned()
            } else {
                data.value.to_string()
            }
        });
        assert_eq!(shown.collect::<Vec<_>>().join(" "), wanted, "{keys}");
    }
}

#[test]
fn a_delete_without_its_old_row_is_not_treated_as_a_truncate() {
    let mut delete = records("", vec![Change::Delete(row(1))]).unwrap().remove(0);
    let Value::Struct(event) = delete.value.value else {
        panic!("an event is a struct")
    };

    let schema = event.schema().clone();
    let mut values = event.into_values();
    values[schema.index_of("before").unwrap()] = Value::Null;
    delete.value.value = ottla_connect_api::Struct::new(schema, values).into();

    for (mode, wanted) in [
        ("tombstone", true),
        ("delete-to-tombstone", true),
        ("rewrite", true),
        ("drop", false),
    ] {
        let keys = properties(&format!("delete.tombstone.handling.mode={mode}"));
        let output =
            ExtractNewRecordState::new(&ConfigDef::new(extract::KEYS).parse(&keys).unwrap())
                .apply(delete.clone(), None)
                .unwrap();
        assert_eq!(
            output
                .map(|record| format!("{} {}", record.key.value, record.value.value))
                .as_deref(),
            wanted.then_some("Struct{id=1} null"),
            "{mode}"
        );
    }
}
