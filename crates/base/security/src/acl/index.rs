//! An index for finding the ACLs that match a resource without a full scan.
//!
//! A search does one lookup for the literal name, one for `*`, and one per distinct prefix length.
//! Within each pattern, a binary search finds the principal's ACLs.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::{PatternType, ResourceType};

use super::entry::{Acl, Resource, WILDCARD};
use crate::principal::Principal;

#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    by_id: imbl::HashMap<Uuid, Arc<Acl>>,
    literals: BTreeMap<ResourceType, Patterns>,
    prefixes: BTreeMap<ResourceType, Patterns>,
}

impl Index {
    pub(super) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        self.patterns_for_acl(&acl).insert(Arc::clone(&acl));
        self.by_id.insert(id, acl);
    }

    pub(super) fn remove(&mut self, id: Uuid) {
        if let Some(acl) = self.by_id.remove(&id) {
            self.patterns_for_acl(&acl).remove(&acl);
        }
    }

    fn patterns_for_acl(&mut self, acl: &Acl) -> &mut Patterns {
        let by_type = if acl.pattern_type == PatternType::Literal {
            &mut self.literals
        } else {
            &mut self.prefixes
        };
        by_type.entry(acl.resource_type).or_default()
    }

    pub(super) fn acls(&self) -> impl Iterator<Item = &Acl> {
        self.by_id.values().map(Arc::as_ref)
    }

    /// Returns the patterns that match, from the most specific one to `*`.
    pub(super) fn matching_patterns(
        &self,
        resource: Resource<'_>,
    ) -> impl Iterator<Item = &PatternAcls> {
        let Resource {
            resource_type,
            name,
        } = resource;
        let literal = |name: &str| self.literals.get(&resource_type)?.get(name);
        let prefixes = self
            .prefixes
            .get(&resource_type)
            .into_iter()
            .flat_map(move |prefixes| prefixes.matching_prefixes(name));
        literal(name)
            .into_iter()
            .chain(prefixes)
            .chain(literal(WILDCARD))
    }
}

/// The patterns of one resource type and one pattern type.
#[derive(Clone, Debug, Default)]
struct Patterns {
    by_name: imbl::HashMap<Arc<str>, Arc<PatternAcls>>,
    /// The number of ACLs by resource name length.
    lengths: Arc<BTreeMap<usize, usize>>,
}

impl Patterns {
    fn get(&self, name: &str) -> Option<&PatternAcls> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    fn matching_prefixes(&self, name: &str) -> impl Iterator<Item = &PatternAcls> {
        self.lengths
            .range(..=name.len())
            .rev()
            .filter_map(move |(length, _)| self.get(name.get(..*length)?))
    }

    fn insert(&mut self, acl: Arc<Acl>) {
        *Arc::make_mut(&mut self.lengths)
            .entry(acl.resource_name.len())
            .or_default() += 1;
        let pattern = Arc::make_mut(
            self.by_name
                .entry(acl.resource_name.as_str().into())
                .or_default(),
        );
        pattern
            .0
            .insert(pattern.first_index_for_user(user_name(&acl)), acl);
    }

    fn remove(&mut self, acl: &Arc<Acl>) {
        let name = acl.resource_name.as_str();
        let Some(pattern) = self.by_name.get_mut(name).map(Arc::make_mut) else {
            return;
        };
        pattern.0.retain(|other| !Arc::ptr_eq(other, acl));
        if pattern.0.is_empty() {
            self.by_name.remove(name);
        }
        let lengths = Arc::make_mut(&mut self.lengths);
        if let Some(count @ 2..) = lengths.remove(&name.len()) {
            lengths.insert(name.len(), count - 1);
        }
    }
}

/// The non-empty list of ACLs for one resource pattern, sorted by [`user_name`].
#[derive(Clone, Debug, Default)]
pub(super) struct PatternAcls(Vec<Arc<Acl>>);

impl PatternAcls {
    pub(super) fn acls_for(&self, principal: &Principal) -> impl Iterator<Item = &Acl> + Clone {
        self.acls_for_user(&principal.name)
            .chain(self.acls_for_user(WILDCARD))
            .filter(move |acl| acl.is_for(principal))
    }

    fn acls_for_user(&self, name: &str) -> impl Iterator<Item = &Acl> + Clone {
        self.0[self.first_index_for_user(name)..]
            .iter()
            .map(Arc::as_ref)
            .take_while(move |acl| user_name(acl) == name)
    }

    fn first_index_for_user(&self, name: &str) -> usize {
        self.0.partition_point(|acl| user_name(acl) < name)
    }
}

/// Returns the principal without its type.
fn user_name(acl: &Acl) -> &str {
    acl.principal.split_once(':').map_or("", |(_, name)| name)
}
