//! `kafka-streams-application-reset` resets a Kafka Streams application's input offsets and deletes
//! its internal topics.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: everything is checked before
//! anything is changed, on a terminal the tool asks before it deletes topics, and it notices
//! running applications that use the protocol of KIP-1071.
//!
//! Invariant: `--dry-run` sends only read-only requests. Source:
//! `org.apache.kafka.tools.StreamsResetter`.

mod offsets;
mod options;

use std::collections::BTreeSet;
use std::io::Write;
use std::slice;

use ottla_cli::args::Options;
use ottla_cli::connect::ConnectError;
use ottla_cli::exit::{Exit, Failure, Usage, one_line};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, Table, TableCell, print_json, text};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception, propagation};
use ottla_client_core::admin::{Admin, ListGroupsFilter, MemberToRemove};
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_operations::groups::internal_topics::is_internal_topic;
use ottla_operations::groups::offsets::{NewOffsets, OffsetsByGroup, commit};
use ottla_operations::groups::partitions::Topics;
use ottla_operations::groups::target::ResetTarget;
use ottla_operations::groups::{Kind, offsets_file, stop_members_hint, streams};
use ottla_wire::common::suggest;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::group_tools::behavior::Behavior;
use super::group_tools::{arguments, resets};
use options::Request;

pub const TOOL: Tool = Tool {
    name: "kafka-streams-application-reset",
    parser: Parser::JoptWithRequired,
    command: options::command,
    run,
};

/// The default address, as in Kafka's tool.
const DEFAULT_SERVER: &str = "localhost:9092";

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    let config = config(session, options)?;

    // Kafka's tool parses the reset target lazily, so it reports errors in it late.
    let groups = slice::from_ref(&request.application);
    let target = arguments::parse_target(session, options, groups, false);
    let target = match target.and_then(|target| check_target(session, target, &request.application))
    {
        Err(error) if !session.compat() => return Err(error),
        target => target,
    };
    let servers = connect::describe_servers(&config);
    let runtime = runtime()?;

    let result = runtime.block_on(async {
        let admin = &connect::admin(
            session,
            &config,
            "describeConsumerGroups(api=FIND_COORDINATOR)",
        )
        .await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        reset(session, admin, &request, target, &servers).await
    });

    // Do not wait for pending DNS lookups, so that Ctrl-C exits immediately.
    runtime.shutdown_background();

    match result {
        // Kafka's tool does not print its usage for argument errors found during execution.
        Err(error) if session.compat() && error.is::<Usage>() => {
            Err(Failure::new(one_line(&error)).into())
        }
        other => other,
    }
}

fn config(session: &mut Session, options: &Options) -> anyhow::Result<ClientConfig> {
    let mut builder = connect::client_builder(session, options.connection(), ClientKind::Admin)?;
    if let Some(path) = options.value("config-file")? {
        builder = builder.file(connect::properties_file(session, path)?);
    }
    let config = match builder.clone().build() {
        // Kafka's tool uses its default address even if the config file sets `bootstrap.servers`.
        _ if session.compat() && !options.has("bootstrap-server") => {
            builder.flag("bootstrap.servers", DEFAULT_SERVER).build()
        }
        Err(ottla_client_core::ConfigError::Missing { .. }) => {
            builder.flag("bootstrap.servers", DEFAULT_SERVER).build()
        }
        built => built,
    };
    let config = config.map_err(ConnectError::from)?;
    session.set_cluster(config.profile());
    session.print_config_warnings(config.warnings());
    Ok(config)
}

/// Returns the target, by default the earliest offsets, after checking the groups of a file.
fn check_target(
    session: &mut Session,
    target: Option<ResetTarget>,
    application: &str,
) -> anyhow::Result<ResetTarget> {
    if let Some(ResetTarget::File(file)) = &target
        && Behavior::of(session).checks_reset_file
        && let Some(unused) = offsets_file::check_groups(file, &[application.to_owned()], &[])?
    {
        session.warn(unused);
    }
    Ok(target.unwrap_or(ResetTarget::Earliest))
}

fn is_plain(session: &Session) -> bool {
    session.format() == Format::Plain
}

#[derive(Default)]
struct Plan {
    inputs: NewOffsets,
    intermediates: NewOffsets,
    /// Topics that are skipped because they do not exist.
    missing: Vec<String>,
    internal_topics: Vec<String>,
}

