//! Finds the groups that a request selects.

use ottla_client_core::admin::Admin;
use ottla_wire::common::pattern::{Pattern, PatternError};

use super::error::GroupError;
use super::kind::Kind;

/// Selects the groups whose whole name matches one of the patterns, or all if there is none.
#[derive(Clone, Debug, Default)]
pub struct NameFilter(Vec<Pattern>);

impl NameFilter {
    pub fn new<'a>(patterns: impl Iterator<Item = &'a str>) -> Result<NameFilter, PatternError> {
        let patterns = patterns.map(Pattern::whole).collect::<Result<_, _>>()?;
        Ok(NameFilter(patterns))
    }

    /// Keeps the selected groups.
    pub fn apply<T>(&self, groups: Vec<T>, name: fn(&T) -> &str) -> anyhow::Result<Vec<T>> {
        let mut kept = Vec::new();
        for group in groups {
            let mut is_included = self.0.is_empty();
            for pattern in &self.0 {
                is_included |= pattern.is_match(name(&group))?;
            }
            kept.extend(is_included.then_some(group));
        }
        Ok(kept)
    }

    /// Fails if there are patterns, and they have selected none of the groups.
    pub(super) fn require_match<T>(&self, kept: &[T]) -> Result<(), GroupError> {
        if kept.is_empty() && !self.0.is_empty() {
            return Err(GroupError::NoMatch);
        }
        Ok(())
    }
}

/// The groups that a request is about.
#[derive(Clone, Debug)]
pub enum Groups {
    /// These groups, in the user's order. They need not exist.
    Named(Vec<String>),
    All(NameFilter),
}

impl Groups {
    pub fn is_all(&self) -> bool {
        matches!(self, Groups::All(_))
    }

    pub fn named(&self) -> &[String] {
        match self {
            Groups::Named(names) => names,
            Groups::All(_) => &[],
        }
    }

    /// Returns the IDs of the groups, sorted. Fails if patterns match no group.
    pub async fn ids(&self, admin: &Admin, kind: Kind) -> Result<Vec<String>, GroupError> {
        let ids = self.ids_if_any(admin, kind).await?;
        if let Groups::All(filter) = self {
            filter.require_match(&ids)?;
        }
        Ok(ids)
    }

    pub(super) async fn ids_if_any(
        &self,
        admin: &Admin,
        kind: Kind,
    ) -> Result<Vec<String>, GroupError> {
        let mut ids = match self {
            Groups::Named(names) => names.clone(),
            Groups::All(filter) => {
                let listing = admin.list_groups(&kind.filter()).await?;
                if let Some((_, error)) = listing.errors.into_iter().next() {
                    return Err(error.into());
                }
                let ids = listing.groups.into_iter().map(|group| group.group_id);
                filter.apply(ids.collect(), |id: &String| id)?
            }
        };

        ids.sort();
        ids.dedup();
        Ok(ids)
    }
}
