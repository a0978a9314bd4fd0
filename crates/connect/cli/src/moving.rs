//! `ottla connect move`: migrates connectors between Java workers and ottla workers.

use hyper::Method;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use serde_json::json;

use crate::changes::{check_profiles, print_message, print_results};
use crate::client::{Client, connector_path, json_str};

pub(crate) async fn run(
    session: &mut Session,
    client: &Client,
    names: &[String],
    to_java: bool,
) -> anyhow::Result<Exit> {
    // Check that all the connectors exist before moving any.
    for name in names {
        client.connector(name).await?;
    }

    check_profiles(session, client).await?;
    if !client
        .has_route(&connector_path(&names[0], "/move"))
        .await?
    {
        let advice = "name a worker of ottla that has java.kafka.libs or java.url";
        return Err(
            Failure::new(format!("{} cannot move connectors", client.url()))
                .advise(advice)
                .into(),
        );
    }

    let (runtime, place) = if to_java {
        ("java", "Java's workers")
    } else {
        ("native", "ottla's workers")
    };
    let mut results = Vec::new();

    for name in names {
        let result = client
            .ask(
                Method::POST,
                &connector_path(name, "/move"),
                Some(&json!({"to": runtime})),
            )
            .await?;

        let done = match result["moved"] == true {
            true => format!("Moved connector {name} to {place}."),
            false => format!("Connector {name} is on {place} already."),
        };
        match json_str(&result["state"]) {
            "RUNNING" => print_message(session, &done)?,
            state => print_message(
                session,
                &format!(
                    "{done} It is {} until you resume it.",
                    state.to_ascii_lowercase()
                ),
            )?,
        }
        results.push(result);
    }

    print_results(session, &results)
}
