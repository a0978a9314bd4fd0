//! A Salesforce object's metadata from `describe`: its schema, query and value conversion.

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use ottla_connect_api::{
    ConnectError, Context, Discrepancy, Field, Logical, Result, Schema, SchemaRef, Struct, Type,
    Value,
};
use ottla_connector_kit::url::escape;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::Value as Json;

use crate::keys::is_soql_identifier;
use crate::position::Position;

/// The timestamp fields to order rows by, in order of preference.
const TIME_FIELDS: [&str; 3] = ["SystemModstamp", "LastModifiedDate", "CreatedDate"];
/// Salesforce allows 16,384 bytes for a URL with its headers.
const MAX_FIELDS_BYTES: usize = 12_000;
/// The highest `LIMIT` that Salesforce allows with `FIELDS(ALL)`.
const MAX_ROWS_OF_ALL_FIELDS: usize = 200;
const UNFIT_HINT: &str = "add the field to salesforce.string.fields";

#[derive(PartialEq)]
pub(crate) struct Object {
    name: String,
    pub(crate) schema: SchemaRef,
    time_field: &'static str,
}

impl Object {
    /// `name` must already be validated for use in a query.
    pub(crate) fn new(name: &str, description: &Json, string_fields: &[String]) -> Result<Object> {
        let mut fields = Vec::new();
        for field in description["fields"].as_array().into_iter().flatten() {
            let schema = match field["type"].as_str().unwrap_or_default() {
                // Skip compound fields, whose parts exist separately, and files, which return only
                // a URL.
                "address" | "location" | "base64" => continue,
                _ if string_fields.iter().any(|name| field["name"] == *name) => {
                    Schema::new(Type::String)
                }
                "boolean" => Schema::new(Type::Boolean),
                "int" => Schema::new(Type::Int32),
                "long" => Schema::new(Type::Int64),
                "double" | "currency" | "percent" => Schema::new(Type::Float64),
                "date" => Schema::date(),
                "time" => Schema::time(),
                "datetime" => Schema::timestamp(),
                _ => Schema::new(Type::String),
            };

            let field = field["name"]
                .as_str()
                .filter(|name| is_soql_identifier(name));
            let field = field.ok_or_else(|| {
                ConnectError::failed(format!(
                    "The description of {name} has a field without a valid name"
                ))
            })?;
            fields.push(Field::new(field, schema.with_optional(field != "Id")));
        }

        let schema = Schema::structure(fields).with_name(format!("io.confluent.salesforce.{name}"));
        let time_field = TIME_FIELDS
            .into_iter()
            .find(|field| schema.index_of(field).is_some())
            .filter(|_| schema.index_of("Id").is_some());

        match time_field.filter(|_| description["queryable"] != false) {
            Some(time_field) => Ok(Object {
                name: name.to_owned(),
                schema: schema.into(),
                time_field,
            }),
            None => Err(ConnectError::config(format!(
                "{name} cannot be queried by Id and by one of {}",
                TIME_FIELDS.join(", ")
            ))),
        }
    }

    /// Returns the query for rows between `after` and `before`, and its row limit.
    pub(crate) fn query(
        &self,
        after: Option<&Position>,
        before: Timestamp,
        mut limit: usize,
    ) -> (String, usize) {
        let Object {
            name, time_field, ..
        } = self;
        let mut fields = self
            .schema
            .fields()
            .iter()
            .map(|field| field.name.as_str())
            .collect::<Vec<_>>()
            .join(",");

        if escape(&fields).len() > MAX_FIELDS_BYTES {
            fields = "FIELDS(ALL)".to_owned();
            limit = limit.min(MAX_ROWS_OF_ALL_FIELDS);
        }

        // Timestamps have second precision, so the current second may still get rows with lower
        // ids.
        let before = Timestamp::from_second(before.as_second()).unwrap_or(before);
        let after = after
            .map(|position| position.condition(time_field) + " AND ")
            .unwrap_or_default();
        (
            format!(
                "SELECT {fields} FROM {name} WHERE {after}{time_field} < {before:.3} ORDER BY \
                 {time_field},Id LIMIT {limit}"
            ),
            limit,
        )
    }

