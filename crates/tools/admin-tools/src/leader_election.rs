//! `kafka-leader-election` triggers preferred or unclean leader elections.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: failures are printed on standard
//! error. Beyond Kafka: a topic without `--partition` means all its partitions, there is
//! `--dry-run`, and on a terminal the tool asks before an unclean election. Source:
//! `org.apache.kafka.tools.LeaderElectionCommand`.

use std::collections::BTreeSet;
use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, deprecated_config_arg, file, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Format, number, print_json, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ElectionType};
use ottla_operations::election::predict_outcome;
use ottla_operations::groups::partitions::{self, Require};
use ottla_operations::reassignment::format_ids;
use ottla_wire::common::suggest;
use ottla_wire::common::text::Encoding;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::group_tools::behavior::Behavior;
use super::group_tools::errors::worded;
use super::json_file::{self, Node};

pub const TOOL: Tool = Tool {
    name: "kafka-leader-election",
    parser: Parser::Jopt,
    command,
    run,
};

/// The default API timeout, unless the client properties override it.
const TIMEOUT_MS: &str = "30000";

const SCOPE_FLAGS: [&str; 3] = ["topic", "all-topic-partitions", "path-to-json-file"];

fn command() -> Command {
    let command = args::command(
        "kafka-leader-election",
        "Trigger partition leader elections",
    )
    .args(connection_args())
    .arg(deprecated_config_arg("admin.config"))
    .args([
        value(
            "election-type",
            "TYPE",
            "Election type: preferred or unclean",
        )
        .long_help(
            "Election type. preferred elects the first replica if it is in sync. unclean elects \
             any live replica of a partition without a leader, and loses the records that this \
             replica is missing",
        ),
        value("topic", "TOPIC", "Topic name"),
        value(
            "partition",
            "N",
            "With --topic: partition number [default: all]",
        ),
        flag("all-topic-partitions", "Select all eligible partitions"),
        file(
            "path-to-json-file",
            "Read the partitions from a JSON file. Format: {\"partitions\": [{\"topic\": \
             \"orders\", \"partition\": 1}]}",
        ),
        args::encoding("the JSON file"),
        flag("dry-run", "Preview the changes without applying them"),
    ])
    .after_help(
        "Examples:\n  kafka-leader-election --bootstrap-server localhost:9092 --election-type \
         preferred --all-topic-partitions\n  kafka-leader-election --bootstrap-server \
         localhost:9092 --election-type unclean --topic orders --partition 0",
    );

    args::with_general_args(command)
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PartitionScope {
    All,
    Topic(String),
    Partitions(BTreeSet<TopicPartition>),
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    check(session, options)?;
    let election_type = election_type(options)?;
    let scope = scope(session, options)?;
    let config =
        connect::admin_config(session, options.connection(), None).map_err(
            |error| match session.compat() {
                true => connect::to_kafka_error(error),
                false => error,
            },
        )?;
    let config = config
        .or_default("default.api.timeout.ms", TIMEOUT_MS)?
        .or_default("request.timeout.ms", "15000")?;
    let dry_run = options.has("dry-run");

    let result = connect::with_client(session, &config, async |session, admin| {
        let partitions = partitions(admin, scope).await?;
        if dry_run {
            return preview(session, admin, election_type, partitions).await;
        }

        if let Some(named) = partitions
            .as_ref()
            .filter(|_| options.has("path-to-json-file") && !session.compat())
        {
            partitions::check(admin, &named.iter().cloned().collect(), Require::Existence)
                .await
                .map_err(|error| worded(Behavior::of(session), error))?;
        }

        if election_type == ElectionType::Unclean {
            let what = match &partitions {
                Some(partitions) => join_partitions(partitions),
                None => "all partitions without a leader".to_owned(),
            };
            if !session.confirm(
                &format!("Elect any live replica for {what}? Records that it lacks will be lost."),
                session.is_ottla_command(),
            )? {
                return Ok(Exit::FAILURE);
            }
        }

        elect(session, admin, election_type, partitions).await
    });

    match result {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            Err(kafka_error(session, error)?)
        }
        other => other,
    }
}

