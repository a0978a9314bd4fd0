//! Fuzzes SQL's record formats. Every error must be a data error, column projection must not change
//! which records are rejected, and decoded rows must round-trip.
#![no_main]

use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use ottla_sql_formats::{
    Format, FormatSpec, MemoryRegistry, Part, Projection, Sample, Serde, UsedFields, guess,
};
use ottla_sql_language::{NoTypes, Value, parse_schema};

const FLAT: &str = "A INT, B STRING, C DECIMAL(9, 2), D BYTES, E DOUBLE, F TIME, G BOOLEAN";
const NESTED: &str = "A BIGINT, B STRING, C DECIMAL(9, 2), D ARRAY<STRUCT<E DOUBLE, F BYTES>>, G \
                      MAP<STRING, TIMESTAMP>";

/// Each serde, with the record prefix that identifies its schema.
static SERDES: LazyLock<Vec<(Serde, Vec<u8>)>> = LazyLock::new(|| {
    let serde = |format: Format| {
        let columns = parse_schema(
            if format == Format::Delimited {
                FLAT
            } else {
                NESTED
            },
            &NoTypes,
        )
        .unwrap()
        .columns;
        let serde = Serde::new(
            &FormatSpec::new(format),
            Part::Value,
            &columns,
            Some(Arc::new(MemoryRegistry::default())),
        )
        .unwrap();
        let mut prefix = serde
            .to_bytes("t", &vec![Value::Null; columns.len()])
            .unwrap()
            .unwrap();
        prefix.truncate(if format.uses_registry() { 5 } else { 0 });
        (serde, prefix)
    };
    [
        Format::Json,
        Format::JsonSr,
        Format::Avro,
        Format::Protobuf,
        Format::ProtobufNoSr,
        Format::Delimited,
    ]
    .map(serde)
    .into()
});

fuzz_target!(|data: &[u8]| {
    for (serde, prefix) in &*SERDES {
        let bytes = [prefix, data].concat();
        let read = serde.read("t", &bytes);
        assert_eq!(
            read.is_ok(),
            serde.clone().only(&[false; 7]).read("t", &bytes).is_ok()
        );
        match read.and_then(|row| serde.to_bytes("t", &row.unwrap())) {
            Ok(written) => assert!(serde.read("t", &written.unwrap()).is_ok()),
            Err(error) => assert!(error.is_skippable(), "{error}"),
        }
    }
    for part in [Part::Key, Part::Value] {
        let mut sample = Sample::new(part, |_| false);
        sample.add(&[], data);
        if let Some(found) = guess("t", &mut sample, None)
            .ok()
            .filter(|_| !sample.is_empty())
        {
            let serde = Serde::new(&found.spec, part, &found.columns, None).unwrap();
            assert_eq!(serde.read("t", data).map(drop), Ok(()));
            let interest = UsedFields {
                has_star: true,
                ..UsedFields::default()
            };
            let mut projection =
                Projection::new(&found, &vec![true; found.columns.len()], &interest, |_| {
                    false
                });
            if let Err(error) =
                projection.read(&[], data, &mut vec![Value::Null; found.columns.len()])
            {
                assert!(error.is_skippable(), "{error}");
            }
        }
    }
});