impl Plan {
    fn offsets(&self) -> NewOffsets {
        let mut all = self.inputs.clone();
        all.extend(self.intermediates.clone());
        all
    }
}

/// Resets the offsets and then deletes the internal topics. An error in `target` is returned only
/// if there are input partitions to reset.
async fn reset(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
    target: anyhow::Result<ResetTarget>,
    servers: &str,
) -> anyhow::Result<Exit> {
    ensure_inactive(session, admin, request).await?;
    let listed = admin.list_topics().await?;
    let topics: BTreeSet<String> = listed
        .into_iter()
        .filter(|topic| !topic.is_internal)
        .map(|topic| topic.name)
        .collect();

    if request.dry_run && is_plain(session) {
        writeln!(
            session.out,
            "----Dry run displays the actions which will be performed when running Streams Reset \
             Tool----"
        )?;
    }

    let compat = session.compat();
    let internal_topics = internal_topics(request, &topics);
    if !compat {
        // Report invalid topic names before changing any offset.
        let inferred = internal_topics
            .as_ref()
            .map_err(|failure| failure.clone())?;
        if request.internal_topics.is_empty() {
            check_topic_ownership(admin, &request.application, inferred).await?;
        }
    }

    let mut plan = plan_offsets(session, admin, request, target, &topics).await?;
    let has_offsets = !plan.inputs.is_empty() || !plan.intermediates.is_empty();

    if !compat && !request.dry_run {
        let topics = internal_topics.as_deref().unwrap_or_default();
        if !confirm(session, request, topics, servers)? {
            return Ok(Exit::FAILURE);
        }
    }

    if has_offsets {
        if !request.dry_run {
            let all = plan.offsets();
            let outcomes = commit(admin, Kind::Consumer, &request.application, &all).await;
            java_exception::check_offsets_altered(outcomes)?;
        }
        if is_plain(session) {
            writeln!(session.out, "Done.")?;
        }
    }

    plan.internal_topics = internal_topics?;
    if is_plain(session) {
        let kind = if request.internal_topics.is_empty() {
            "inferred"
        } else {
            "specified"
        };
        writeln!(
            session.out,
            "Deleting {kind} internal topics [{}]",
            plan.internal_topics.join(", ")
        )?;
    }

    let mut exit = if plan.missing.is_empty() {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    };

    if !request.dry_run {
        let mut failed = false;
        for (topic, outcome) in
            propagation::delete_topics(session, admin, &plan.internal_topics).await
        {
            if let Err(error) = outcome {
                failed = true;
                exit = session.report(
                    &Failure::new(format!("topic '{topic}' could not be deleted: {error}"))
                        .caused_by(&error)
                        .into(),
                );
            }
        }

        if failed && compat {
            return Ok(exit);
        }
    }

    match session.format() {
        Format::Plain => writeln!(session.out, "Done.")?,
        Format::Table => print_table(session, request, &plan)?,
        Format::Json => {
            let offsets = |offsets: &NewOffsets| -> Vec<serde_json::Value> {
                offsets
                    .iter()
                    .map(|(key, offset)| {
                        json!({
                            "topic": key.topic,
                            "partition": key.partition,
                            "newOffset": offset,
                        })
                    })
                    .collect()
            };
            print_json(
                session,
                &json!({
                    "application": request.application,
                    "dryRun": request.dry_run,
                    "inputTopics": offsets(&plan.inputs),
                    "intermediateTopics": offsets(&plan.intermediates),
                    "deletedTopics": plan.internal_topics,
                    "missingTopics": plan.missing,
                }),
            )?;
        }
    }

    Ok(exit)
}

