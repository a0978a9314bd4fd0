//! Finds the field of a schema for a CSV column, and chooses the JSON type of its cells.
//!
//! Invariant: a cell is a string unless the value schema requires another type. Types are never
//! guessed from the data, which would turn the postal code 01067 into a number.

use ottla_cli::exit::excerpt;
use ottla_schema::{Schema, SchemaType};
use serde_json::Value;

use crate::json_tokens::is_json;
use crate::record_json::write_text;

/// Limits how many union branches and references are followed, since they can form a cycle.
const MAX_TYPE_RESOLUTION_STEPS: usize = 256;

/// The units of Avro's timestamps and of Unix time, each with its name and its number per second.
const TIME_UNITS: [(&str, &str, f64); 4] = [
    ("seconds", "seconds", 1.0),
    ("millis", "milliseconds", 1e3),
    ("micros", "microseconds", 1e6),
    ("nanos", "nanoseconds", 1e9),
];

/// Returns the only candidate that equals `name` apart from case and the separators of its words.
pub(super) fn only_similar<'a>(
    name: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let letters = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
    let wanted = letters(name);

    let mut similar = candidates.filter(|candidate| letters(candidate) == wanted);
    similar.next().filter(|_| similar.next().is_none())
}

/// The column types that the value schema prescribes.
pub(super) enum FieldTypes<'a> {
    Strings,
    /// Protobuf's JSON accepts a string for every scalar type.
    Protobuf(&'a dyn Schema),
    /// An Avro schema or a JSON Schema.
    Declared(Value),
}

impl<'a> FieldTypes<'a> {
    pub(super) fn from_schema(schema: Option<&'a dyn Schema>) -> FieldTypes<'a> {
        match schema {
            None => FieldTypes::Strings,
            Some(schema) if schema.schema_type() == SchemaType::Protobuf => {
                FieldTypes::Protobuf(schema)
            }
            Some(schema) => serde_json::from_str(schema.canonical())
                .map_or(FieldTypes::Strings, FieldTypes::Declared),
        }
    }

    /// Returns the field that a column is meant for if the schema lacks its exact name, such as
    /// `id` for `ID`.
    pub(super) fn field_for(&self, column: &str) -> Option<String> {
        match self {
            FieldTypes::Strings => None,
            FieldTypes::Protobuf(schema) => {
                let field = column.to_lowercase().replace([' ', '-'], "_");
                let is_meant =
                    !schema.has_top_level_field(column) && schema.has_top_level_field(&field);
                is_meant.then_some(field)
            }
            FieldTypes::Declared(root) => {
                let fields = root["fields"].as_array().into_iter().flatten();
                let properties = properties(root).as_object().into_iter().flatten();
                let names = fields
                    .filter_map(|field| field["name"].as_str())
                    .chain(properties.map(|(name, _)| name.as_str()));

                let field = only_similar(column, names)?;
                (field != column).then(|| field.to_owned())
            }
        }
    }

    /// Returns the JSON types that the Avro or JSON schema allows for the column `name`.
    pub(super) fn column_type(&self, name: &str) -> CellType {
        let mut found = CellType {
            string: matches!(self, FieldTypes::Strings),
            ..CellType::default()
        };
        let FieldTypes::Declared(root) = self else {
            return found;
        };

        let avro_field = root["fields"]
            .as_array()
            .and_then(|fields| fields.iter().find(|field| field["name"] == name));
        let declared = avro_field.map_or(&properties(root)[name], |field| &field["type"]);
        let mut pending = vec![declared];

        for _ in 0..MAX_TYPE_RESOLUTION_STEPS {
            match pending.pop() {
                Some(Value::String(name)) => match name.as_str() {
                    "string" => found.string = true,
                    "null" => found.null = true,
                    "boolean" => found.boolean = true,
                    "int" | "long" | "float" | "double" | "integer" | "number" | "array"
                    | "map" | "record" | "object" => found.json = true,
                    _ => {}
                },
                Some(Value::Array(branches)) => pending.extend(branches),
                Some(node) => {
                    found.time = found.time.or(TimeType::of(node));
                    pending.extend(
                        ["type", "oneOf", "anyOf", "allOf"]
                            .iter()
                            .filter_map(|key| node.get(key))
                            .chain(referenced(root, node)),
                    );
                }
                None => break,
            }
        }
        found
    }
}

fn referenced<'a>(root: &'a Value, node: &Value) -> Option<&'a Value> {
    root.pointer(node["$ref"].as_str()?.strip_prefix('#')?)
}

