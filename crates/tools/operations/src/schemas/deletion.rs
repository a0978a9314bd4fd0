//! Finds the versions that a deletion covers, and what happens to the records that use them.

use ottla_serdes_core::{Registry, Version};
use ottla_wire::common::errors::Failure;

use super::subjects::{
    fetch, format_versions, ignore_unsupported, require_versions, version_numbers,
};

pub struct VersionToDelete {
    /// The subject's real name, with any alias resolved.
    pub subject: String,
    pub number: i32,
    pub id: Option<i32>,
    /// Another subject that uses the same schema id, so the id survives a hard delete.
    pub kept_by: Option<String>,
    is_permanent: bool,
}

impl VersionToDelete {
    pub fn describe_effect(&self) -> String {
        let number = self.number;
        let id = self.id.map_or_else(|| "-".to_owned(), |id| id.to_string());
        let effect = match &self.kept_by {
            _ if !self.is_permanent => "stay readable".to_owned(),
            Some(other) => format!("stay readable, because '{other}' has it too"),
            None => "become unreadable".to_owned(),
        };
        format!("version {number}: records with the id {id} {effect}")
    }
}

/// The error for a permanent deletion of versions that are still live.
#[derive(Debug, thiserror::Error)]
#[error("'{subject}' still has {}", format_versions(.versions))]
pub struct NotSoftDeleted {
    subject: String,
    versions: Vec<i32>,
}

/// Returns the versions to delete, at least one, or fails if one of them must stay. Without a
/// `version`, these are all of the subject.
pub async fn plan(
    registry: &Registry,
    subject: &str,
    version: Option<Version>,
    permanent: bool,
) -> anyhow::Result<Vec<VersionToDelete>> {
    let mut planned = Vec::new();
    for number in select_versions(registry, subject, version, permanent).await? {
        planned
            .push(inspect_version(registry, subject, number, permanent, version.is_none()).await?);
    }
    Ok(planned)
}

/// Returns the numbers of the versions to delete, at least one.
async fn select_versions(
    registry: &Registry,
    subject: &str,
    version: Option<Version>,
    permanent: bool,
) -> anyhow::Result<Vec<i32>> {
    let chosen = match version {
        Some(version) => {
            vec![
                fetch(registry, subject, version, permanent)
                    .await?
                    .version
                    .ok_or_else(|| Failure::new("the registry returned no version"))?,
            ]
        }
        None => require_versions(registry, subject, permanent).await?,
    };

    // A permanent delete must not include a version that is still live.
    let mut live = if permanent {
        version_numbers(registry, subject, false).await?
    } else {
        Vec::new()
    };
    live.retain(|number| chosen.binary_search(number).is_ok());
    if live.is_empty() {
        return Ok(chosen);
    }

    Err(NotSoftDeleted {
        subject: subject.to_owned(),
        versions: live,
    }
    .into())
}

/// Determines the effect of deleting a version, and rejects it if another schema references it.
async fn inspect_version(
    registry: &Registry,
    subject: &str,
    number: i32,
    permanent: bool,
    deletes_whole_subject: bool,
) -> anyhow::Result<VersionToDelete> {
    let version = Version::Number(number);
    let schema = registry.version(subject, version, permanent).await?;
    let id = schema.id;

    let own_subject = schema.subject.unwrap_or_else(|| subject.to_owned());
    for referrer in
        ignore_unsupported(registry.referenced_by(subject, version).await)?.unwrap_or_default()
    {
        let usages = ignore_unsupported(registry.usages(referrer, Some(subject), false).await)?
            .unwrap_or_default();
        if let Some((other, its_number)) = usages
            .iter()
            .find(|(other, _)| !(deletes_whole_subject && *other == own_subject))
        {
            let failure = Failure::new(format!(
                "version {its_number} of '{other}' refers to version {number} of '{subject}'"
            ));
            return Err(failure
                .advise("delete the referencing version first")
                .into());
        }
    }

    // A schema id outlives a hard delete if another version still uses it.
    let usages = match id.filter(|_| permanent) {
        Some(id) => {
            ignore_unsupported(registry.usages(id, Some(subject), true).await)?.unwrap_or_default()
        }
        None => Vec::new(),
    };
    let survives = |(other, its_number): &(String, i32)| {
        *other != own_subject || (!deletes_whole_subject && *its_number != number)
    };
    let kept_by = usages.into_iter().find(survives).map(|(other, _)| other);
    Ok(VersionToDelete {
        subject: own_subject,
        number,
        id,
        kept_by,
        is_permanent: permanent,
    })
}
