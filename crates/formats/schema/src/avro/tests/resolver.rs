//! Tests of schema resolution from a writer's schema to a reader's.

use std::sync::Arc;

use proptest::prelude::*;

use super::{record, schema};
use crate::CodecOptions;
use crate::avro::{ExtraFields, Resolver, types_of};
use crate::compatibility::Policy;

fn resolver(writer: &str, reader: &str) -> Resolver {
    let [writer, reader] =
        [writer, reader].map(|text| Arc::clone(types_of(&*schema(text)).unwrap()));
    Resolver::new(&writer, &reader, ExtraFields::Drop)
}

fn resolve_bytes(writer: &str, reader: &str, data: &[u8]) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    resolver(writer, reader)
        .resolve(data, &mut out)
        .map(|()| out)
        .map_err(|error| error.0)
}

#[test]
fn fields_are_matched_by_name_or_alias_and_get_their_defaults() {
    let writer = record(
        "R",
        "{'name':'a','type':'int'},{'name':'gone','type':'string'},{'name':'old','type':'int'}",
    );
    let tags = "{'name':'tags','type':{'type':'array','items':'string'},'default':['x']}";
    let reader = record(
        "R",
        &format!(
            "{{'name':'new','aliases':['old'],'type':['null','long']}},{tags},{{'name':'a','type':'float'}}"
        ),
    );
    assert_eq!(
        resolve_bytes(&writer, &reader, &[2, 2, b'g', 6]).unwrap(),
        [&[2, 6, 2, 2, b'x', 0][..], &1f32.to_le_bytes()].concat()
    );
    assert_eq!(
        resolve_bytes(&record("R", ""), &reader, &[]).unwrap_err(),
        "R.new: the field is missing from the record and has no default"
    );

    let either = record("R", "{'name':'new','aliases':['a','old'],'type':'int'}");
    assert_eq!(
        resolve_bytes(&writer, &either, &[2, 0, 6]).unwrap_err(),
        "R.new: the field's aliases match several writer fields"
    );
}

#[test]
fn records_of_compatible_schemas_are_readable() {
    let [a, b] = ["a", "b"].map(|name| format!("{{'name':'{name}','type':'int'}}"));
    for (writer, reader, expected) in [
        (
            record("R", &a),
            record(
                "R",
                &format!("{{'name':'b','type':'long','aliases':['a']}},{a}"),
            ),
            [8, 8],
        ),
        (
            record("z.R", &b),
            format!("[{},{}]", record("x.R", &a), record("y.R", &b)),
            [2, 8],
        ),
    ] {
        assert_eq!(
            schema(&reader).incompatibilities(&*schema(&writer), Policy::Strict),
            Ok(Vec::new())
        );
        assert_eq!(resolve_bytes(&writer, &reader, &[8]).unwrap(), expected);
    }
}

#[test]
fn a_union_distinguishes_records_with_identical_fields() {
    let [paid, refunded] =
        ["Paid", "Refunded"].map(|name| record(name, "{'name':'cents','type':'long'}"));
    assert_eq!(
        resolve_bytes(&refunded, &format!("[{paid},{refunded}]"), &[8]).unwrap(),
        [2, 8]
    );
    assert_eq!(
        resolve_bytes(&refunded, &format!("[{paid}]"), &[8]).unwrap_err(),
        "the reader's union has no branch for Refunded"
    );
    assert_eq!(
        resolve_bytes(&refunded, &paid, &[8]).unwrap_err(),
        "Refunded cannot be read as Paid"
    );
}

#[test]
fn a_union_default_uses_the_first_matching_branch() {
    let [number, text] = [("A", "int"), ("B", "string")]
        .map(|(name, of)| record(name, &format!("{{'name':'x','type':'{of}'}}")));
    let reader = record(
        "R",
        &format!("{{'name':'v','type':[{number},{text}],'default':{{'x':''}}}}"),
    );
    let mut encoded = Vec::new();
    schema(&reader)
        .codec(&CodecOptions::default())
        .unwrap()
        .encode("{}", &mut encoded)
        .unwrap();
    assert_eq!(
        [
            resolve_bytes(&record("R", ""), &reader, &[]).unwrap(),
            encoded
        ],
        [[2, 0], [2, 0]]
    );
}

#[test]
fn a_short_zero_default_of_a_fixed_type_is_padded() {
    let filled = |default: &str| {
        let reader = record(
            "R",
            &format!(
                "{{'name':'v','type':{{'type':'fixed','name':'F','size':3}},'default':'{default}'}}"
            ),
        );
        resolve_bytes(&record("R", ""), &reader, &[]).ok()
    };
    assert_eq!(
        ["", r"\u0000", r"\u0001"].map(filled),
        [Some(vec![0; 3]), Some(vec![0; 3]), None]
    );
}