/// Returns an error if the application has members, or removes them with `--force`.
async fn ensure_inactive(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
) -> anyhow::Result<()> {
    let group = &request.application;
    let described = admin
        .describe_consumer_groups(slice::from_ref(group))
        .await
        .remove(group);

    let members = match described.unwrap_or_else(|| Err(ErrorCode::GroupIdNotFound.into())) {
        Ok(group) => group.members,
        Err(error) if !error.is(ErrorCode::GroupIdNotFound) => return Err(error.into()),
        Err(_) if session.compat() => return Ok(()),
        Err(_) => {
            // The application may use the KIP-1071 protocol, whose members cannot be removed.
            let described = streams::describe(admin, group).await;
            let members = described.map_or(0, |group| group.members.len());

            if members > 0 {
                return Err(Failure::new(format!("application '{group}' is running"))
                    .advise(stop_members_hint(members))
                    .into());
            }
            return Ok(());
        }
    };
    if members.is_empty() {
        return Ok(());
    }

    if !request.force {
        let ids: Vec<&str> = members
            .iter()
            .map(|member| member.member_id.as_str())
            .collect();
        let text = format!(
            "application '{group}' is running, with the members {}",
            ids.join(", ")
        );
        return Err(Failure::new(text)
            .advise("stop it, or use --force to remove stale members")
            .into());
    }

    if is_plain(session) {
        writeln!(
            session.out,
            "Force deleting all active members in the group: {group}"
        )?;
    }

    if request.dry_run && !session.compat() {
        return Ok(());
    }

    let members: Vec<MemberToRemove> = members
        .into_iter()
        .map(|member| match member.group_instance_id {
            // A static member is identified by its instance id.
            Some(name) => MemberToRemove {
                member_id: String::new(),
                group_instance_id: Some(name),
            },
            None => MemberToRemove {
                member_id: member.member_id,
                group_instance_id: None,
            },
        })
        .collect();

    for (member, outcome) in admin.remove_members_from_group(group, &members).await? {
        match outcome {
            Err(error) if !error.is(ErrorCode::UnknownMemberId) => {
                let name = member.group_instance_id.unwrap_or(member.member_id);
                return Err(anyhow::Error::from(error)
                    .context(format!("member '{name}' could not be removed")));
            }
            _ => {}
        }
    }

    Ok(())
}

/// Returns the application's internal topics to delete: all, or the requested ones.
fn internal_topics(request: &Request, topics: &BTreeSet<String>) -> Result<Vec<String>, Failure> {
    let is_named = |topic: &String| {
        request.input_topics.contains(topic) || request.intermediate_topics.contains(topic)
    };
    let inferred = topics
        .iter()
        .filter(|topic| !is_named(topic) && is_internal_topic(topic, &request.application));
    let inferred: Vec<String> = inferred.cloned().collect();

    let Some(foreign) = request
        .internal_topics
        .iter()
        .find(|topic| !inferred.contains(topic))
    else {
        return Ok(if request.internal_topics.is_empty() {
            inferred
        } else {
            request.internal_topics.clone()
        });
    };

    let failure = Failure::new(format!(
        "'{foreign}' is not an internal topic of application '{}'",
        request.application
    ));
    Err(match &inferred[..] {
        [] => failure.advise("it has none"),
        _ => failure.advise(format!("it has {}", inferred.join(", "))),
    })
}

/// Fails if a topic's owner is ambiguous. For example, `shop-v2-counts-changelog` could belong to
/// application `shop` or `shop-v2`.
async fn check_topic_ownership(
    admin: &Admin,
    application: &str,
    topics: &[String],
) -> Result<(), Failure> {
    if topics.is_empty() {
        return Ok(());
    }

    // Ignore ListGroups errors, because Kafka's tool works without that request.
    let listed = admin
        .list_groups(&ListGroupsFilter::default())
        .await
        .unwrap_or_default();

    for other in listed
        .groups
        .iter()
        .map(|group| &group.group_id)
        .filter(|id| id.len() > application.len())
    {
        if let Some(topic) = topics.iter().find(|topic| is_internal_topic(topic, other)) {
            let failure = Failure::new(format!(
                "topic '{topic}' may belong to application '{other}'"
            ));
            return Err(failure.advise("specify the topics to delete with --internal-topics"));
        }
    }

    Ok(())
}

