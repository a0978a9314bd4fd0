//! Looks at a group's members before joining it, because joining takes records from them.

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::PropertySource;
use ottla_client_core::admin::Admin;
use ottla_wire::common::errors::pluralize_with_commas;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::timeout;

use super::{EndReason, ReadLoop};
use crate::console_consumer::request::DEFAULT_CLIENT_ID;

const ADVICE: &str = "add --peek to only look, or --yes to join it and commit its records";

impl ReadLoop<'_> {
    /// Refuses to join an application's group without consent. Otherwise tells a terminal that the
    /// group has other members.
    pub(super) async fn check_members(&self, session: &mut Session) -> Result<(), EndReason> {
        let must_check = self.request.refuses_applications;
        let reports = self.request.wants_notices && self.request.mode.reports_membership;
        if !must_check && !reports {
            return Ok(());
        }

        let name = self.assignment.group;
        let names = [name.to_owned()];
        let admin = Admin::new(self.consumer.cluster().clone());
        let lookup = admin.describe_consumer_groups(&names);
        let mut described = if must_check {
            lookup.await
        } else {
            timeout(self.lookup_timeout(), lookup)
                .await
                .unwrap_or_default()
        };

        // The join reports that the group is forbidden.
        let members = match described.remove(name) {
            Some(Ok(group)) => group.members,
            Some(Err(error))
                if must_check
                    && !error.is(ErrorCode::GroupIdNotFound)
                    && !error.is(ErrorCode::GroupAuthorizationFailed) =>
            {
                let problem = format!("cannot check the members of group '{name}': {error}");
                return Err(Failure::new(problem).advise(ADVICE).into());
            }
            _ => Vec::new(),
        };

        let application = members
            .iter()
            .find(|member| !self.is_console_consumer(&member.client_id));
        if let Some(member) = application.filter(|_| must_check) {
            let problem = format!(
                "group '{name}' is in use by client '{}', whose records this command would take",
                member.client_id
            );
            session.record_missing_consent();
            return Err(Failure::new(problem).advise(ADVICE).into());
        }

        if reports && !members.is_empty() {
            let others = pluralize_with_commas(members.len() as u64, "other member");
            session.warn(format_args!(
                "joining group '{name}', which has {others}: it rebalances, and shares its records \
                 with this command; to only look, use --peek"
            ));
        }
        Ok(())
    }

    /// A member with this command's own client id counts too, unless that is from a properties
    /// file, which may be the application's.
    fn is_console_consumer(&self, client_id: &str) -> bool {
        let config = &self.request.config;
        client_id.starts_with(DEFAULT_CLIENT_ID)
            || (config.string("client.id") == Some(client_id)
                && config.source("client.id") != PropertySource::File)
    }
}
