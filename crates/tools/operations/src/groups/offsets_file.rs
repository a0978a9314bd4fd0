//! Checks the rows of a file of offsets against the groups that a reset selects, so that a typo
//! cannot leave a reset incomplete. Kafka's tools have no such checks.

use ottla_client_core::admin::{Admin, ListGroupsFilter};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::suggest;

use super::offsets::{NewOffsets, OffsetsByGroup};
use super::select::Groups;

/// The rows of a file that a reset does not use, because they are for other groups.
#[derive(Debug)]
pub struct UnusedRows {
    count: usize,
    first_group: String,
}

impl std::fmt::Display for UnusedRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.count {
            1 => write!(f, "1 row of the file is")?,
            count => write!(f, "{count} rows of the file are")?,
        }
        let group = &self.first_group;
        write!(f, " for other groups, such as '{group}', and not used")
    }
}

/// Returns the groups to reset, given the `ids` that `selection` has in the cluster. All groups
/// means all in the file, also those that do not exist yet, but not those of another type.
pub(super) async fn select_groups(
    admin: &Admin,
    plan: &OffsetsByGroup,
    selection: &Groups,
    mut ids: Vec<String>,
) -> anyhow::Result<(Vec<String>, Option<UnusedRows>)> {
    // A name that looks like a typo may be a real group.
    let mut existing = Vec::new();
    if selection.is_all() || check_typos(plan, &ids, &[]).is_err() {
        let listed = admin.list_groups(&ListGroupsFilter::default()).await?;
        existing.extend(listed.groups.into_iter().map(|group| group.group_id));
    }

    if let Groups::All(filter) = selection {
        check_typos(plan, &ids, &existing)?;

        let new = plan.keys().filter(|group| !existing.contains(group));
        ids.retain(|group| plan.contains_key(group));
        ids.extend(filter.apply(new.cloned().collect(), |id: &String| id)?);
        ids.sort();
        ids.dedup();
        if ids.is_empty() {
            let failure = Failure::new("the file has no offsets for the selected groups");
            return Err(failure.advise(groups_in(plan)).into());
        }
    }

    let unused = check_groups(plan, &ids, &existing)?;
    Ok((ids, unused))
}

/// Returns the rows for groups that are not in `groups`. Rejects the file if such a group is not in
/// `existing` and looks like a typo of a selected group.
pub fn check_groups(
    plan: &OffsetsByGroup,
    groups: &[String],
    existing: &[String],
) -> Result<Option<UnusedRows>, Failure> {
    check_typos(plan, groups, existing)?;

    let (selected, others): (Vec<_>, Vec<_>) =
        plan.iter().partition(|(group, _)| groups.contains(group));
    let first_other = others.first().filter(|_| !selected.is_empty());
    Ok(first_other.map(|(group, _)| UnusedRows {
        count: others.iter().map(|(_, rows)| rows.len()).sum(),
        first_group: (*group).clone(),
    }))
}

/// Returns a group's rows, or fails if it has none.
pub(super) fn rows_of<'a>(
    plan: &'a OffsetsByGroup,
    group: &str,
) -> Result<&'a NewOffsets, Failure> {
    plan.get(group).ok_or_else(|| {
        Failure::new(format!("the file has no offsets for group '{group}'")).advise(groups_in(plan))
    })
}

/// Rejects a file with a group that is neither in `groups` nor in `existing`, and looks like a typo
/// of one in `groups`.
fn check_typos(
    plan: &OffsetsByGroup,
    groups: &[String],
    existing: &[String],
) -> Result<(), Failure> {
    let (selected, others): (Vec<_>, Vec<_>) =
        plan.iter().partition(|(group, _)| groups.contains(group));

    for (other, rows) in others.iter().filter(|(other, _)| !existing.contains(other)) {
        let intended = selected
            .iter()
            .find(|(group, offsets)| is_typo_of((other, rows), (group, offsets)));
        if let Some((group, _)) = intended {
            let failure = Failure::new(format!(
                "the file has rows for group '{other}' that group '{group}' lacks"
            ));
            return Err(failure.advise(format!(
                "did you mean '{group}'? Correct these rows, or remove them"
            )));
        }
    }
    Ok(())
}

/// Returns whether the rows of a file for the group `other` were probably meant for `group`.
fn is_typo_of((other, rows): (&str, &NewOffsets), (group, offsets): (&str, &NewOffsets)) -> bool {
    // Overlapping partitions indicate two distinct groups rather than a typo.
    if rows.keys().any(|row| offsets.contains_key(row)) {
        return false;
    }
    if other.to_lowercase() == group.to_lowercase() {
        return true;
    }

    // Ignore digits: `worker-1` and `worker-2` are usually distinct groups, not typos.
    let without_digits =
        |name: &str| name.replace(|character: char| character.is_ascii_digit(), "");
    let has_topic = |topic: &str| offsets.keys().any(|partition| partition.topic == topic);
    suggest::closest(other, [group]).is_some()
        && without_digits(other) != without_digits(group)
        && rows.keys().any(|row| has_topic(&row.topic))
}

/// Says which groups a file has offsets for.
fn groups_in(plan: &OffsetsByGroup) -> String {
    if plan.is_empty() {
        return "it is empty".to_owned();
    }

    let names: Vec<String> = plan
        .keys()
        .take(5)
        .map(|name| format!("'{name}'"))
        .collect();
    format!("it has some for {}", names.join(", "))
}