/// Returns the `properties` of a JSON Schema.
fn properties(root: &Value) -> &Value {
    &referenced(root, root).unwrap_or(root)["properties"]
}

/// One of Avro's logical types that count from 1970.
#[derive(Clone, Copy)]
enum TimeType {
    Date,
    Timestamp { unit: &'static str, is_local: bool },
}

impl TimeType {
    fn of(node: &Value) -> Option<TimeType> {
        match (node["type"].as_str()?, node["logicalType"].as_str()?) {
            ("int", "date") => Some(TimeType::Date),
            ("long", name) => {
                let suffix = name
                    .trim_start_matches("local-")
                    .strip_prefix("timestamp-")?;
                let (_, unit, _) = *TIME_UNITS[1..].iter().find(|unit| unit.0 == suffix)?;
                let is_local = name.starts_with("local-");
                Some(TimeType::Timestamp { unit, is_local })
            }
            _ => None,
        }
    }
}

/// Says what a number is if it makes a time of about this century in another way than in `unit`.
fn other_meaning(number: f64, unit: &str) -> Option<&'static str> {
    let is_between = |low: f64, high: f64| (low..high).contains(&number);
    if is_between(36_526.0, 73_051.0) {
        return Some("a spreadsheet's day number");
    }
    if is_between(19e6, 21e6) || is_between(19e12, 21e12) {
        return Some("a date without separators");
    }

    // These are the seconds of 1980 and 2100.
    let mut units = TIME_UNITS.into_iter();
    let (_, name, _) = units.find(|(.., scale)| is_between(3.2e8 * scale, 4.1e9 * scale))?;
    (name != unit).then_some(name)
}

/// The types that a column accepts.
#[derive(Clone, Copy, Default)]
pub(super) struct CellType {
    string: bool,
    null: bool,
    boolean: bool,
    /// Whether the column accepts numbers, arrays or objects, written as JSON.
    json: bool,
    time: Option<TimeType>,
}

impl CellType {
    pub(super) fn accepts_empty_cell(self) -> bool {
        self.string || self.null
    }

    /// Explains a number that the encoder would accept, but store as another time than was meant.
    #[inline]
    pub(super) fn misread_time(self, cell: &str) -> Option<String> {
        let time = self.time.filter(|_| !self.string)?;
        let number = cell
            .trim()
            .parse::<f64>()
            .ok()
            .filter(|number| number.is_finite())?;

        Some(match time {
            TimeType::Date => format!(
                "{} is a number, and programs count days from different years; write the date as \
                 YYYY-MM-DD",
                excerpt(cell)
            ),
            TimeType::Timestamp { unit, is_local } => {
                let meaning = other_meaning(number, unit)?;
                let zone = if is_local { "" } else { "Z" };
                format!(
                    "{} looks like {meaning}, but the field counts {unit} since 1970; convert it, \
                     or write a time such as 2026-01-31T08:30:00{zone}",
                    excerpt(cell)
                )
            }
        })
    }

    /// Appends `"name":value,`. A cell that does not fit stays a string, for the encoder to reject.
    pub(super) fn write_field(self, name: &str, cell: &str, out: &mut Vec<u8>) {
        let literal = match cell {
            "" if self.null => Some("null"),
            _ if self.string => None,
            // Omit an empty cell, so that the schema's default applies.
            "" => return,
            _ if self.json && is_json(cell) => Some(cell),
            _ => ["true", "false"]
                .into_iter()
                .find(|word| self.boolean && cell.eq_ignore_ascii_case(word)),
        };

        write_text(out, name);
        out.push(b':');
        match literal {
            Some(json) => out.extend_from_slice(json.as_bytes()),
            None => write_text(out, cell),
        }
        out.push(b',');
    }
}