#[test]
fn a_decimal_is_not_read_with_another_scale() {
    let [cents, mills] = [2, 3].map(|scale| {
        format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}")
    });
    assert_eq!(
        resolve_bytes(&cents, &format!("['null',{cents}]"), &[2, 7]).unwrap(),
        [2, 2, 7]
    );
    assert_eq!(
        resolve_bytes(&cents, &mills, &[2, 7]).unwrap_err(),
        "a decimal with the scale 2 cannot be read with the scale 3"
    );
    assert!(!resolver(&cents, &mills).is_identity());
}

#[test]
fn a_time_is_not_read_in_another_unit() {
    let [millis, local, micros] = [
        "timestamp-millis",
        "local-timestamp-millis",
        "timestamp-micros",
    ]
    .map(|name| format!("{{'type':'long','logicalType':'{name}'}}"));
    assert_eq!(
        [&local[..], "'long'"].map(|reader| resolve_bytes(&millis, reader, &[2]).unwrap()),
        [[2], [2]]
    );
    assert_eq!(
        resolve_bytes(&millis, &micros, &[2]).unwrap_err(),
        "a time in milliseconds cannot be read in microseconds"
    );
}

#[test]
fn an_unknown_symbol_becomes_the_default() {
    let writer = "{'type':'enum','name':'E','symbols':['A','B']}";
    let reader = "{'type':'enum','name':'E','symbols':['B','OTHER'],'default':'OTHER'}";
    assert_eq!(
        [[0], [2]].map(|data| resolve_bytes(writer, reader, &data).unwrap()),
        [[2], [0]]
    );
    assert_eq!(
        [reader, &writer.replace('}', ",'doc':'d'}")]
            .map(|reader| resolver(writer, reader).is_identity()),
        [false, true]
    );
}

#[test]
fn only_values_read_as_strings_must_be_utf8() {
    let [string, bytes] =
        ["string", "bytes"].map(|of| record("R", &format!("{{'name':'v','type':'{of}'}}")));
    assert_eq!(
        resolve_bytes(&bytes, &string, b"\x02\xff").unwrap_err(),
        "R.v: the string is not UTF-8 at its byte 0"
    );
    assert_eq!(
        resolve_bytes(&string, &bytes, b"\x02\xff").unwrap(),
        b"\x02\xff"
    );
    assert_eq!(
        resolve_bytes(&string, &record("R", ""), b"\x02\xff").unwrap(),
        b""
    );
}

#[test]
fn small_inputs_use_bounded_memory_and_stack() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    let same = |schema: &str, data: &[u8]| resolve_bytes(schema, schema, data).unwrap_err();
    assert!(same("'string'", &huge).starts_with("the record ends too early"));
    assert!(same("{'type':'array','items':'null'}", &huge).contains("items are too many"));
    assert!(
        same(&record("R", "{'name':'next','type':'R'}"), &[]).ends_with("the limit of 1000 levels")
    );
    let long = format!(
        "{{'name':'v','type':'string','default':'{}'}}",
        "x".repeat(100_000)
    );
    let [empty, filled] =
        ["", &long].map(|fields| format!("{{'type':'array','items':{}}}", record("R", fields)));
    assert!(
        resolve_bytes(&empty, &filled, b"\xfe\x7f\0")
            .unwrap_err()
            .contains("too many values")
    );
}

proptest! {
    #[test]
    fn resolved_output_is_valid_for_the_reader_schema(data in prop::collection::vec(prop_oneof![8 => 0..5u8, 1 => any::<u8>()], 0..40)) {
        let writer = record("R", "{'name':'a','type':{'type':'map','values':'int'}},{'name':'b','type':['null','R','bytes']}");
        let reader = record(
            "R",
            "{'name':'b','type':['R','string','null']},{'name':'c','type':'boolean','default':true},
             {'name':'a','type':{'type':'map','values':'double'}}",
        );
        let (resolver, codec) = (resolver(&writer, &reader), schema(&reader).codec(&CodecOptions::default()).unwrap());
        for end in 0..=data.len() {
            let mut out = Vec::new();
            if resolver.resolve(&data[..end], &mut out).is_ok() {
                prop_assert_eq!(codec.validate(&[], &out, &mut Vec::new()), Ok(()));
                prop_assert_eq!(resolve_bytes(&reader, &reader, &out), Ok(out.clone()));
            }
        }
    }
}