/// Reproduces Kafka's failure output: prints the stdout part and returns the stderr part.
fn kafka_error(session: &mut Session, error: anyhow::Error) -> anyhow::Result<anyhow::Error> {
    if connect::is_unresolvable(&error) {
        return Ok(Failure::new(connect::ADMIN_CREATION_ERROR).into());
    }
    let message = match error.downcast_ref::<ClientError>() {
        None => return Ok(error),
        Some(ClientError::Api(api)) if api.code == ErrorCode::ClusterAuthorizationFailed => {
            "Not authorized to perform leader election"
        }
        Some(other) if matches!(other, ClientError::Api(_)) || other.is_unsupported_version() => {
            return Ok(Failure::new(format!(
                "java.util.concurrent.ExecutionException: {}",
                java_exception::exception(other)
            ))
            .into());
        }
        Some(_) => "Timeout waiting for election results",
    };
    writeln!(session.out, "{message}")?;
    Ok(Failure::new(message).into())
}

/// Checks the combination of flags in the same order as Kafka's tool.
fn check(session: &Session, options: &Options) -> Result<(), Usage> {
    let mut missing = Vec::new();
    if !connect::has_servers(session, options.connection()) {
        missing.push("bootstrap-server");
    }

    if !options.has("election-type") {
        missing.push("election-type");
    }

    if !missing.is_empty() {
        let ours = args::join_names(missing.iter().map(|name| format!("--{name}")), "and");
        let verb = if missing.len() == 1 { "is" } else { "are" };
        return Err(options.mistake(
            format!("Missing required option(s): {}", missing.join(", ")),
            format!("{ours} {verb} missing"),
        ));
    }

    options.conflict(args::FORMER_COMMAND_CONFIG, &["command-config"])?;
    if SCOPE_FLAGS.iter().filter(|name| options.has(name)).count() != 1 {
        let ours = args::join_names(SCOPE_FLAGS.map(|name| format!("--{name}")), "or");
        return Err(options.mistake(
            format!(
                "One and only one of the following options is required: {}",
                SCOPE_FLAGS.join(", ")
            ),
            format!("select partitions with one of {ours}"),
        ));
    }

    if session.compat() && options.has("topic") && !options.has("partition") {
        return Err(Usage::new("Missing required option(s): partition"));
    }

    if options.has("partition") && !options.has("topic") {
        return Err(options.mistake(
            "Option partition is only allowed if topic is used",
            "--partition works only with --topic",
        ));
    }

    Ok(())
}

fn election_type(options: &Options) -> Result<ElectionType, Usage> {
    let text = options.value("election-type")?.unwrap_or_default();
    let types = [
        ("preferred", ElectionType::Preferred),
        ("unclean", ElectionType::Unclean),
    ];
    let found = types
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(text))
        .map(|(_, election_type)| *election_type);
    found.ok_or_else(|| {
        let near = suggest::closest(text, ["preferred", "unclean"]);
        let hint = near.map_or_else(String::new, |near| format!("; did you mean {near}?"));
        let kafkas = format!("Cannot parse argument '{text}' of option election-type");
        options.mistake(
            kafkas,
            format!("--election-type takes preferred or unclean, not '{text}'{hint}"),
        )
    })
}

fn scope(session: &Session, options: &Options) -> anyhow::Result<PartitionScope> {
    if let Some(path) = options.value("path-to-json-file")? {
        return Ok(PartitionScope::Partitions(read_partitions_file(
            path,
            session.compat(),
            session.encoding(),
        )?));
    }
    let partition: Option<i32> = options.parsed("partition")?;
    Ok(match (options.value("topic")?, partition) {
        (Some(topic), Some(partition)) => {
            PartitionScope::Partitions([TopicPartition::new(topic, partition)].into())
        }
        (Some(topic), None) => PartitionScope::Topic(topic.to_owned()),
        (None, _) => PartitionScope::All,
    })
}

