//! Asks before a change that may lose data as a side effect.
//!
//! Invariant: an `ottla` command needs `--yes` for such a change wherever it cannot prompt. Scripts
//! for Kafka's tools never have to add it.

use ottla_cli::args::join_names;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigResource, ConfigResourceType};
use ottla_operations::risks::{self, Risk};

/// Returns whether to look for what a change may lose, which takes requests.
pub(crate) fn is_checked(session: &Session, dry_run: bool) -> bool {
    session.is_ottla_command() && (dry_run || !session.has_yes_flag())
}

pub(crate) fn warnings(risks: Vec<Risk>) -> Vec<String> {
    risks.into_iter().map(|risk| risk.warning).collect()
}

/// Returns a warning for each of these topics that stores a service's state, if that is checked.
pub(crate) async fn service_warnings(
    session: &Session,
    admin: &Admin,
    topics: &[String],
    dry_run: bool,
) -> Result<Vec<String>, ClientError> {
    if !is_checked(session, dry_run) {
        return Ok(Vec::new());
    }
    Ok(warnings(risks::of_services(admin, topics).await?))
}

/// Returns the question before these resources are changed.
pub(crate) fn change_question(resources: &[ConfigResource]) -> String {
    let names = resources
        .iter()
        .map(|resource| match (resource.type_, resource.name.as_str()) {
            (ConfigResourceType::Broker, "") => "all brokers".to_owned(),
            (ConfigResourceType::Broker, id) => format!("broker {id}"),
            (ConfigResourceType::Group, name) => format!("group '{name}'"),
            (_, name) => format!("topic '{name}'"),
        });
    format!("Change {}?", join_names(names, "and"))
}

/// What a user is asked before a change.
pub(crate) struct Confirmation {
    pub(crate) question: String,
    /// What the change may lose as a side effect.
    pub(crate) warnings: Vec<String>,
    /// Whether the change needs consent even without a warning, and under Kafka's names too.
    pub(crate) requires_consent: bool,
}

impl Confirmation {
    /// Prints the warnings, and returns whether to proceed. A dry run only says what it would take.
    pub(crate) fn ask(&self, session: &mut Session, dry_run: bool) -> anyhow::Result<bool> {
        for warning in &self.warnings {
            session.warn(warning);
        }

        let has_risk = session.is_ottla_command() && !self.warnings.is_empty();
        let requires_consent = self.requires_consent || has_risk;
        if !dry_run {
            return session.confirm(&self.question, requires_consent);
        }

        if requires_consent && is_checked(session, false) && !session.quiet() {
            session.warn("without --dry-run, this needs a confirmation or --yes");
        }
        Ok(true)
    }
}
