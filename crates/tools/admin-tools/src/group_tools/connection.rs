//! Connects the group tools, and reproduces Kafka's error output when no broker is reachable.

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::java_exception::{self, KafkaFailure};
use ottla_cli::session::{Session, runtime};
use ottla_client_core::admin::Admin;
use ottla_client_core::{ClientConfig, ClientError};
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;
use super::{GroupDeletionError, Kind, TIMEOUT_MS};

const NO_BROKERS_MESSAGE: &str = "java.util.concurrent.ExecutionException: \
                                  org.apache.kafka.common.KafkaException: Failed to find brokers \
                                  to send ListGroups";

/// Connects to the cluster and runs `action`, which also gets the servers' addresses for prompts.
pub(crate) fn with_admin(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    kind: Kind,
    action: impl AsyncFnOnce(&mut Session, &Admin, &str) -> anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let timeout_ms = options.parsed("timeout")?.unwrap_or(TIMEOUT_MS);
    let config = connect::admin_config(session, options.connection(), Some(timeout_ms))?;
    let servers = connect::describe_servers(&config);

    let runtime = runtime()?;
    let result = runtime.block_on(async {
        let admin = connect(session, behavior, options, &config, kind).await?;
        let _notices = session.report_lost_brokers(admin.cluster());
        action(session, &admin, &servers).await
    });

    // Do not wait for pending DNS lookups, so that Ctrl-C exits immediately.
    runtime.shutdown_background();
    result
}

async fn connect(
    session: &Session,
    behavior: Behavior,
    options: &Options,
    config: &ClientConfig,
    kind: Kind,
) -> anyhow::Result<Admin> {
    let call = match kind {
        Kind::Consumer if options.has("delete") => "deleteConsumerGroups",
        Kind::Consumer => "describeConsumerGroups",
        Kind::Share => "describeShareGroups",
        Kind::Streams => "describeStreamsGroups",
    };

    match connect::admin(session, config, &format!("{call}(api=FIND_COORDINATOR)")).await {
        Ok(admin) => Ok(admin),
        Err(error) if !behavior.explains_problems && error.is(ErrorCode::RequestTimedOut) => {
            Err(timeout_like_kafka(options, kind, error))
        }
        Err(error) => Err(java_exception::wrap_rethrown(error)),
    }
}

/// Words a connection timeout as Kafka's tool does, which depends on the first request it sends.
fn timeout_like_kafka(options: &Options, kind: Kind, error: ClientError) -> anyhow::Error {
    let lists_groups_first = options.has("list")
        || options.has("all-groups")
        || (options.has("delete") && kind != Kind::Consumer);

    if lists_groups_first {
        let kafka = NO_BROKERS_MESSAGE.to_owned();
        KafkaFailure { kafka, error }.into()
    } else if options.has("delete") {
        let exception = java_exception::exception(&error);
        let line = |group| format!("\n* Group '{group}' could not be deleted due to: {exception}");
        let lines: String = options.values("group").into_iter().map(line).collect();
        GroupDeletionError(format!("Deletion of some consumer groups failed:{lines}")).into()
    } else if options.has("describe") {
        java_exception::wrap_future_error(error)
    } else {
        java_exception::wrap_rethrown(error)
    }
}