/// Calculates the new offsets, and prints them as Kafka's tool does.
async fn plan_offsets(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
    target: anyhow::Result<ResetTarget>,
    topics: &BTreeSet<String>,
) -> anyhow::Result<Plan> {
    let inputs = &request.input_topics;
    let intermediates = &request.intermediate_topics;
    let mut plan = Plan::default();
    let plain = is_plain(session);

    if !intermediates.is_empty() {
        session.deprecated(
            "WARN: `--intermediate-topics` is deprecated and will be removed in a future release",
        )?;
    }

    if inputs.is_empty() && intermediates.is_empty() {
        if plain {
            writeln!(
                session.out,
                "No input or intermediate topics specified. Skipping seek."
            )?;
        }
        return Ok(plan);
    }

    if plain && !inputs.is_empty() {
        writeln!(
            session.out,
            "Reset-offsets for input topics [{}]",
            inputs.join(", ")
        )?;
    }

    if plain && !intermediates.is_empty() {
        writeln!(
            session.out,
            "Seek-to-end for intermediate topics [{}]",
            intermediates.join(", ")
        )?;
    }

    for (kind, named, label) in [
        ("input", inputs, "Topic: "),
        ("intermediate", intermediates, "Topic:"),
    ] {
        let missing: Vec<&String> = named
            .iter()
            .filter(|topic| !topics.contains(*topic))
            .collect();
        if plain && !missing.is_empty() {
            writeln!(
                session.out,
                "Following {kind} topics are not found, skipping them"
            )?;
            for topic in &missing {
                writeln!(session.out, "{label}{topic}")?;
            }
        }

        if !session.compat() {
            for topic in &missing {
                let near = suggest::closest(topic, topics.iter().map(String::as_str));
                let near = near
                    .map(|near| format!("; did you mean '{near}'?"))
                    .unwrap_or_default();
                session.report(&anyhow::anyhow!("topic '{topic}' does not exist{near}"));
            }
        }
        plan.missing.extend(missing.into_iter().cloned());
    }

    let partitions = partitions(admin, inputs, topics).await?;
    if !partitions.is_empty() {
        let group = &request.application;
        if plain {
            writeln!(
                session.out,
                "Following input topics offsets will be reset to (for consumer group {group})"
            )?;
        }

        plan.inputs = offsets::new_offsets(session, admin, group, &partitions, &target?).await?;
        for (key, offset) in plan.inputs.iter().filter(|_| plain) {
            writeln!(
                session.out,
                "Topic: {} Partition: {} Offset: {offset}",
                key.topic, key.partition
            )?;
        }
    }

    let intermediates: Vec<String> = intermediates
        .iter()
        .filter(|topic| !inputs.contains(topic))
        .cloned()
        .collect();
    let partitions = self::partitions(admin, &intermediates, topics).await?;

    if !partitions.is_empty() {
        if plain {
            let group = &request.application;
            writeln!(
                session.out,
                "Following intermediate topics offsets will be reset to end (for consumer group \
                 {group})"
            )?;
            for partition in &partitions {
                writeln!(session.out, "Topic: {}", partition.topic)?;
            }
        }
        plan.intermediates = offsets::end_offsets(admin, &partitions).await?;
    }

    Ok(plan)
}

/// Returns the partitions of the named topics, skipping missing topics.
async fn partitions(
    admin: &Admin,
    named: &[String],
    topics: &BTreeSet<String>,
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    let existing = named.iter().filter(|topic| topics.contains(*topic));
    let existing = Topics {
        whole: existing.cloned().collect(),
        ..Topics::default()
    };

    let (partitions, errors) = existing.look_up(admin).await;
    match errors.into_iter().next() {
        Some((_, error)) => Err(error.into()),
        None => Ok(partitions),
    }
}

/// Prompts for confirmation before deleting topics. Returns whether to proceed.
fn confirm(
    session: &mut Session,
    request: &Request,
    topics: &[String],
    servers: &str,
) -> anyhow::Result<bool> {
    if topics.is_empty() {
        return Ok(true);
    }
    if session.terminals.stderr {
        session.announce("These topics will be deleted", topics)?;
    }
    session.confirm(
        &format!("Reset application '{}' at {servers}?", request.application),
        false,
    )
}

fn print_table(session: &mut Session, request: &Request, plan: &Plan) -> anyhow::Result<()> {
    let offsets = plan.offsets();
    if !offsets.is_empty() {
        let new = OffsetsByGroup::from([(request.application.clone(), offsets)]);
        let rows = resets::reset_rows(&new, &OffsetsByGroup::new());
        resets::reset_report(&rows, false).table().print(session)?;
    }

    if !plan.internal_topics.is_empty() {
        let mut table = Table::new([text(if request.dry_run {
            "TOPICS TO DELETE"
        } else {
            "DELETED TOPICS"
        })
        .cut(Elide::Middle)]);
        for topic in &plan.internal_topics {
            table.row([TableCell::from(topic)]);
        }
        table.print(session)?;
    }

    if request.dry_run && !session.quiet() {
        session.warn("this was a dry run; remove --dry-run to apply it");
    }

    Ok(())
}