/// Reads the partitions from a JSON file. `is_compat` accepts only what Kafka's tool accepts, and
/// uses its messages.
fn read_partitions_file(
    path: &str,
    is_compat: bool,
    encoding: Encoding,
) -> Result<BTreeSet<TopicPartition>, Failure> {
    const ENTRY_KEYS: [&str; 2] = ["topic", "partition"];

    // Read the file again to tell an I/O error from invalid JSON.
    let value =
        json_file::read(path, is_compat, encoding).map_err(|failure| {
            match std::fs::read(path) {
                Ok(_) if is_compat => Failure::new("Replica election data is empty"),
                Ok(_) => failure,
                Err(error) => Failure::new(format!("cannot read {path}: {error}")),
            }
        })?;
    let root = Node::root(&value, path, is_compat);
    let missing = || {
        root.refuse(
            "Replica election data is missing \"partitions\" field",
            "'partitions' is missing",
        )
    };
    let mut partitions = BTreeSet::new();
    let mut duplicates = BTreeSet::new();

    for entry in root
        .get("partitions", &["partitions", "version"])?
        .ok_or_else(missing)?
        .items()?
    {
        let topic = entry.field("topic", &ENTRY_KEYS)?;
        let number = entry.field("partition", &ENTRY_KEYS)?;
        let partition = TopicPartition::new(topic.topic()?, number.integer("Integer")?);
        if !partitions.insert(partition.clone()) {
            duplicates.insert(partition);
        }
    }

    if duplicates.is_empty() {
        return Ok(partitions);
    }

    let duplicate_names = join_partitions(&duplicates);
    Err(root.refuse(
        format!("Replica election data contains duplicate partitions: [{duplicate_names}]"),
        format_args!("more than one entry for {duplicate_names}"),
    ))
}

fn join_partitions<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> String {
    partitions
        .into_iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

/// Resolves the scope to a list of partitions, or `None` for all.
async fn partitions(
    admin: &Admin,
    scope: PartitionScope,
) -> Result<Option<Vec<TopicPartition>>, ClientError> {
    Ok(match scope {
        PartitionScope::All => None,
        PartitionScope::Partitions(partitions) => Some(partitions.into_iter().collect()),
        PartitionScope::Topic(topic) => {
            let mut all = Vec::new();
            for (topic, described) in admin.describe_topics(&[topic]).await {
                all.extend(
                    described?
                        .partitions
                        .iter()
                        .map(|info| TopicPartition::new(topic.clone(), info.partition)),
                );
            }
            Some(all)
        }
    })
}

fn name(election_type: ElectionType) -> &'static str {
    match election_type {
        ElectionType::Preferred => "PREFERRED",
        ElectionType::Unclean => "UNCLEAN",
    }
}

async fn elect(
    session: &mut Session,
    admin: &Admin,
    election_type: ElectionType,
    partitions: Option<Vec<TopicPartition>>,
) -> anyhow::Result<Exit> {
    let results = session
        .with_progress(
            "Electing",
            admin.elect_leaders(election_type, partitions.as_deref()),
        )
        .await?;
    let mut succeeded = Vec::new();
    let mut not_needed = Vec::new();
    let mut failed = Vec::new();

    for (partition, result) in results {
        match result {
            Ok(()) => succeeded.push(partition),
            Err(error) if error.is(ErrorCode::ElectionNotNeeded) => not_needed.push(partition),
            Err(error) => failed.push((partition, error)),
        }
    }

    let election = name(election_type);
    if session.format() == Format::Json {
        let result = |partition: &TopicPartition, result: &str| {
            json!({
                "topic": partition.topic,
                "partition": partition.partition,
                "result": result,
            })
        };
        let done = succeeded
            .iter()
            .map(|partition| result(partition, "elected"));
        print_json(
            session,
            &done
                .chain(
                    not_needed
                        .iter()
                        .map(|partition| result(partition, "not needed")),
                )
                .collect::<Vec<_>>(),
        )?;
    } else {
        if !succeeded.is_empty() {
            writeln!(
                session.out,
                "Successfully completed leader election ({election}) for partitions {}",
                join_partitions(&succeeded)
            )?;
        }

        if !not_needed.is_empty() {
            writeln!(
                session.out,
                "Valid replica already elected for partitions {}",
                join_partitions(&not_needed)
            )?;
        }

        if succeeded.is_empty()
            && not_needed.is_empty()
            && failed.is_empty()
            && session.format() == Format::Table
        {
            writeln!(session.out, "No partition needs an election.")?;
        }
    }

    if failed.is_empty() {
        return Ok(Exit::SUCCESS);
    }

    let offline_preferred = if session.compat() {
        Vec::new()
    } else {
        find_offline_preferred(admin, failed.iter().map(|(partition, _)| partition)).await
    };

    for (partition, error) in &failed {
        if session.compat() {
            let exception = java_exception::exception(error);
            writeln!(
                session.out,
                "Error completing leader election ({election}) for partition: {partition}: \
                 {exception}"
            )?;
        } else if let Some((_, id)) = offline_preferred.iter().find(|(candidate, _)| {
            candidate == partition && error.is(ErrorCode::PreferredLeaderNotAvailable)
        }) {
            session.report(
                &Failure::new(format!("{partition}: {error}"))
                    .caused_by(error)
                    .advise(ottla_operations::brokers::down(*id).message)
                    .into(),
            );
        } else {
            session.report(&with_advice(partition, error).into());
        }
    }

    match session.compat() {
        true => {
            Err(Failure::new(format!("{} replica(s) could not be elected", failed.len())).into())
        }
        false => Ok(Exit::FAILURE),
    }
}

