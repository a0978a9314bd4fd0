//! Says which operand comes next in a short command, such as `ottla configs set topic orders`.

use ottla_admin_tools::configs::TYPE_FLAGS;
use ottla_admin_tools::group_tools;

use super::cluster::Names;
use super::kinds::{Kind, Pairs};
use crate::short::{self, RESOURCE_TYPES, Short, resource_type};

/// Returns the kind of the operand after `words`, and whether it is a list. Adds the flags for which
/// the words stand, as far as other completions depend on them.
pub(super) fn read(short: &Short, words: &[String], flags: &mut Vec<(String, String)>) -> Option<(Kind, bool)> {
    let mut words = words.iter().map(String::as_str).peekable();
    // The flag for the name of the entity. It is `None` if no name follows.
    let mut entity = None;
    for operand in short.operands {
        let has = |is_meant: &dyn Fn(&str) -> bool| flags.iter().any(|(id, _)| is_meant(id));
        let (kind, flag) = match operand.names {
            short::Names::Topic => (Kind::Cluster(Names::Topics), Some("topic")),
            short::Names::NewTopic => (Kind::Free, None),
            short::Names::File => (Kind::Files, None),
            short::Names::Group => (Kind::Cluster(Names::Groups(Some(group_tools::Kind::Consumer))), None),
            short::Names::EntityType if has(&|id| id == "entity-type" || TYPE_FLAGS.iter().any(|(flag, _)| *flag == id)) => continue,
            short::Names::EntityType => {
                let Some(word) = words.next() else { return Some((Kind::EntityFlags, false)) };
                let (flag, type_) = TYPE_FLAGS.into_iter().find(|(flag, type_)| word == *flag || word == *type_)?;
                flags.push(("entity-type".to_owned(), type_.to_owned()));
                entity = Some(flag).filter(|flag| !flag.ends_with("-defaults"));
                continue;
            }
            short::Names::Entity if entity.is_none() => continue,
            short::Names::Entity => (Kind::Entities, entity),
            short::Names::Config => (Kind::ConfigNames, None),
            short::Names::NewConfig => (Kind::Pairs(Pairs::Entity), None),
            short::Names::Principal | short::Names::Operations if words.peek().is_some_and(|word| resource_type(word).is_some()) => {
                continue;
            }
            short::Names::Principal if has(&|id| ["principal", "allow-principal", "deny-principal"].contains(&id)) => continue,
            short::Names::Principal => (Kind::AclUsers { or_resource_types: operand.usage.starts_with('[') }, None),
            short::Names::Operations => (Kind::OperationsAndRoles, None),
            short::Names::Resource => return Some((resource(words), false)),
        };
        loop {
            let Some(word) = words.next() else { return Some((kind, matches!(kind, Kind::OperationsAndRoles))) };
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
            Some("topic") => Kind::Cluster(Names::Topics),
            Some("group") => Kind::Cluster(Names::Groups(None)),
            Some("transactional-id") => Kind::Cluster(Names::TransactionalIds),
            Some("user-principal") => Kind::Cluster(Names::Principals),
            Some(_) => Kind::Free,
        };
        if words.next().is_none() {
            return kind;
        }
    }
    Kind::Words(&RESOURCE_TYPES)
}
