//! `ottla topics export` prints topics in the format that `ottla topics apply` reads.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, value};
use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;
use ottla_cli::{connect, select};
use ottla_client_core::admin::Admin;
use ottla_wire::common::topic_owner::TopicOwner;

use super::cluster::{self, TopicState};
use crate::topics::candidates;

pub const TOOL: Tool = Tool {
    command,
    run,
    ..crate::topics::TOOL
};

fn command() -> Command {
    let topic = value("topic", "TOPIC", "Topic to export; can be repeated");
    args::with_general_args(
        args::command("export", "Export topics")
            .arg(topic)
            .args(connection_args()),
    )
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let names = options
        .values("topic")
        .into_iter()
        .map(str::to_owned)
        .collect();
    let include = options.value_if_defined("include")?;

    connect::with_admin(
        session,
        options.connection(),
        "listTopics",
        async |session, admin| {
            let names = select_topics(session, admin, names, include).await?;

            let topics = session
                .with_progress("Describing topics", cluster::topics(admin, &names))
                .await?;

            let mut topics: Vec<TopicState> = topics.into_values().collect();
            for topic in &mut topics {
                topic
                    .overrides
                    .retain(|name, _| !cluster::is_throttle(name));
            }

            let file = BTreeMap::from([("topics", topics)]);
            match session.format() {
                Format::Json => print_json(session, &file)?,
                Format::Plain | Format::Table => session
                    .out
                    .write_all(serde_saphyr::to_string(&file)?.as_bytes())?,
            }
            Ok(Exit::SUCCESS)
        },
    )
}

/// Returns the named topics, or those that match the expression `include`.
async fn select_topics(
    session: &Session,
    admin: &Admin,
    mut names: Vec<String>,
    include: Option<&str>,
) -> anyhow::Result<Vec<String>> {
    let all = candidates(session, admin).await?;
    let metadata = admin.cluster().metadata();
    let exists = |name: &str| metadata.topic(name).is_some();

    if let Some(missing) = names.iter().find(|name| !exists(name)) {
        return Err(select::unlisted_topic_error(admin, missing, &all, false)
            .await
            .into());
    }

    // By default, export the topics that belong neither to the brokers nor to a service.
    if let Some(expression) = include {
        names = select::include(&all, expression, true, false)?.names;
    } else if names.is_empty() {
        for topic in all.into_iter().filter(|topic| !topic.internal) {
            // For most topics the name alone shows that no service owns them, which saves a
            // request.
            if TopicOwner::from_name(&topic.name, &exists).is_none()
                || admin.topic_owner(&topic.name).await?.is_none()
            {
                names.push(topic.name);
            }
        }
    }
    Ok(names)
}
