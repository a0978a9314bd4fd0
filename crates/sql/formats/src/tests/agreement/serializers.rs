//! Adapters for the Rust Avro and Protobuf serializers, plus a reference Avro encoder.

use std::error::Error;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_schema::{Schema, SchemaType, Strictness};
use ottla_serdes_core::prost::Message;
use ottla_serdes_core::prost_reflect::prost_types::FileDescriptorProto;
use ottla_serdes_core::prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};
use ottla_serdes_core::resolve_avro;

use super::model::{Case, Datum, SYMBOLS, Type, as_message, decimal_bytes};
use super::parts::{Discrepancy, Reader, Writer};
use super::schemas::branches;

/// A reference encoder that writes block sizes, which Avro allows but ottla never does.
pub(super) struct AvroEncoding;

impl Writer for AvroEncoding {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        Ok(encode_avro(&case.root, datum, true))
    }
}

/// The schema resolution step between record bytes and `apache_avro`.
pub(super) struct AvroResolution;

impl Writer for AvroResolution {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        resolve_avro(
            &case.text,
            &case.text,
            &encode_avro(&case.root, datum, false),
        )
        .map_err(Discrepancy::failed)
    }
}

impl Reader for AvroResolution {
    fn read(&self, case: &Case, bytes: &[u8], expected: &Datum) -> Result<(), Discrepancy> {
        let found = resolve_avro(&case.text, &case.text, bytes).map_err(Discrepancy::failed)?;
        if found == encode_avro(&case.root, expected, false) {
            Ok(())
        } else {
            Err(Discrepancy::Changed(found.escape_ascii().to_string()))
        }
    }
}

fn encode_long(number: i128) -> Vec<u8> {
    let mut rest = if number < 0 {
        -2 * number - 1
    } else {
        2 * number
    };
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

fn length_prefixed(bytes: &[u8]) -> Vec<u8> {
    [&encode_long(bytes.len() as i128)[..], bytes].concat()
}

fn encode_avro(ty: &Type, datum: &Datum, has_sizes: bool) -> Vec<u8> {
    let below = |ty: &Type, datum: &Datum| encode_avro(ty, datum, has_sizes);
    let block = |items: Vec<Vec<u8>>| match items.len() as i128 {
        0 => vec![0],
        count if has_sizes => [
            encode_long(-count),
            length_prefixed(&items.concat()),
            vec![0],
        ]
        .concat(),
        count => [encode_long(count), items.concat(), vec![0]].concat(),
    };

    match (ty, datum) {
        (Type::Optional(..) | Type::Union(_), Datum::Null) => {
            encode_long(branches(ty).iter().position(Option::is_none).unwrap() as i128)
        }
        (Type::Optional(..) | Type::Union(_), _) => {
            let (index, datum) = if let Datum::Branch(index, datum) = datum {
                (*index, &**datum)
            } else {
                (0, datum)
            };
            let (position, ty) = (0..)
                .zip(branches(ty))
                .filter_map(|(position, ty)| Some((position, ty?)))
                .nth(index)
                .unwrap();
            [encode_long(position), below(ty, datum)].concat()
        }
        (Type::Array(ty), Datum::List(items)) => {
            block(items.iter().map(|item| below(ty, item)).collect())
        }
        (Type::Map(keys, values), Datum::Map(entries)) => block(
            entries
                .iter()
                .map(|(key, value)| [below(keys, key), below(values, value)].concat())
                .collect(),
        ),
        (Type::Record(_, fields), Datum::List(values)) => fields
            .iter()
            .zip(values)
            .flat_map(|(field, value)| below(&field.ty, value))
            .collect(),
        (Type::Enum(_), Datum::Text(symbol)) => {
            encode_long(SYMBOLS.iter().position(|known| known.0 == symbol).unwrap() as i128)
        }
        (Type::Decimal { name: Some(_), .. }, Datum::Integer(unscaled)) => {
            decimal_bytes(*unscaled, true)
        }
        (Type::Decimal { .. }, Datum::Integer(unscaled)) => {
            length_prefixed(&decimal_bytes(*unscaled, false))
        }
        (Type::Float, Datum::Real(number)) => (*number as f32).to_le_bytes().to_vec(),
        (Type::Bytes, Datum::Bytes(bytes)) => length_prefixed(bytes),
        (_, Datum::Bytes(bytes)) => bytes.clone(),
        (_, Datum::Boolean(value)) => vec![u8::from(*value)],
        (_, Datum::Integer(number)) => encode_long(*number),
        (_, Datum::Real(number)) => number.to_le_bytes().to_vec(),
        (_, Datum::Text(text)) => length_prefixed(text.as_bytes()),
        _ => unreachable!("the value is of another type"),
    }
}

/// The imports that prost-reflect lacks.
const EXTRA_IMPORTS: [(&str, &str); 4] = [
    ("confluent/meta.proto", "package confluent; message Meta {}"),
    (
        "confluent/type/decimal.proto",
        "package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 \
         scale = 3; }",
    ),
    (
        "google/type/date.proto",
        "package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
    ),
    (
        "google/type/timeofday.proto",
        "package google.type; message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 \
         seconds = 3; int32 nanos = 4; }",
    ),
];

static IMPORTS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::new();
    for path in [
        "google/protobuf/timestamp.proto",
        "google/protobuf/wrappers.proto",
    ] {
        pool.add_file_descriptor_proto(
            DescriptorPool::global()
                .get_file_by_name(path)
                .unwrap()
                .file_descriptor_proto()
                .clone(),
        )
        .unwrap();
    }
    for (path, text) in EXTRA_IMPORTS {
        let schema = ottla_schema::parse(
            SchemaType::Protobuf,
            &format!("syntax = \"proto3\"; {text}"),
            &[],
            Strictness::New,
        )
        .unwrap();
        add_file(&mut pool, path, &*schema).unwrap();
    }
    pool
});

