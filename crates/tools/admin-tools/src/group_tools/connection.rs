//! Connects the group tools, and reproduces Kafka's error output when no broker is reachable.

use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::java_exception::{self, KafkaFailure};
use ottla_cli::session::{Session, runtime};
use ottla_client_core::admin::{Admin, Results};
use ottla_client_core::{ClientConfig, ClientError};
use ottla_operations::groups::describe::diagnose;
use ottla_operations::groups::select::Groups;
use ottla_operations::groups::{GroupError, Kind};
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;
use super::errors::{GroupDeletionError, worded};
use super::request::{Action, Request};

const NO_BROKERS_MESSAGE: &str = "java.util.concurrent.ExecutionException: \
                                  org.apache.kafka.common.KafkaException: Failed to find brokers \
                                  to send ListGroups";

/// A connected tool: what every action needs besides its part of the request.
#[derive(Clone, Copy)]
pub(crate) struct Connected<'a> {
    pub(crate) admin: &'a Admin,
    /// The addresses of the brokers, for prompts.
    pub(crate) servers: &'a str,
    pub(crate) behavior: Behavior,
    pub(crate) kind: Kind,
}

impl Connected<'_> {
    /// Returns the IDs of the selected groups, with a spinner while they are listed.
    pub(crate) async fn ids(
        self,
        session: &Session,
        groups: &Groups,
    ) -> Result<Vec<String>, GroupError> {
        let ids = groups.ids(self.admin, self.kind);
        session.with_progress("Listing groups", ids).await
    }

    /// Words an error about a group, with what the cluster knows about it.
    pub(crate) async fn explain(self, id: &str, error: ClientError) -> anyhow::Error {
        worded(
            self.behavior,
            diagnose(self.admin, self.kind, id, error).await,
        )
    }

    /// Collects group descriptions, reporting and skipping failures. If only one group was
    /// requested, its error is returned instead.
    pub(crate) async fn collect<T>(
        self,
        session: &mut Session,
        results: Results<String, T>,
    ) -> anyhow::Result<(Vec<T>, Exit)> {
        let is_single = results.len() == 1;
        let mut groups = Vec::new();
        let mut exit = Exit::SUCCESS;

        for (id, result) in results {
            match result {
                Ok(group) => groups.push(group),
                Err(error) if self.behavior.stops_at_first_error => {
                    return Err(GroupError::Describe(error).into());
                }
                Err(error) if is_single => return Err(self.explain(&id, error).await),
                Err(error) => exit = session.report(&self.explain(&id, error).await),
            }
        }
        Ok((groups, exit))
    }
}

/// Connects to the cluster and runs `action`. A [`GroupError`] that it returns is worded here.
pub(crate) fn with_admin<View>(
    session: &mut Session,
    request: &Request<View>,
    action: impl AsyncFnOnce(&mut Session, Connected<'_>) -> anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let config = connect::admin_config(session, &request.connection, Some(request.timeout_ms))?;
    let servers = connect::describe_servers(&config);

    let runtime = runtime()?;
    let result = runtime.block_on(async {
        let admin = connect(session, request, &config).await?;
        let _notices = session.report_lost_brokers(admin.cluster());
        let tool = Connected {
            admin: &admin,
            servers: &servers,
            behavior: request.behavior,
            kind: request.kind,
        };
        action(session, tool).await
    });

    // Do not wait for pending DNS lookups, so that Ctrl-C exits immediately.
    runtime.shutdown_background();

    result.map_err(|error| match error.downcast::<GroupError>() {
        Ok(error) => worded(request.behavior, error),
        Err(error) => error,
    })
}

async fn connect<View>(
    session: &Session,
    request: &Request<View>,
    config: &ClientConfig,
) -> anyhow::Result<Admin> {
    let call = match (request.kind, &request.action) {
        (Kind::Consumer, Action::Delete(_)) => "deleteConsumerGroups",
        (Kind::Consumer, _) => "describeConsumerGroups",
        (Kind::Share, _) => "describeShareGroups",
        (Kind::Streams, _) => "describeStreamsGroups",
    };

    let is_like_kafka = !request.behavior.explains_problems;
    match connect::admin(session, config, &format!("{call}(api=FIND_COORDINATOR)")).await {
        Ok(admin) => Ok(admin),
        Err(error) if is_like_kafka && error.is(ErrorCode::RequestTimedOut) => {
            Err(timeout_like_kafka(request, error))
        }
        Err(error) => Err(java_exception::wrap_rethrown(error)),
    }
}

/// Words a connection timeout as Kafka's tool does, which depends on the first request it sends.
fn timeout_like_kafka<View>(request: &Request<View>, error: ClientError) -> anyhow::Error {
    match &request.action {
        Action::Delete(delete) if !delete.groups.is_all() && request.kind == Kind::Consumer => {
            let exception = java_exception::exception(&error);
            let line =
                |group| format!("\n* Group '{group}' could not be deleted due to: {exception}");
            let lines: String = delete.groups.named().iter().map(line).collect();
            GroupDeletionError(format!("Deletion of some consumer groups failed:{lines}")).into()
        }
        Action::Describe(describe) if !describe.groups.is_all() => {
            java_exception::wrap_future_error(error)
        }
        Action::ResetOffsets(it) if !it.reset.groups.is_all() => {
            java_exception::wrap_rethrown(error)
        }
        Action::DeleteOffsets(_) => java_exception::wrap_rethrown(error),
        // The other actions begin by listing the groups.
        _ => {
            let kafka = NO_BROKERS_MESSAGE.to_owned();
            KafkaFailure { kafka, error }.into()
        }
    }
}
