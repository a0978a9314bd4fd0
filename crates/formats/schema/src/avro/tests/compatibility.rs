//! Tests of Avro compatibility checks.

use super::{exponential_schema, record, schema};
use crate::compatibility::Policy;
use crate::limits::{AVRO_DEPTH, AVRO_INCOMPATIBILITIES};
use crate::{Incompatibility, SchemaError};

fn compare(reader: &str, writer: &str) -> Vec<Incompatibility> {
    schema(reader)
        .incompatibilities(&*schema(writer), Policy::Strict)
        .unwrap()
}

#[test]
fn each_incompatibility_has_its_error_type() {
    let a = "{'type':'enum','name':'E','symbols':['A']}";
    let ab = "{'type':'enum','name':'E','symbols':['A','B']}";
    let cases: [(&str, &str, &[&str]); 9] = [
        ("'double'", "['int','float']", &[]),
        ("'int'", "'long'", &["TYPE_MISMATCH"]),
        (
            "['null','long']",
            "['int','string']",
            &["MISSING_UNION_BRANCH"],
        ),
        (ab, a, &[]),
        (a, ab, &["MISSING_ENUM_SYMBOLS"]),
        (
            "{'type':'enum','name':'F','aliases':['E'],'symbols':['A'],'default':'A'}",
            ab,
            &[],
        ),
        (
            "{'type':'fixed','name':'A','size':1}",
            "{'type':'fixed','name':'B','size':2}",
            &["NAME_MISMATCH", "FIXED_SIZE_MISMATCH"],
        ),
        (
            &record("a.R", "{'name':'x','type':'int'}"),
            &record("b.R", ""),
            &["READER_FIELD_MISSING_DEFAULT_VALUE"],
        ),
        (
            &record("R", "{'name':'x','type':'int','aliases':['y']}"),
            &record("R", "{'name':'x','type':'int'},{'name':'y','type':'int'}"),
            &["AMBIGUOUS_FIELD_ALIAS"],
        ),
    ];

    for (reader, writer, kinds) in cases {
        assert_eq!(
            compare(reader, writer)
                .iter()
                .map(|found| found.kind)
                .collect::<Vec<_>>(),
            kinds,
            "{reader} reads {writer}"
        );
    }
}

#[test]
fn the_reason_names_the_field_inside_an_optional_record() {
    let order = |fields| {
        record(
            "Order",
            &format!(
                "{{'name':'customer','type':['null',{}]}}",
                record("Customer", fields)
            ),
        )
    };

    let found = compare(&order("{'name':'email','type':'string'}"), &order("")).remove(0);
    assert_eq!(found.field, "Order.customer.email");
    assert_eq!(
        found.reason,
        "the writer lacks this field, and the reader has no default for it"
    );
    assert_eq!(
        found
            .message
            .replace(Incompatibility::READER, "new")
            .replace(Incompatibility::WRITER, "old"),
        "{errorType:'MISSING_UNION_BRANCH', description:'The new schema is missing a type inside a \
         union field at path '/fields/0/type/1' in the old schema', additionalInfo:'reader union \
         lacking writer type: RECORD'}"
    );
}

#[test]
fn shared_types_and_wide_unions_compare_in_bounded_time() {
    assert_eq!(
        compare(
            &exponential_schema(60, "{'name':'x','type':'int'}", ""),
            &exponential_schema(60, "", "")
        )
        .len(),
        AVRO_INCOMPATIBILITIES
    );
    let union = |count| {
        format!(
            "[{}]",
            Vec::from_iter(
                (0..count).map(|n| record(&format!("R{n}"), "{'name':'x','type':'int'}"))
            )
            .join(",")
        )
    };
    assert_eq!(compare(&union(3_000), &union(3_001)).len(), 1);
}

#[test]
fn a_chain_of_names_is_followed_up_to_the_limit() {
    // The reader is recursive, so the comparison walks the writer's entire chain of types.
    let reader = schema(&record("R", "{'name':'a','type':'R'}"));
    let compare = |length: usize| {
        let links = (1..length).map(|n| {
            format!(
                "{{'name':'f{n}','type':{}}},",
                record(
                    &format!("n{n}.R"),
                    &format!("{{'name':'a','type':'n{}.R'}}", n - 1)
                )
            )
        });

        let writer = record(
            "n0.R",
            &format!(
                "{}{{'name':'a','type':'n{}.R'}}",
                links.collect::<String>(),
                length - 1
            ),
        );
        reader.incompatibilities(&*schema(&writer), Policy::Strict)
    };

    assert_eq!(compare(AVRO_DEPTH), Ok(Vec::new()));
    assert!(matches!(
        compare(AVRO_DEPTH + 1),
        Err(SchemaError::TooLarge(_))
    ));
}
