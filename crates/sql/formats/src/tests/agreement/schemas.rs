//! Renders a generated type as an Avro, Protobuf or JSON schema.

use super::model::{Datum, Dialect, Field, NullEncoding, SYMBOLS, Type};
use super::notation::Notation;

/// The files that a generated schema may import, and one type of each.
const IMPORTS: [(&str, &str); 6] = [
    ("confluent/meta.proto", "confluent.field_meta"),
    ("confluent/type/decimal.proto", "confluent.type.Decimal"),
    (
        "google/protobuf/timestamp.proto",
        "google.protobuf.Timestamp",
    ),
    ("google/protobuf/wrappers.proto", "Value"),
    ("google/type/date.proto", "google.type.Date"),
    ("google/type/timeofday.proto", "google.type.TimeOfDay"),
];

pub(super) fn text(dialect: Dialect, root: &Type) -> String {
    match dialect {
        Dialect::Avro => avro(root),
        Dialect::Json => format!("{{{}}}", json_schema(root)),
        Dialect::Proto2 | Dialect::Proto3 => ProtoFile {
            dialect,
            definitions: Vec::new(),
            fields: 0,
        }
        .text(root),
    }
}

fn joined(items: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(items).join(",")
}

fn symbols() -> String {
    joined(SYMBOLS.map(|(symbol, _)| format!("{symbol:?}")))
}

/// Returns the branches of a union or of an optional type in their order. `None` stands for null.
pub(super) fn branches(ty: &Type) -> Vec<Option<&Type>> {
    match ty {
        Type::Optional(inner, NullEncoding::NullFirst) => [vec![None], branches(inner)].concat(),
        Type::Optional(inner, _) => [branches(inner), vec![None]].concat(),
        Type::Union(members) => members.iter().map(|member| Some(&member.ty)).collect(),
        _ => vec![Some(ty)],
    }
}

/// Renders a field's `default` attribute, with a leading comma.
fn default_member(dialect: Dialect, field: &Field) -> String {
    let Some(default) = &field.default else {
        return String::new();
    };

    let ty = if let Type::Optional(inner, _) = &field.ty {
        inner
    } else {
        &field.ty
    };

    // Java parses defaults as doubles, so write a float default with double precision.
    let ty = if matches!(ty, Type::Float) {
        &Type::Double
    } else {
        ty
    };

    format!(
        r#","default":{}"#,
        Notation {
            dialect,
            is_plain: false,
            is_input: true
        }
        .json(ty, default)
    )
}

