//! Describes the records of a Protobuf message.

use ottla_java::json::Json;
use ottla_schema::protobuf::codec::{Kind, Member, Presence, Scalar, Types};
use ottla_sql_language::SqlType;

use super::node::{Expansion, Field, Form, Node, decimal};

/// Describes the first of the messages.
pub(super) fn describe(types: &Types) -> Node {
    item(types, Kind::Message(0), &[], &mut Expansion::default())
}

/// Describes one value of type `kind`. `params` holds a decimal's precision and scale.
fn item(types: &Types, kind: Kind, params: &[(String, String)], expansion: &mut Expansion) -> Node {
    let index = match kind {
        Kind::Message(index) => index,
        Kind::Enum(_) | Kind::Scalar(Scalar::String) => return Node::scalar(SqlType::String),
        Kind::Scalar(Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32) => {
            return Node::scalar(SqlType::Integer);
        }
        Kind::Scalar(Scalar::Float | Scalar::Double) => return Node::scalar(SqlType::Double),
        Kind::Scalar(Scalar::Bool) => return Node::scalar(SqlType::Boolean),
        Kind::Scalar(Scalar::Bytes) => return Node::scalar(SqlType::Bytes),
        Kind::Scalar(_) => return Node::scalar(SqlType::BigInt),
    };

    let message = &types.messages[index];
    let param = |key: &str| params.iter().find(|param| param.0 == key)?.1.parse().ok();
    expansion.enter(index, |expansion| {
        match (message.full_name.as_str(), &message.members[..]) {
            ("confluent.type.Decimal", _) => {
                decimal(param("precision"), param("scale")).map_or(Node::Open, Node::Converted)
            }
            ("google.type.Date", _) => Node::Converted(SqlType::Date),
            ("google.type.TimeOfDay", _) => Node::Converted(SqlType::Time),
            ("google.protobuf.Timestamp", _) => Node::scalar(SqlType::Timestamp),
            (
                "google.protobuf.Struct" | "google.protobuf.Value" | "google.protobuf.ListValue",
                _,
            ) => Node::Open,
            // A wrapper such as `Int32Value` stands for its only field.
            (name, [wrapped])
                if name.starts_with("google.protobuf.") && name.ends_with("Value") =>
            {
                item(types, wrapped.kind, &[], expansion)
            }
            (name, members) => {
                // As in ksqlDB, the oneofs come first, and each is a struct that is named with its
                // number.
                let mut members: Vec<&Member> = members.iter().collect();
                members.sort_by_key(|member| (member.oneof.unwrap_or(usize::MAX), member.position));

                let groups = members
                    .chunk_by(|one, next| one.oneof == next.oneof)
                    .enumerate();
                let fields = groups
                    .flat_map(|(slot, group)| group.iter().map(move |member| (slot, member)))
                    .map(|(slot, member)| {
                        let oneof = member
                            .oneof
                            .map(|oneof| format!("{}_{slot}", message.oneofs[oneof]));
                        expansion.spend(oneof.as_deref().unwrap_or(name));
                        (
                            member.name.clone(),
                            Field {
                                oneof,
                                ..field(types, member, expansion)
                            },
                        )
                    });

                Node::record(
                    if name == "google.protobuf.Any" {
                        Form::Any
                    } else {
                        Form::Fields
                    },
                    vec![name.to_owned()],
                    fields.collect(),
                )
            }
        }
    })
}

fn field(types: &Types, member: &Member, expansion: &mut Expansion) -> Field {
    expansion.spend(&[&*member.name, &member.json_name].concat());
    let node = item(types, member.kind, &member.params, expansion);
    // For a list of key-value entries: the value, and whether it is a real Protobuf map.
    let entry = match member.kind {
        Kind::Message(index)
            if member.is_list && types.messages[index].full_name.ends_with("Entry") =>
        {
            node.entry_value()
                .map(|value| (value, types.messages[index].is_map_entry))
        }
        _ => None,
    };

    let (node, default) = match entry {
        Some((value, true)) => (Node::Map(value), Some(Json::Object(Default::default()))),
        Some((value, false)) => (Node::Entries(value), Some(Json::Array(Vec::new()))),
        None if node == Node::Open => (node, None),
        None if member.is_list => (Node::Array(node.into()), Some(Json::Array(Vec::new()))),
        None => (
            node,
            zero(types, member.kind).filter(|_| member.presence == Presence::Implicit),
        ),
    };

    Field {
        other_names: vec![member.json_name.clone()],
        number: Some(member.number),
        default,
        ..Field::new(&member.name, node)
    }
}

fn zero(types: &Types, kind: Kind) -> Option<Json<'static>> {
    Some(match kind {
        Kind::Message(_) => return None,
        Kind::Enum(index) => Json::String(types.enums[index].name_of(0)?.to_owned().into()),
        Kind::Scalar(Scalar::String | Scalar::Bytes) => Json::String("".into()),
        Kind::Scalar(Scalar::Bool) => Json::Bool(false),
        Kind::Scalar(_) => Json::Number("0".into()),
    })
}
