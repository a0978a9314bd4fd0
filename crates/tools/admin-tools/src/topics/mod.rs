//! `kafka-topics` creates, lists, describes, alters and deletes topics.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the exact name of a topic is not
//! read as a pattern ([`select`]), and a pattern that would change several topics needs a
//! confirmation. `--topic` may be repeated, and `--alter` also changes configs. Missing topics are
//! reported while the others are shown, and errors go to standard error. Source:
//! `org.apache.kafka.tools.TopicCommand`.
//!
//! `options` reads the arguments into a `Request`. The actions are in `show` and `change`; each
//! gathers its result from the cluster and then prints it. Only `run` below checks for
//! `KAFKA_CLI_COMPAT`, and turns it into a `Mode`.

mod change;
mod configs;
pub mod declarative;
mod description;
mod explain;
mod options;
mod show;
mod stats;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, is_broken_pipe, one_line};
use ottla_cli::select::{self, Candidate, Selection};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception};
use ottla_client_core::admin::Admin;
use ottla_client_core::{ClientConfig, ClientError, with_latency_allowance};
use ottla_wire::common::uuid::Uuid;

use super::data_loss;
use crate::topic_partitions::Partitions;
use options::Action;

pub(crate) use options::kafkas_uuid_error;

pub const TOOL: Tool = Tool {
    name: "kafka-topics",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

/// The timeout for listing reassignments in `--describe`, in case no controller is available.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    if session.compat() {
        return run_compat(session, options);
    }

    let action = options::parse_action(session, options, Mode::Native)?;
    let request = Request {
        confirms_data_loss: data_loss::can_prompt(session, options),
        ..Request::read(action, options, Mode::Native)?
    };
    let config = connect::admin_config(session, options.connection(), None)?;

    execute(session, action, &request, config)
}

/// Takes the steps in the order of Kafka's tool, which creates its client before it reads the
/// values of its arguments, and prints any later error on standard output.
fn run_compat(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options, Mode::Compat)?;
    let config = connect::admin_config(session, options.connection(), None)
        .map_err(connect::to_kafka_error)?;

    let result = Request::read(action, options, Mode::Compat)
        .and_then(|request| execute(session, action, &request, config));

    match result {
        Ok(exit) => Ok(exit),
        // Kafka's tool cannot create its client if no bootstrap address can be resolved.
        Err(error) if connect::is_unresolvable(&error) => {
            Err(java_exception::with_kafka_message(&error))
        }
        Err(error) if is_broken_pipe(&error) => Err(error),
        Err(error) => {
            let message = one_line(&error);
            writeln!(
                session.out,
                "Error while executing topic command : {message}"
            )?;

            // Print a readable error where Kafka's tool prints a stack trace.
            Ok(session.report(&error))
        }
    }
}

/// Connects to the cluster and runs the action.
fn execute(
    session: &mut Session,
    action: Action,
    request: &Request,
    config: ClientConfig,
) -> anyhow::Result<Exit> {
    let servers = connect::describe_servers(&config);
    // Kafka's tool reports an unreachable cluster as the timeout of its first call.
    let first_call = match action {
        Action::Create => "createTopics",
        _ => "listTopics",
    };

    runtime()?.block_on(async {
        let admin = connect::admin(session, &config, first_call).await?;
        let _lost_broker_notices = session.report_lost_brokers(admin.cluster());

        match action {
            Action::List => show::list(session, request, &admin).await,
            Action::Describe => show::describe(session, request, &admin).await,
            Action::Create => change::create(session, request, &admin).await,
            Action::Alter => change::alter(session, request, &admin).await,
            Action::Delete => change::delete(session, request, &admin, &servers).await,
        }
    })
}

/// Lists all topics of the cluster.
pub(crate) async fn candidates(
    session: &Session,
    admin: &Admin,
) -> Result<Vec<Candidate>, ClientError> {
    let listings = session
        .with_progress("Listing topics", admin.list_topics())
        .await?;

    Ok(listings
        .into_iter()
        .map(|listing| Candidate {
            name: listing.name,
            internal: listing.is_internal,
        })
        .collect())
}

