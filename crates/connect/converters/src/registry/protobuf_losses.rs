//! Finds what a row loses in Protobuf: nulls, and the types of Debezium's dates and times.
//!
//! The converter must register the same schema as Confluent's, so it cannot preserve them.

use ottla_connect_api::{
    Discrepancy, Type, Value, extract_row, has_both_null_and_default, is_envelope,
    table_or_topic_name,
};
use ottla_data::registry::{Options, ValueCodec};

/// Adds an entry to `found` for each field that loses something. `part` is `key` or `value`.
pub(super) fn find_losses(
    topic: &str,
    part: &str,
    value: &Value,
    codec: &dyn ValueCodec,
    options: Options,
    found: &mut Vec<Discrepancy>,
) {
    const OTHER_FORMAT: &str = "write new topics with AvroConverter or JsonConverter";

    let Some(row) = extract_row(value) else {
        return;
    };

    let is_event = matches!(value, Value::Struct(event) if is_envelope(event.schema()));
    for (field, cell) in row.schema().fields().iter().zip(row.values()) {
        // A null that is replaced with its default has an entry of its own.
        let is_null = cell.is_null() && (options.keeps_nulls || !has_both_null_and_default(field));
        // A change event has its row in the field `after`.
        let path_in_event: [&str; 2] = ["after", &field.name];
        let path = if is_event {
            &path_in_event[..]
        } else {
            &path_in_event[1..]
        };
        let (kind, problem, suggested_fix) = if is_null && codec.loses_null(path) {
            let suggested_fix = match field.schema.ty {
                Type::Array(_) | Type::Map(..) => OTHER_FORMAT.to_owned(),
                _ => format!(
                    "set {part}.converter.optional.for.nullables=true, and read the rows again"
                ),
            };
            (
                "null-lost-in-protobuf",
                "the Protobuf field has no null, so readers get zero or an empty value",
                suggested_fix,
            )
        } else if cell.as_i64().is_some()
            && field.schema.name.as_ref().is_some_and(|name| {
                name.starts_with("io.debezium.time.") && !name.ends_with("Year")
            })
        {
            (
                "type-lost-in-protobuf",
                "Protobuf does not keep Debezium's date and time types, so sinks get a plain \
                     integer",
                OTHER_FORMAT.to_owned(),
            )
        } else {
            continue;
        };

        found.push(
            Discrepancy::new(
                kind,
                table_or_topic_name(value, topic),
                problem,
                suggested_fix,
            )
            .in_column(&field.name),
        );
    }
}
