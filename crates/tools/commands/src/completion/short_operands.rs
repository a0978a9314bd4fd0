//! Determines the next operand of a short command, such as `ottla configs set topic orders`.

use ottla_admin_tools::configs::TYPE_FLAGS;
use ottla_operations::groups::Kind as GroupKind;

use super::cluster::NameKind;
use super::kinds::{Kind, PropertyScope};
use crate::short::{self, RESOURCE_TYPES, ShortCommand, resource_type};

/// Returns the kind of the next operand, and whether it is a list. Also adds the flags implied by
/// earlier operands to `flags`, where later completions need them.
pub(super) fn read(
    short: &ShortCommand,
    words: &[String],
    flags: &mut Vec<(String, String)>,
) -> Option<(Kind, bool)> {
    let mut words = words.iter().map(String::as_str).peekable();

    // The flag that takes the entity's name, or `None` if no name is expected.
    let mut entity = None;
    for operand in short.operands {
        let has_flag = |is_meant: &dyn Fn(&str) -> bool| flags.iter().any(|(id, _)| is_meant(id));
        let (kind, flag) = match operand.names {
            short::OperandKind::Topic => (Kind::Cluster(NameKind::Topics), Some("topic")),
            short::OperandKind::NewTopic => (Kind::Free, None),
            short::OperandKind::File => (Kind::Files, None),
            short::OperandKind::Group => (
                Kind::Cluster(NameKind::Groups(Some(GroupKind::Consumer))),
                None,
            ),
            short::OperandKind::EntityType
                if has_flag(&|id| {
                    id == "entity-type" || TYPE_FLAGS.iter().any(|(flag, _)| *flag == id)
                }) =>
            {
                continue;
            }
            short::OperandKind::EntityType => {
                let Some(word) = words.next() else {
                    return Some((Kind::EntityFlags, false));
                };
                let (flag, type_) = TYPE_FLAGS
                    .into_iter()
                    .find(|(flag, type_)| word == *flag || word == *type_)?;
                flags.push(("entity-type".to_owned(), type_.to_owned()));
                entity = Some(flag).filter(|flag| !flag.ends_with("-defaults"));
                continue;
            }
            short::OperandKind::Entity if entity.is_none() => continue,
            short::OperandKind::Entity => (Kind::Entities, entity),
            short::OperandKind::Config => (Kind::ConfigNames, None),
            short::OperandKind::NewConfig => (Kind::Pairs(PropertyScope::Entity), None),
            short::OperandKind::Principal | short::OperandKind::Operations
                if words
                    .peek()
                    .is_some_and(|word| resource_type(word).is_some()) =>
            {
                continue;
            }
            short::OperandKind::Principal
                if has_flag(&|id| {
                    ["principal", "allow-principal", "deny-principal"].contains(&id)
                }) =>
            {
                continue;
            }
            short::OperandKind::Principal => (
                Kind::AclUsers {
                    or_resource_types: operand.usage.starts_with('['),
                },
                None,
            ),
            short::OperandKind::Operations => (Kind::OperationsAndRoles, None),
            short::OperandKind::Resource => return Some((resource(words), false)),
        };

        // Consume the operand's word, or all remaining words if it repeats.
        loop {
            let Some(word) = words.next() else {
                return Some((kind, matches!(kind, Kind::OperationsAndRoles)));
            };
            flags.extend(flag.map(|flag| (flag.to_owned(), word.to_owned())));
            if !operand.usage.ends_with("...") {
                break;
            }
        }
    }

    None
}

/// Returns the kind of operand that follows ACL resource words such as `topic orders group`.
fn resource<'a>(mut words: impl Iterator<Item = &'a str>) -> Kind {
    while let Some(word) = words.next() {
        let kind = match resource_type(word) {
            None | Some("cluster") => continue,
            Some("topic") => Kind::Cluster(NameKind::Topics),
            Some("group") => Kind::Cluster(NameKind::Groups(None)),
            Some("transactional-id") => Kind::Cluster(NameKind::TransactionalIds),
            Some("user-principal") => Kind::Cluster(NameKind::Principals),
            Some(_) => Kind::Free,
        };
        // Skip the name of this resource. If there is none yet, it is the next operand.
        if words.next().is_none() {
            return kind;
        }
    }
    Kind::Words(&RESOURCE_TYPES)
}
