//! Lists the properties that a user can set, for completions.

use ottla_wire::protocol::config_def::Validator;

use super::ClientKind;
use super::definitions::{DEFINITIONS, Definition, PropertyHandling, Type};

/// Returns the properties that affect this kind of client, with the values of enumerated ones.
pub fn properties(kind: ClientKind) -> Vec<(&'static str, &'static [&'static str])> {
    let counts = |definition: &&Definition| {
        definition.clients & kind.bit() != 0
            && matches!(
                definition.effect,
                PropertyHandling::Applied | PropertyHandling::Security
            )
    };
    DEFINITIONS
        .iter()
        .filter(counts)
        .map(|definition| (definition.name, values(definition)))
        .collect()
}

fn values(definition: &Definition) -> &'static [&'static str] {
    match (definition.validator, definition.name) {
        (Validator::OneOf(values) | Validator::OneOfIgnoreCase(values), _) => values,
        (_, "auto.offset.reset") => &["earliest", "latest", "none", "by_duration:"],
        (_, "sasl.mechanism") => &[
            "PLAIN",
            "SCRAM-SHA-256",
            "SCRAM-SHA-512",
            "OAUTHBEARER",
            "GSSAPI",
            "AWS_MSK_IAM",
        ],
        _ if matches!(definition.ty, Type::Boolean) => &["true", "false"],
        _ => &[],
    }
}
