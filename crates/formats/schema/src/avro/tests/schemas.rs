//! Tests of schema parsing and printing.

use proptest::prelude::*;

use super::{exponential_schema, record, schema, to_double_quotes, try_parse};
use crate::limits::{AVRO_NAME_BYTES, DEPTH};
use crate::{Dependency, SchemaError, SchemaType, Strictness};

const NON_CANONICAL_SCHEMA: &str = "/* an order */ {'z':{'b':1.50,'a':2e7},'aliases':['x.Old','shop.Bill'],'fields':[ // its fields
    {'default':16777217,'type':{'type':'float'},'name':'f','order':'IGNORE','doc':'a\\u001f\\/'},
    {'name':'next','type':['null','shop.Order'],'default':null}],'name':'shop.Order','type':'record','a':-0}";

#[test]
fn the_canonical_text_has_the_order_and_the_numbers_of_java() {
    let expected = "{'type':'record','name':'Order','namespace':'shop','fields':[\
        {'name':'f','type':'float','doc':'a\\u001F/','default':16777217,'order':'ignore'},\
        {'name':'next','type':['null','Order'],'default':null}],'z':{'b':1.5,'a':2.0E7},'a':0,'aliases':['x.Old','Bill']}";
    assert_eq!(
        schema(NON_CANONICAL_SCHEMA).canonical(),
        to_double_quotes(expected)
    );
}

#[test]
fn normalizing_sorts_keys_and_converts_defaults() {
    let normalized = schema(NON_CANONICAL_SCHEMA).normalized().unwrap();
    assert!(
        normalized.contains("\"default\":1.6777216E7"),
        "{normalized}"
    );
    assert!(
        normalized.ends_with(&to_double_quotes(
            "'a':0,'z':{'a':2.0E7,'b':1.5},'aliases':['Bill','x.Old']}"
        )),
        "{normalized}"
    );
}

#[test]
fn only_a_valid_logical_type_comes_first_when_normalized() {
    let normalized = |key: &str| {
        schema(&format!(
            "{{'type':'int','logicalType':'date','{key}':'x'}}"
        ))
        .normalized()
        .unwrap()
    };
    assert_eq!(
        normalized("a"),
        to_double_quotes("{'type':'int','logicalType':'date','a':'x'}")
    );
    assert_eq!(
        normalized("java-class"),
        to_double_quotes("{'type':'int','java-class':'x','logicalType':'date'}")
    );
}

#[test]
fn a_referenced_type_is_named_unless_the_format_is_resolved() {
    let id = "{'type':'fixed','name':'Id','size':4}";
    let dependencies = [Dependency {
        name: "Id".to_owned(),
        text: to_double_quotes(id).into(),
    }];
    let text = to_double_quotes(&record("R", "{'name':'id','type':'Id'}"));
    let parsed = crate::parse(SchemaType::Avro, &text, &dependencies, Strictness::New).unwrap();
    assert_eq!(parsed.canonical(), text);
    assert_eq!(
        parsed.formatted("RESOLVED").unwrap(),
        to_double_quotes(&record("R", &format!("{{'name':'id','type':{id}}}")))
    );
}

#[test]
fn json_is_read_and_printed_as_jackson_does() {
    let strings = schema("'string'")
        .codec(&crate::CodecOptions::default())
        .unwrap();
    for line in include_str!("../../../../../../tests/golden/json/cases.jsonl").lines() {
        let [text, needs, _, doubles, streamed]: [String; 5] = serde_json::from_str(line).unwrap();
        let expected = ["", "comments", "digits", "surrogate"]
            .contains(&&*needs)
            .then(|| doubles.replace('\u{fffd}', "?"));
        assert_eq!(crate::avro::strip_comments(&text), expected, "{line}");

        let mut record = Vec::new();
        let mut printed = Vec::new();
        let outcome = strings
            .encode(&text, &mut record)
            .and_then(|()| strings.decode(&[], &record, &mut printed));
        assert_eq!(
            outcome.ok().map(|()| printed),
            (needs.is_empty() && text.starts_with('"')).then(|| streamed.into_bytes()),
            "{line}"
        );
    }
}

