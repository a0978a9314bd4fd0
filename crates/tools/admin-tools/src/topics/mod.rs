//! `kafka-topics` creates, lists, describes, alters and deletes topics.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the exact name of a topic is not
//! read as a pattern (`cli/select.rs`), and a pattern that would change several topics needs a
//! confirmation. `--topic` may be repeated, and `--alter` also changes configs. Missing topics are
//! reported while the others are shown, and errors go to standard error. Source:
//! `org.apache.kafka.tools.TopicCommand`.
//!
//! `options` parses the arguments into a `request`. `show` and `change` have the steps of each
//! action, and `report` and `description` print the results.

mod change;
pub mod declarative;
mod description;
mod options;
mod report;
mod request;
mod selection;
mod show;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::ClientConfig;

use request::Request;

pub(crate) use options::kafkas_uuid_error;
pub(crate) use selection::candidates;

pub const TOOL: Tool = Tool {
    name: "kafka-topics",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    if !session.compat() {
        let request = options::parse_request(session, options, action)?;
        let config = connect::admin_config(session, options.connection(), None)?;
        return execute(session, &request, &config);
    }

    // Kafka's tool creates its client before it reads the values of its arguments.
    let config = connect::admin_config(session, options.connection(), None)
        .map_err(connect::to_kafka_error)?;
    options::parse_request(session, options, action)
        .and_then(|request| execute(session, &request, &config))
        .or_else(|error| report::error_as_kafka(session, error))
}

/// Connects to the cluster and runs the request.
fn execute(
    session: &mut Session,
    request: &Request,
    config: &ClientConfig,
) -> anyhow::Result<Exit> {
    // Kafka's tool reports an unreachable cluster as the timeout of its first call.
    let first_call = match request {
        Request::Create(_) => "createTopics",
        _ => "listTopics",
    };

    runtime()?.block_on(async {
        let admin = &connect::admin(session, config, first_call).await?;
        let _lost_broker_notices = session.report_lost_brokers(admin.cluster());

        match request {
            Request::List(request) => show::list(session, admin, request).await,
            Request::Describe(request) => show::describe(session, admin, request).await,
            Request::Create(request) => change::create(session, admin, request).await,
            Request::Alter(request) => change::alter(session, admin, request).await,
            Request::Delete(request) => {
                change::delete(session, admin, request, &connect::describe_servers(config)).await
            }
        }
    })
}