    /// Converts a row. A value that does not fit its type is an error, unless `ledger` counts it.
    pub(crate) fn row(&self, row: &Json, ledger: Option<&Context>) -> Result<(Position, Struct)> {
        let id = row["Id"].as_str().filter(|id| is_soql_identifier(id));
        let Some((id, time)) = id.zip(
            row[self.time_field]
                .as_str()
                .and_then(|time| time.parse().ok()),
        ) else {
            return Err(ConnectError::failed(format!(
                "A row of {} has no Id or no {}",
                self.name, self.time_field
            )));
        };

        let convert = |Field { name, schema, .. }: &Field| match (value(&row[name], schema), ledger)
        {
            (Some(value), _) => Ok(value),
            (None, Some(context)) => {
                let problem = "a value does not fit its type, so it is null";
                let fix = format!("{UNFIT_HINT}, and reset the offsets");
                context.record(
                    &Discrepancy::new("unconvertible-value", &self.name, problem, fix)
                        .in_column(name),
                    &id,
                );
                Ok(Value::Null)
            }
            (None, None) => {
                let object = &self.name;
                let found = escaped_excerpt(&row[name].to_string());
                Err(ConnectError::failed(format!(
                    "The field {name} of the {object} {id} does not fit its type: {found}; \
                     {UNFIT_HINT}"
                )))
            }
        };

        let values = self
            .schema
            .fields()
            .iter()
            .map(convert)
            .collect::<Result<_>>()?;
        Ok((
            Position {
                time,
                id: Some(id.to_owned()),
            },
            Struct::new(self.schema.clone(), values),
        ))
    }
}

/// Converts a field's JSON to a value of `schema`, or returns `None` if it does not fit.
fn value(json: &Json, schema: &Schema) -> Option<Value> {
    // An integer may be serialized as 5.0.
    let integer = || {
        json.as_i64().or_else(|| {
            json.as_f64()
                .filter(|number| number.fract() == 0.0 && number.abs() < 9e15)
                .map(|number| number as i64)
        })
    };

    Some(match (&schema.ty, schema.logical()) {
        _ if json.is_null() => Value::Null,
        (_, Some(Logical::Timestamp)) => {
            Value::Timestamp(json.as_str()?.parse::<Timestamp>().ok()?.as_millisecond())
        }
        (_, Some(Logical::Date)) => {
            let midnight = json
                .as_str()?
                .parse::<Date>()
                .ok()?
                .to_zoned_datetime(TimeZone::UTC)
                .ok()?;
            Value::Date(i32::try_from(midnight.timestamp().as_second() / 86_400).ok()?)
        }
        (_, Some(Logical::Time)) => {
            let time = json.as_str()?.trim_end_matches('Z').parse::<Time>().ok()?;
            Value::Time(i32::try_from(time.duration_since(Time::midnight()).as_millis()).ok()?)
        }
        (Type::Boolean, _) => json.as_bool()?.into(),
        (Type::Int32, _) => Value::Int32(integer()?.try_into().ok()?),
        (Type::Int64, _) => integer()?.into(),
        (Type::Float64, _) => json.as_f64()?.into(),
        _ => json
            .as_str()
            .map_or_else(|| json.to_string(), str::to_owned)
            .into(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(more: &[(&str, &str)]) -> Result<Object> {
        let fields = [("Id", "id"), ("SystemModstamp", "datetime")]
            .iter()
            .chain(more);
        Object::new(
            "Lead",
            &json!({"fields": fields.map(|(name, ty)| json!({"name": name, "type": ty})).collect::<Vec<_>>()}),
            &[],
        )
    }

    #[test]
    fn a_row_gets_the_types_of_its_fields() {
        let lead = object(&[
            ("D", "date"),
            ("T", "time"),
            ("N", "int"),
            ("A", "address"),
            ("X", "anyType"),
        ])
        .unwrap();

        let mut row = json!({"Id": "a", "SystemModstamp": "1970-01-01T00:00:01.000+0000", "D": "1969-12-31", "T": "00:01:00.500Z", "N": 5.0, "X": 1});
        let expected = [
            "a".into(),
            Value::Timestamp(1000),
            Value::Date(-1),
            Value::Time(60_500),
            Value::Int32(5),
            "1".into(),
        ];
        assert_eq!(lead.row(&row, None).unwrap().1.values(), expected);

        row["N"] = json!(5.5);
        assert_eq!(
            lead.row(&row, None).unwrap_err().to_string(),
            format!("The field N of the Lead a does not fit its type: 5.5; {UNFIT_HINT}")
        );
    }

    #[test]
    fn a_query_has_only_names_and_fits_into_a_url() {
        assert!(object(&[("a FROM User", "string")]).is_err());
        let long = "F".repeat(40);
        let (query, limit) = object(&vec![(long.as_str(), "string"); 500])
            .unwrap()
            .query(None, Timestamp::UNIX_EPOCH, 2000);
        assert_eq!(
            query,
            "SELECT FIELDS(ALL) FROM Lead WHERE SystemModstamp < 1970-01-01T00:00:00.000Z ORDER BY \
             SystemModstamp,Id LIMIT 200"
        );
        assert_eq!(limit, 200);
    }

    #[test]
    fn a_query_excludes_the_current_second() {
        let (query, _) =
            object(&[])
                .unwrap()
                .query(None, Timestamp::from_millisecond(1400).unwrap(), 1);
        assert!(
            query.contains("SystemModstamp < 1970-01-01T00:00:01.000Z"),
            "{query}"
        );
    }
}