fn avro(ty: &Type) -> String {
    let unit = |digits: &u32| ["millis", "micros", "nanos"][*digits as usize / 3 - 1];
    let logical = |name: &str| format!(r#"{{"type":"{}","logicalType":"{name}"}}"#, ty.avro_name());
    match ty {
        Type::Fixed(name, size) => format!(r#"{{"type":"fixed","name":"{name}","size":{size}}}"#),
        Type::Uuid(name) => {
            format!(r#"{{"type":"fixed","name":"{name}","size":16,"logicalType":"uuid"}}"#)
        }
        Type::Enum(name) => format!(
            r#"{{"type":"enum","name":"{name}","symbols":[{}]}}"#,
            symbols()
        ),
        Type::Decimal {
            precision,
            scale,
            name,
        } => {
            let base = name.as_ref().map_or(r#""bytes""#.to_owned(), |name| {
                format!(r#""fixed","name":"{name}","size":16"#)
            });
            format!(
                r#"{{"type":{base},"logicalType":"decimal","precision":{precision},"scale":{scale}}}"#
            )
        }
        Type::Date => logical("date"),
        Type::Time { digits } => logical(&format!("time-{}", unit(digits))),
        Type::Timestamp { digits, is_local } => logical(&format!(
            "{}timestamp-{}",
            if *is_local { "local-" } else { "" },
            unit(digits)
        )),
        Type::Optional(..) | Type::Union(_) => {
            format!(
                "[{}]",
                joined(
                    branches(ty)
                        .into_iter()
                        .map(|branch| branch.map_or(r#""null""#.to_owned(), avro))
                )
            )
        }
        Type::Array(items) => format!(r#"{{"type":"array","items":{}}}"#, avro(items)),
        Type::Map(_, values) => format!(r#"{{"type":"map","values":{}}}"#, avro(values)),
        Type::Record(name, fields) => {
            let field = |field: &Field| {
                format!(
                    r#"{{"name":"{}","type":{}{}}}"#,
                    field.name,
                    avro(&field.ty),
                    default_member(Dialect::Avro, field)
                )
            };
            format!(
                r#"{{"type":"record","name":"{name}","fields":[{}]}}"#,
                joined(fields.iter().map(field))
            )
        }
        _ => format!("{:?}", ty.avro_name()),
    }
}

pub(super) fn json_type(ty: &Type) -> &'static str {
    match ty {
        Type::Boolean => "boolean",
        Type::Integer(_) | Type::Date | Type::Time { .. } | Type::Timestamp { .. } => "integer",
        Type::Float | Type::Double | Type::Decimal { .. } => "number",
        Type::Array(_) => "array",
        Type::Map(..) | Type::Record(..) => "object",
        _ => "string",
    }
}

/// Renders a JSON Schema's attributes, with Connect's annotations for non-JSON types.
fn json_schema(ty: &Type) -> String {
    let logical = |name: &str, base: &str| {
        format!(r#","title":"org.apache.kafka.connect.data.{name}","connect.type":"{base}""#)
    };
    let details = match ty {
        Type::Optional(inner, NullEncoding::LeftOut) => return json_schema(inner),
        Type::Optional(..) | Type::Union(_) => {
            let branch = |branch: Option<&Type>| {
                format!(
                    "{{{}}}",
                    branch.map_or(r#""type":"null""#.to_owned(), json_schema)
                )
            };
            return format!(
                r#""oneOf":[{}]"#,
                joined(branches(ty).into_iter().map(branch))
            );
        }
        Type::Integer("int32") => r#","connect.type":"int32""#.to_owned(),
        Type::Float => r#","connect.type":"float32""#.to_owned(),
        Type::Bytes => r#","connect.type":"bytes""#.to_owned(),
        Type::Enum(_) => format!(r#","enum":[{}]"#, symbols()),
        Type::Decimal { scale, .. } => format!(
            r#"{},"connect.parameters":{{"scale":"{scale}"}}"#,
            logical("Decimal", "bytes")
        ),
        Type::Date => logical("Date", "int32"),
        Type::Time { .. } => logical("Time", "int32"),
        Type::Timestamp { .. } => logical("Timestamp", "int64"),
        Type::Array(items) => format!(r#","items":{{{}}}"#, json_schema(items)),
        Type::Map(_, values) => format!(r#","additionalProperties":{{{}}}"#, json_schema(values)),
        Type::Record(_, fields) => {
            let property = |field: &Field| {
                format!(
                    r#""{}":{{{}{}}}"#,
                    field.name,
                    json_schema(&field.ty),
                    default_member(Dialect::Json, field)
                )
            };

            let required = fields
                .iter()
                .filter(|field| !matches!(field.ty, Type::Optional(_, NullEncoding::LeftOut)));
            let required = joined(required.map(|field| format!("{:?}", field.name)));
            format!(
                r#","properties":{{{}}},"required":[{required}]"#,
                joined(fields.iter().map(property))
            )
        }
        _ => String::new(),
    };

    format!(r#""type":"{}"{details}"#, json_type(ty))
}

struct ProtoFile {
    dialect: Dialect,
    /// The type definitions, in dependency order.
    definitions: Vec<String>,
    fields: usize,
}

impl ProtoFile {
    fn text(mut self, root: &Type) -> String {
        self.type_name(root);
        self.definitions.reverse();
        let definitions = self.definitions.join("\n");
        let used = IMPORTS
            .iter()
            .filter(|(_, name)| definitions.contains(name));
        let imports: String = used
            .map(|(path, _)| format!("import \"{path}\";\n"))
            .collect();
        format!(
            "syntax = \"proto{}\";\n{imports}{definitions}",
            if self.dialect == Dialect::Proto2 {
                2
            } else {
                3
            }
        )
    }

    /// Returns the Protobuf type name, and adds a definition for a message or enum.
    fn type_name(&mut self, ty: &Type) -> String {
        match ty {
            Type::Boolean => "bool".to_owned(),
            Type::Integer(name) => (*name).to_owned(),
            Type::Decimal { .. } => "confluent.type.Decimal".to_owned(),
            Type::Date => "google.type.Date".to_owned(),
            Type::Time { .. } => "google.type.TimeOfDay".to_owned(),
            Type::Timestamp { .. } => "google.protobuf.Timestamp".to_owned(),
            Type::Wrapper(name, _) => format!("google.protobuf.{name}Value"),
            Type::Enum(name) => {
                // Nest the enum in a message, so that its constants do not clash with other enums.
                let constants = SYMBOLS
                    .map(|(symbol, number)| format!("{symbol} = {number}; "))
                    .concat();
                self.definitions
                    .push(format!("message {name} {{ enum Kind {{ {constants}}} }}"));
                format!("{name}.Kind")
            }
            Type::Record(name, fields) => {
                let fields: String = fields.iter().map(|field| self.field(field)).collect();
                self.definitions
                    .push(format!("message {name} {{ {fields}}}"));
                name.clone()
            }
            _ => ty.avro_name().to_owned(),
        }
    }

    fn field(&mut self, field: &Field) -> String {
        let is_proto2 = self.dialect == Dialect::Proto2;
        match &field.ty {
            Type::Optional(inner, _) => match &**inner {
                Type::Union(members) => {
                    let members: String = members
                        .iter()
                        .map(|member| self.declaration(member, &member.ty))
                        .collect();
                    format!("oneof {} {{ {members}}} ", field.name)
                }
                ty if is_proto2 || ty.is_scalar_in_protobuf() => {
                    format!("optional {}", self.declaration(field, ty))
                }
                ty => self.declaration(field, ty),
            },
            Type::Array(items) => format!("repeated {}", self.declaration(field, items)),
            Type::Map(keys, values) => format!(
                "map<{}, {}",
                self.type_name(keys),
                self.declaration(field, values).replacen(' ', "> ", 1)
            ),
            ty if is_proto2 => format!("required {}", self.declaration(field, ty)),
            ty => self.declaration(field, ty),
        }
    }

    fn declaration(&mut self, field: &Field, ty: &Type) -> String {
        let options = match (ty, &field.default) {
            (
                Type::Decimal {
                    precision, scale, ..
                },
                _,
            ) => {
                let params = [("precision", precision), ("scale", scale)]
                    .map(|(key, value)| format!(r#"{{ key: "{key}", value: "{value}" }}"#));
                format!(
                    " [(confluent.field_meta) = {{ params: [{}] }}]",
                    joined(params)
                )
            }
            (_, Some(Datum::Boolean(value))) => format!(" [default = {value}]"),
            (_, Some(Datum::Integer(number))) => format!(" [default = {number}]"),
            (_, Some(Datum::Text(symbol))) => format!(" [default = {symbol}]"),
            _ => String::new(),
        };

        // Assign field numbers out of order, covering tags of one to three bytes.
        self.fields += 1;
        let number = self.fields.pow(3) % 2999;
        format!(
            "{} {} = {number}{options}; ",
            self.type_name(ty),
            field.name
        )
    }
}
