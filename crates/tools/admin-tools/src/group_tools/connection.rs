//! Connects the group tools, and reproduces Kafka's error output when no broker is reachable.

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::java_exception::{self, KafkaFailure};
use ottla_cli::session::Session;
use ottla_client::ClientConfig;
use ottla_client::admin::Admin;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{GroupDeletionError, Kind};

const NO_BROKERS_MESSAGE: &str = "java.util.concurrent.ExecutionException: \
                                  org.apache.kafka.common.KafkaException: Failed to find brokers \
                                  to send ListGroups";

pub(crate) async fn connect(
    session: &Session,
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
    let error =
        match connect::admin(session, config, &format!("{call}(api=FIND_COORDINATOR)")).await {
            Ok(admin) => return Ok(admin),
            Err(error) if session.compat() && error.is(ErrorCode::RequestTimedOut) => error,
            Err(error) => return Err(java_exception::wrap_rethrown(error)),
        };
    Err(
        if options.has("list")
            || options.has("all-groups")
            || (options.has("delete") && kind != Kind::Consumer)
        {
            KafkaFailure {
                kafka: NO_BROKERS_MESSAGE.to_owned(),
                error,
            }
            .into()
        } else if options.has("delete") {
            let line = |group: &str| {
                format!(
                    "\n* Group '{group}' could not be deleted due to: {}",
                    java_exception::exception(&error)
                )
            };
            let lines: String = options.values("group").into_iter().map(line).collect();
            GroupDeletionError(format!("Deletion of some consumer groups failed:{lines}")).into()
        } else if options.has("describe") {
            java_exception::wrap_future_error(error)
        } else {
            java_exception::wrap_rethrown(error)
        },
    )
}
