//! Writes an ACL as a phrase, and as the arguments of a suggested `kafka-acls` command.

use ottla_security::acl::{Acl, WILDCARD};
use ottla_wire::common::escape::shell_word;
use ottla_wire::protocol::acls::{PatternType, ResourceType};

/// Maps each resource flag to its resource type.
pub const RESOURCE_FLAGS: [(&str, ResourceType); 5] = [
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional-id", ResourceType::TransactionalId),
    ("delegation-token", ResourceType::DelegationToken),
    ("user-principal", ResourceType::User),
];

/// Returns a phrase such as `ALLOW User:alice READ on TOPIC LITERAL orders`, without the host.
pub fn acl_text(acl: &Acl) -> String {
    let Acl {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        operation,
        permission_type,
        ..
    } = acl;
    format!(
        "{permission_type} {principal} {operation} on {resource_type} {pattern_type} \
         {resource_name}"
    )
}

/// Formats the `--add` or `--remove` arguments that select exactly this ACL.
pub fn format_acl_flags(acl: &Acl) -> String {
    let side = acl.permission_type.name().to_lowercase();
    let mut words = vec![format!("--{side}-principal {}", shell_word(&acl.principal))];
    words
        .extend((acl.host != WILDCARD).then(|| format!("--{side}-host {}", shell_word(&acl.host))));
    words.push(format!(
        "--operation {}",
        to_pascal_case(acl.operation.name())
    ));

    words.push(
        match RESOURCE_FLAGS
            .iter()
            .find(|(_, resource_type)| *resource_type == acl.resource_type)
        {
            Some((flag, _)) => format!("--{flag} {}", shell_word(&acl.resource_name)),
            None => "--cluster".to_owned(),
        },
    );

    words.extend(
        (acl.pattern_type == PatternType::Prefixed)
            .then(|| "--resource-pattern-type prefixed".to_owned()),
    );
    words.join(" ")
}

pub fn to_pascal_case(name: &str) -> String {
    let word = |word: &str| format!("{}{}", &word[..1], word[1..].to_lowercase());
    name.split('_').map(word).collect()
}