/// Returns the partitions whose preferred replica is offline, with that broker's id. It checks all
/// partitions of the topics that occur in `partitions`.
async fn find_offline_preferred(
    admin: &Admin,
    partitions: impl Iterator<Item = &TopicPartition>,
) -> Vec<(TopicPartition, i32)> {
    let down = ottla_operations::brokers::RegisteredBrokers::fetch(admin)
        .await
        .map(|registered| registered.down())
        .unwrap_or_default();
    // If no broker is down, no topic needs to be described.
    let topics: BTreeSet<String> = partitions
        .filter(|_| !down.is_empty())
        .map(|partition| partition.topic.clone())
        .collect();
    let mut found = Vec::new();
    for (topic, described) in admin
        .describe_topics(&topics.into_iter().collect::<Vec<_>>())
        .await
    {
        for info in described.map(|topic| topic.partitions).unwrap_or_default() {
            let offline = info.replicas.first().filter(|id| down.contains(id));
            found.extend(
                offline.map(|id| (TopicPartition::new(topic.clone(), info.partition), *id)),
            );
        }
    }
    found
}

fn with_advice(partition: &TopicPartition, error: &ClientError) -> Failure {
    let failure = Failure::new(format!("{partition}: {error}")).caused_by(error);
    match error.code() {
        Some(ErrorCode::PreferredLeaderNotAvailable) => {
            failure.advise("the first replica is down or not in sync")
        }
        Some(ErrorCode::EligibleLeadersNotAvailable) => failure.advise("no replica is alive"),
        _ => failure,
    }
}

/// A partition selected for election, with its current leader and possible new leaders.
struct Candidate {
    partition: TopicPartition,
    leader: Option<i32>,
    replicas: Vec<i32>,
    /// The predicted outcome, or `None` if no election is needed.
    outlook: Option<String>,
}

