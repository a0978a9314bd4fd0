//! `ottla connect move`: takes connectors from Java's workers to ottla's, or the other way.

use hyper::Method;
use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use serde_json::json;

use crate::changes::{check_profiles, finish, say};
use crate::client::{Client, path_of, text};

pub(crate) async fn run(session: &mut Session, options: &Options, client: &Client, names: &[String]) -> anyhow::Result<Exit> {
    for name in names {
        client.connector(name).await?;
    }
    check_profiles(session, client).await?;
    if !client.has_route(&path_of(&names[0], "/move")).await? {
        let advice = "name a worker of ottla that has java.kafka.libs or java.url";
        return Err(Failure::new(format!("{} cannot move connectors", client.url)).advise(advice).into());
    }
    let (runtime, place) = if options.has("java") { ("java", "Java's workers") } else { ("native", "ottla's workers") };
    let mut results = Vec::new();
    for name in names {
        let result = client.ask(Method::POST, &path_of(name, "/move"), Some(&json!({"to": runtime}))).await?;
        let done = match result["moved"] == true {
            true => format!("Moved connector {name} to {place}."),
            false => format!("Connector {name} is on {place} already."),
        };
        match text(&result["state"]) {
            "RUNNING" => say(session, &done)?,
            state => say(session, &format!("{done} It is {} until you resume it.", state.to_ascii_lowercase()))?,
        }
        results.push(result);
    }
    finish(session, &results)
}