/// Returns all topics, and the ones that `--topic` or `--include` selects for the action.
async fn select_topics(
    session: &Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<(Vec<Candidate>, Selection)> {
    let all = candidates(session, admin).await?;

    // In Kafka's tool every `--topic` is a pattern.
    let names_first = request.mode == Mode::Native;
    let selection = if let Some(expression) = &request.include {
        select::include(
            &all,
            expression,
            request.exclude_internal,
            request.if_exists,
        )?
    } else if names_first && request.are_names {
        select::select_for_change(&all, &request.topics, request.exclude_internal)?
    } else {
        select::select(&all, &request.topics, request.exclude_internal, names_first)?
    };
    Ok((all, selection))
}

/// The values of the arguments.
#[derive(Clone, Debug)]
struct Request {
    mode: Mode,
    topics: Vec<String>,
    /// Whether a valid topic name in `topics` is never a pattern. `Mode::Compat` ignores this.
    are_names: bool,
    /// The regular expression of `--include`, which only the short commands have.
    include: Option<String>,
    topic_id: Option<Uuid>,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    replica_assignment: Option<Vec<Vec<i32>>>,
    configs: BTreeMap<String, String>,
    deleted_configs: Vec<String>,
    exclude_internal: bool,
    /// Whether a name or a pattern may select no topic.
    if_exists: bool,
    if_not_exists: bool,
    dry_run: bool,
    /// Whether to warn and prompt before a change that may delete records.
    confirms_data_loss: bool,
    partitions_per_response: i32,
    filters: Filters,
}

/// The partition filters for `--describe`.
#[derive(Clone, Debug, Default)]
struct Filters {
    partitions: Option<Partitions>,
    under_replicated: bool,
    unavailable: bool,
    under_min_isr: bool,
    at_min_isr: bool,
    /// Whether to show only topics with overridden configs, without their partitions.
    overrides: bool,
}

impl Filters {
    /// Returns whether a filter selects partitions by state, which omits the topic summary lines.
    fn has_partition_filter(&self) -> bool {
        self.under_replicated || self.unavailable || self.under_min_isr || self.at_min_isr
    }

    fn depends_on_configs(&self) -> bool {
        self.under_min_isr || self.at_min_isr || self.overrides
    }
}

/// Whether `KAFKA_CLI_COMPAT` is set. The methods are the messages and timeouts that depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Native,
    /// Exactly the behaviour of Kafka's tool.
    Compat,
}

impl Mode {
    /// Returns how long `--describe` waits for the list of reassignments.
    fn controller_timeout(self, admin: &Admin) -> Duration {
        match self {
            Mode::Native => with_latency_allowance(admin.cluster(), CONTROLLER_TIMEOUT),
            Mode::Compat => Duration::MAX,
        }
    }

    /// Prints a notice that Kafka's tool writes to standard output.
    fn print_notice(self, session: &mut Session, notice: &str) -> io::Result<()> {
        match self {
            Mode::Native => session.warn(notice),
            Mode::Compat => writeln!(session.out, "{notice}")?,
        }
        Ok(())
    }

    /// Lists the selected topics on standard error, before a prompt or a rejection.
    fn announce(self, session: &mut Session, heading: &str, names: &[String]) -> io::Result<()> {
        match self {
            Mode::Native => session.announce(heading, names),
            Mode::Compat => Ok(()),
        }
    }

    async fn missing_topic_error(self, admin: &Admin, name: &str, all: &[Candidate]) -> Failure {
        select::unlisted_topic_error(admin, name, all, self == Mode::Compat).await
    }

    fn missing_topic_id_error(self, id: Uuid) -> Failure {
        match self {
            Mode::Native => Failure::new(format!("no topic has the id {id}"))
                .advise("--describe shows the ids of all topics"),
            Mode::Compat => Failure::new(format!("TopicId '{id}' does not exist as expected"))
                .illegal_argument(),
        }
    }

    fn empty_name_error(self) -> Failure {
        match self {
            Mode::Native => Failure::new("the topic name is empty").advise("is a variable unset?"),
            Mode::Compat => {
                Failure::new("The given topic name '' cannot be represented in a request.")
            }
        }
    }
}