#[test]
fn a_parse_error_reports_its_location() {
    for (fields, expected) in [
        (
            "{'name':'a','type':{'type':'array','items':['X']}}",
            "\"R.a\": Undefined schema: X ",
        ),
        (
            "{'name':'a','type':['int','int']}",
            "\"R.a\": the union has the type \"int\" twice",
        ),
        (
            "{'name':'a','type':'int'},{'name':'a','type':'int'}",
            "\"R.a\": the record has two fields",
        ),
        (
            "{'name':'a','type':'int','default':'1'}",
            "\"R.a\": Invalid default",
        ),
        (
            "{'name':'a','type':{'type':'fixed','name':'R','size':1}}",
            "\"R\": Can't redefine: R",
        ),
        (
            "{'name':'a-b','type':'int'}",
            "\"R\": the field name \"a-b\" contains '-'",
        ),
        (
            "\n{'name':'a',}",
            "invalid JSON: expected a name in double quotes but found '}' at line 2, column 13",
        ),
    ] {
        let error = try_parse(&record("R", fields), Strictness::New)
            .unwrap_err()
            .to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn stored_schemas_are_validated_less_strictly_than_new_ones() {
    for text in [
        record("my-shop.R", ""),
        record("Größe", ""),
        record("R", "{'name':'a','type':'int','default':null}"),
    ] {
        assert!(
            try_parse(&text, Strictness::Stored).is_ok()
                && try_parse(&text, Strictness::New).is_err(),
            "{text}"
        );
    }
}

#[test]
fn types_nest_up_to_the_limit() {
    let nested = |levels| {
        (0..levels).fold("'int'".to_owned(), |inner, n| {
            record(
                &format!("R{n}"),
                &format!("{{'name':'a','type':[{inner}]}}"),
            )
        })
    };
    assert!(schema(&nested(DEPTH)).normalized().is_ok());
    for text in [
        nested(DEPTH + 1),
        "[".repeat(100_000),
        exponential_schema(60, "", ",'default':{}"),
    ] {
        assert!(matches!(
            try_parse(&text, Strictness::New),
            Err(SchemaError::TooLarge(_))
        ));
    }
}

#[test]
fn name_length_is_limited() {
    for length in [AVRO_NAME_BYTES, AVRO_NAME_BYTES + 1] {
        let name = "n".repeat(length);
        for text in [
            record(&format!("{}.R", &name[2..]), ""),
            record("R", &format!("{{'name':'{name}','type':'int'}}")),
            format!("{{'type':'enum','name':'E','symbols':['{name}']}}"),
        ] {
            assert_eq!(
                matches!(
                    try_parse(&text, Strictness::New),
                    Err(SchemaError::TooLarge(_))
                ),
                length > AVRO_NAME_BYTES
            );
        }
    }
}

#[test]
fn redefinition_checks_do_not_recurse_into_named_types() {
    let list = |item: &dyn Fn(usize) -> String| (0..4_000).map(item).collect::<Vec<_>>().join(",");
    let wide = record(
        "Wide",
        &list(&|at| format!("{{'name':'f{at}','type':'int'}}")),
    );
    let holder = |name: &str, inner: &str| {
        format!(
            "{{'name':'{name}','type':{}}}",
            record("H", &format!("{{'name':'w','type':{inner}}}"))
        )
    };
    let first = format!("{{'name':'a','type':{wide}}},{}", holder("b", &wide));
    schema(&record(
        "R",
        &format!(
            "{first},{}",
            list(&|at| holder(&format!("c{at}"), "'Wide'"))
        ),
    ));

    for other in ["'int'".to_owned(), record("Other", ""), record("Wide", "")] {
        let error = try_parse(
            &record("R", &format!("{first},{}", holder("c", &other))),
            Strictness::New,
        )
        .unwrap_err();
        assert!(error.to_string().contains("Can't redefine"), "{error}");
    }
}

#[test]
fn the_pretty_text_is_indented() {
    let expected = "{\n  'type': 'enum',\n  'name': 'E',\n  'doc': '[\\',',\n  'symbols': []\n}";
    assert_eq!(schema(expected).pretty(), to_double_quotes(expected));
}

proptest! {
    #[test]
    fn a_damaged_text_is_refused_or_has_a_stable_canonical_text(at in 0..NON_CANONICAL_SCHEMA.len(), cut in 0..4_usize, insert in "[\\[\\]{}',:/*\\\\a-z0-9é-]{0,2}") {
        let text = format!("{}{insert}{}", &NON_CANONICAL_SCHEMA[..at], &NON_CANONICAL_SCHEMA[NON_CANONICAL_SCHEMA.len().min(at + cut)..]);
        if let Ok(parsed) = try_parse(&text, Strictness::New) {
            let again = schema(&parsed.pretty());
            prop_assert_eq!(again.canonical(), parsed.canonical());
        }
    }
}

#[test]
fn an_outline_lists_defined_and_unresolved_names() {
    let twice = record("In", "{'name':'money','type':'Money'}");
    let fields = format!(
        "{{'name':'a','type':{twice}}},{{'name':'b','type':{twice}}},{{'name':'c','type':['R','b.Id','Money']}}"
    );
    let outline = crate::avro::scan_names(&to_double_quotes(&format!(
        "/* a comment */ {}",
        record("a.R", &fields)
    )));
    assert_eq!(outline.defined, ["a.R", "a.In", "a.In"]);
    assert_eq!(outline.foreign, ["a.Money", "b.Id"]);
}
