//! Previews a SQL script that makes changes, and runs it on the SQL server.

use hyper::Method;
use ottla_connect_cli::mask_url_passwords;
use ottla_sql_language::mask_secrets;
use ottla_wire::common::escape::shell_word;
use serde_json::{Value, json};

use super::server::{catalog, properties};
use super::statements::{Effect, ScriptStatement, shorten_error, split_script};
use crate::api::dependents;
use crate::api::internal_topics::{self, TopicAction};
use crate::call::ApiCall;
use crate::fields::{Fields, array_or_empty};
use crate::plan::ChangePlan;
use crate::problem::{Cause, Result};
use ottla_wire::common::errors::pluralize;

/// Plans running the statements of a script in order. Dropping anything needs a confirmation.
pub(crate) async fn execute(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let statements = split_script(call.text("sql")?)?;
    let properties = properties(call)?;
    let mut dropped = Vec::<String>::new();
    let mut warnings = Vec::<String>::new();
    let mut pinned_topics = Vec::new();
    let mut written = Vec::new();
    let needs_catalog = statements
        .iter()
        .any(|step| matches!(step.does, Effect::DropWithTopic(_) | Effect::Insert(_)));

    if statements
        .iter()
        .any(|step| matches!(step.does, Effect::Connector(_)))
    {
        call.clients().require_connectors_allowed()?;
    }

    let server_catalog = if needs_catalog {
        catalog(call).await?
    } else {
        Value::Null
    };
    let topic_of = |name: &str| {
        array_or_empty(&server_catalog["sources"])
            .iter()
            .find(|source| source["name"] == name)?["topic"]
            .as_str()
    };

    for (at, ScriptStatement { does, .. }) in statements.iter().enumerate() {
        match does {
            Effect::Select | Effect::Describe => {
                return Err(Cause::Invalid.because("a statement that returns rows must run alone"));
            }
            Effect::Drop(name) | Effect::Connector(Some(name)) => dropped.push(name.clone()),
            Effect::DropWithTopic(name) => {
                // A source declared earlier in this script is missing or outdated in the server's
                // catalog.
                let is_declared_earlier = statements[..at].iter().any(|earlier| {
                    matches!(&earlier.does, Effect::Declare { source, .. } if source == name)
                });
                if is_declared_earlier {
                    let problem = Cause::Invalid.because(format!(
                        "the script creates {name}, so no preview can tell which topic it deletes"
                    ));
                    return Err(problem.advise("run the statement with DELETE TOPIC alone"));
                }

                let topic = topic_of(name);
                dropped.push(topic.unwrap_or(name).to_owned());
                let named = topic
                    .map(|topic| format!(", which is '{topic}'"))
                    .unwrap_or_default();
                warnings.push(format!(
                    "DELETE TOPIC deletes all records of the topic of {name}{named}, and any \
                     schemas of that topic"
                ));

                if let Some(topic) = topic {
                    pinned_topics.push((
                        topic.to_owned(),
                        internal_topics::check_action(call, topic, TopicAction::Alter).await?,
                    ));
                    warnings.extend(dependents::collect_warnings(call, topic).await?);
                }
            }
            Effect::Declare { topic, .. } => pinned_topics.push((
                topic.clone(),
                internal_topics::check_action(call, topic, TopicAction::Declare).await?,
            )),
            Effect::Insert(name) => written.extend(topic_of(name)),
            Effect::Change | Effect::Connector(None) => {}
        }
    }

    let rest = call
        .clients()
        .sql()
        .await
        .map_err(|problem| match problem.cause {
            Cause::Absent if statements.iter().all(|step| step.is_declaration()) => problem.advise(
                "put a SELECT after the declarations, which then apply to it, or run 'ottla serve \
                 --with all'",
            ),
            _ => problem,
        })?;

    let write_access = call.clients().write_access(rest).await?;
    let shown: Vec<String> = statements
        .iter()
        .map(|step| mask_url_passwords(&mask_secrets(&step.text)))
        .collect();
    let setting = if call.flag("fromStart")? {
        "SET 'auto.offset.reset'='earliest'; "
    } else {
        ""
    };
    let connection = call.clients().service_flags("url", rest.url());
    let command = format!(
        "ottla sql{connection} --execute {}",
        shell_word(&format!("{setting}{}", shown.join(" ")))
    );

    // Log only the first words of each statement, because the rest may contain record data.
    let beginning = |text: &String| {
        let words = text
            .split(['(', '\'', ';'])
            .next()
            .unwrap_or_default()
            .split_whitespace();
        let is_significant = |word: &&str| {
            !["OR", "REPLACE", "IF", "NOT", "EXISTS"]
                .iter()
                .any(|filler| word.eq_ignore_ascii_case(filler))
        };
        words
            .filter(is_significant)
            .take(3)
            .collect::<Vec<_>>()
            .join(" ")
    };

    let effect = format!(
        "{} will run: {}.",
        pluralize(shown.len(), "statement"),
        shown.iter().map(beginning).collect::<Vec<_>>().join(", ")
    );
    let names = (!dropped.is_empty()).then(|| dropped.join(", "));

    let apply = async move {
        let mut messages = Vec::new();
        for (done, ScriptStatement { text, .. }) in statements.iter().enumerate() {
            let answer = write_access
                .send(
                    Method::POST,
                    "/ksql",
                    Some(&json!({"ksql": text, "streamsProperties": properties})),
                )
                .await;

            let answer = answer.and_then(|answer| {
                answer[0]["errorMessage"]
                    .as_str()
                    .map_or(Ok(answer.clone()), |text| Err(Cause::Failed.because(text)))
            });
            let answer = answer.map_err(shorten_error).map_err(|problem| {
                if done == 0 {
                    problem
                } else {
                    problem.of(&format!("only {} ran", pluralize(done, "statement")))
                }
            })?;

            messages.push(crate::problem::to_sentence(
                answer[0]["commandStatus"]["message"]
                    .as_str()
                    .unwrap_or("done"),
            ));
        }

        Ok(messages.join(" "))
    };

    let plan = ChangePlan::new(effect, command, Box::pin(apply)).with_table(
        &["Statement"],
        shown.into_iter().map(|text| vec![text]).collect(),
    );
    Ok(pinned_topics.iter().fold(
        plan.warn(warnings)
            .about(written)
            .require_confirmation(names.as_deref()),
        |plan, (topic, owner)| plan.pin_topic(topic, *owner),
    ))
}