/// Dry run: prints the partitions that need an election.
async fn preview(
    session: &mut Session,
    admin: &Admin,
    election_type: ElectionType,
    partitions: Option<Vec<TopicPartition>>,
) -> anyhow::Result<Exit> {
    let topics: BTreeSet<String> = match &partitions {
        Some(partitions) => partitions
            .iter()
            .map(|partition| partition.topic.clone())
            .collect(),
        None => admin
            .list_topics()
            .await?
            .into_iter()
            .map(|topic| topic.name)
            .collect(),
    };

    let mut exit = Exit::SUCCESS;
    let mut candidates = Vec::new();
    // Starts with all named partitions, and loses each one that the cluster describes.
    let mut unknown: BTreeSet<TopicPartition> = partitions.iter().flatten().cloned().collect();
    for (topic, described) in admin
        .describe_topics(&topics.into_iter().collect::<Vec<_>>())
        .await
    {
        let Ok(described) = described else { continue };
        for info in described.partitions {
            let partition = TopicPartition::new(topic.clone(), info.partition);
            let is_named = unknown.remove(&partition);
            if is_named || partitions.is_none() {
                let outlook = predict_outcome(election_type, &info);
                candidates.push(Candidate {
                    partition,
                    leader: info.leader,
                    replicas: info.replicas,
                    outlook,
                });
            }
        }
    }

    // If the user asks for all partitions, only those that would change are shown.
    candidates.retain(|candidate| partitions.is_some() || candidate.outlook.is_some());

    let leader = |candidate: &Candidate| {
        candidate
            .leader
            .map_or_else(|| "none".to_owned(), |leader| leader.to_string())
    };
    match session.format() {
        format if format == Format::Json || (format == Format::Table && !candidates.is_empty()) => {
            Report::new(&candidates)
                .column("topic", text("TOPIC"), |row| &row.partition.topic)
                .column("partition", number("PARTITION"), |row| {
                    row.partition.partition
                })
                .column("leader", text("LEADER"), |row| row.leader)
                .shown_as(leader)
                .column("replicas", text("REPLICAS"), |row| &row.replicas)
                .column("needed", text("ELECTION"), |row| row.outlook.is_some())
                .shown_as(|row| row.outlook.as_deref().unwrap_or("not needed"))
                .json_only("dryRun", |_| true)
                .print(session)?;
        }
        _ => {
            for candidate in &candidates {
                let outlook = candidate
                    .outlook
                    .as_deref()
                    .unwrap_or("no election is needed");
                writeln!(
                    session.out,
                    "{}: leader {}, replicas {}: {outlook}",
                    candidate.partition,
                    leader(candidate),
                    format_ids(&candidate.replicas)
                )?;
            }
            if candidates.is_empty() && unknown.is_empty() {
                writeln!(session.out, "No partition needs an election.")?;
            }
        }
    }

    for partition in unknown {
        exit = session.report(&Failure::new(format!("there is no partition {partition}")).into());
    }

    Ok(exit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_temp_file(content: &[u8], kafkas_way: bool) -> Result<String, String> {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(content).expect("written");
        let path = file.path().display().to_string();
        read_partitions_file(&path, kafkas_way, Encoding::default())
            .map(|partitions| join_partitions(&partitions))
            .map_err(|failure| failure.to_string().replace(&path, "FILE"))
    }

    #[test]
    fn file_parses_in_any_editor_format() {
        let plain = "{\"partitions\":\r\n [{\"topic\": \"b\", \"partition\": 1},\r\n \
                     {\"partition\": 0, \"topic\": \"a\"}]}\r\n";
        let utf16: Vec<u8> = std::iter::once(0xfeff)
            .chain(plain.encode_utf16())
            .flat_map(u16::to_le_bytes)
            .collect();

        for content in [
            plain.as_bytes(),
            format!("\u{feff}{plain}").as_bytes(),
            &utf16,
        ] {
            assert_eq!(parse_temp_file(content, false), Ok("a-0, b-1".to_owned()));
        }

        assert_eq!(
            parse_temp_file(plain.as_bytes(), true),
            Ok("a-0, b-1".to_owned())
        );
        assert_eq!(
            parse_temp_file(b"{\"partitions\":[]} and more", true),
            Ok(String::new())
        );
        assert_eq!(
            parse_temp_file(&utf16, true),
            Err("Replica election data is empty".to_owned())
        );
    }

    #[test]
    fn invalid_file_is_rejected_with_the_reason() {
        for (content, reason) in [
            (
                "nonsense",
                "FILE: not JSON: expected ident at line 1 column 2",
            ),
            ("", "FILE: the file is empty"),
            ("{}", "FILE: 'partitions' is missing"),
            ("[]", "FILE: expected an object, not []"),
            (
                r#"{"partitions":[{"topic":"a"}]}"#,
                "FILE: partitions[0]: 'partition' is missing",
            ),
            (
                r#"{"partitions":[{"topic":"a","partition":1},{"topic":"a","partition":1}]}"#,
                "FILE: more than one entry for a-1",
            ),
        ] {
            let error = parse_temp_file(content.as_bytes(), false).expect_err("refused");
            assert!(error.starts_with(reason), "{error}");
        }
    }
}