fn add_file(
    pool: &mut DescriptorPool,
    path: &str,
    schema: &dyn Schema,
) -> Result<(), Box<dyn Error>> {
    let file = FileDescriptorProto::decode(&STANDARD.decode(schema.formatted("serialized")?)?[..])?;
    Ok(pool.add_file_descriptor_proto(FileDescriptorProto {
        name: Some(path.to_owned()),
        ..file
    })?)
}

/// An adapter for prost messages, which the serializers pass through unchanged.
pub(super) struct Prost(MessageDescriptor);

impl Prost {
    pub(super) fn new(schema: &dyn Schema) -> Result<Prost, Box<dyn Error>> {
        let mut pool = IMPORTS.clone();
        add_file(&mut pool, "root.proto", schema)?;
        Ok(Prost(pool.get_message_by_name("Root").unwrap()))
    }

    fn value(&self, case: &Case, datum: &Datum) -> Value {
        prost_value(&case.root, datum, &Kind::Message(self.0.clone()))
    }
}

impl Writer for Prost {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        // The library treats -0.0 as a default and omits it.
        if format!("{datum:?}").contains("Real(-0.0)") {
            return Err(Discrepancy::Unrepresentable);
        }
        Ok(self
            .value(case, datum)
            .as_message()
            .unwrap()
            .encode_to_vec())
    }
}

impl Reader for Prost {
    fn read(&self, case: &Case, bytes: &[u8], expected: &Datum) -> Result<(), Discrepancy> {
        let found = Value::Message(
            DynamicMessage::decode(self.0.clone(), bytes).map_err(Discrepancy::failed)?,
        );
        if is_same(&found, &self.value(case, expected)) {
            Ok(())
        } else {
            Err(Discrepancy::Changed("another message".to_owned()))
        }
    }
}

fn prost_value(ty: &Type, datum: &Datum, kind: &Kind) -> Value {
    if let Some((ty, datum)) = as_message(ty, datum) {
        return prost_value(&ty, &datum, kind);
    }

    match (ty, datum, kind) {
        (Type::Optional(inner, _), ..) => prost_value(inner, datum, kind),
        (Type::Array(ty), Datum::List(items), _) => Value::List(
            items
                .iter()
                .map(|item| prost_value(ty, item, kind))
                .collect(),
        ),
        (Type::Map(keys, values), Datum::Map(entries), Kind::Message(entry)) => {
            let key = |key| {
                prost_value(keys, key, &entry.map_entry_key_field().kind())
                    .into_map_key()
                    .unwrap()
            };

            Value::Map(
                entries
                    .iter()
                    .map(|pair| {
                        (
                            key(&pair.0),
                            prost_value(values, &pair.1, &entry.map_entry_value_field().kind()),
                        )
                    })
                    .collect(),
            )
        }
        (Type::Record(_, fields), Datum::List(values), Kind::Message(descriptor)) => {
            let mut message = DynamicMessage::new(descriptor.clone());
            for (field, datum) in fields.iter().zip(values) {
                let (field, datum) = match (&field.ty, datum) {
                    (_, Datum::Null) => continue,
                    (Type::Optional(inner, _), Datum::Branch(index, datum)) => {
                        let Type::Union(members) = &**inner else {
                            unreachable!("only a union has branches")
                        };
                        (&members[*index], &**datum)
                    }
                    _ => (field, datum),
                };
                let own = descriptor.get_field_by_name(&field.name).unwrap();
                message.set_field(&own, prost_value(&field.ty, datum, &own.kind()));
            }

            Value::Message(message)
        }
        (_, Datum::Boolean(value), _) => Value::Bool(*value),
        (_, Datum::Integer(number), Kind::Int32 | Kind::Sint32 | Kind::Sfixed32) => {
            Value::I32(*number as i32)
        }
        (_, Datum::Integer(number), Kind::Uint32 | Kind::Fixed32) => Value::U32(*number as u32),
        (_, Datum::Integer(number), Kind::Uint64 | Kind::Fixed64) => Value::U64(*number as u64),
        (_, Datum::Integer(number), _) => Value::I64(*number as i64),
        (_, Datum::Real(number), Kind::Float) => Value::F32(*number as f32),
        (_, Datum::Real(number), _) => Value::F64(*number),
        (_, Datum::Text(symbol), Kind::Enum(_)) => {
            Value::EnumNumber(SYMBOLS.iter().find(|known| known.0 == symbol).unwrap().1)
        }
        (_, Datum::Text(text), _) => Value::String(text.clone()),
        (_, Datum::Bytes(bytes), _) => Value::Bytes(bytes.clone().into()),
        _ => unreachable!("the value is of another type"),
    }
}

/// Unlike `==`, distinguishes 0.0 from -0.0 and treats NaN as equal to itself.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .zip(other)
                    .all(|(one, other)| is_same(one, other))
        }
        (Value::Map(one), Value::Map(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .all(|(key, one)| other.get(key).is_some_and(|other| is_same(one, other)))
        }
        (Value::Message(one), Value::Message(other)) => {
            let has_same = |field: FieldDescriptor| {
                one.has_field(&field) == other.has_field(&field)
                    && is_same(&one.get_field(&field), &other.get_field(&field))
            };
            one.unknown_fields().next().is_none() && one.descriptor().fields().all(has_same)
        }
        _ => format!("{one:?}") == format!("{other:?}"),
    }
}
