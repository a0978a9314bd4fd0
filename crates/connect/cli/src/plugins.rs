//! `ottla connect plugins`: lists a worker's plugins, or one plugin's config keys.

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{self, Elide, Format, MISSING, Table, TableCell, Tone, print_json};
use ottla_cli::session::Session;
use ottla_connect_rest::encode_segment;
use serde_json::Value;

use crate::client::{Client, json_array, json_str};

pub(crate) async fn run(
    session: &mut Session,
    client: &Client,
    class: Option<&String>,
) -> anyhow::Result<Exit> {
    let answer = match class {
        None => {
            client
                .get("/connector-plugins?connectorsOnly=false")
                .await?
        }
        Some(class) => {
            let unknown = || {
                Failure::new(format!("{} has no plugin '{class}'", client.url()))
                    .advise("'ottla connect plugins' lists them")
            };
            client
                .find(&format!(
                    "/connector-plugins/{}/config",
                    encode_segment(class)
                ))
                .await?
                .ok_or_else(unknown)?
        }
    };

    match class {
        _ if session.format() == Format::Json => print_json(session, &answer)?,
        None => class_table(json_array(&answer)).print(session)?,
        Some(_) => config_key_table(json_array(&answer)).print(session)?,
    }

    Ok(Exit::SUCCESS)
}

fn class_table(plugins: &[Value]) -> Table {
    let mut table = Table::new([
        output::text("TYPE"),
        output::text("CLASS").cut(Elide::Front),
    ]);
    for plugin in plugins {
        table.row([
            json_str(&plugin["type"]).into(),
            json_str(&plugin["class"]).into(),
        ]);
    }
    table
}

fn config_key_table(keys: &[Value]) -> Table {
    let mut table = Table::new([
        output::text("KEY").whole(),
        output::text("TYPE").optional(),
        output::text("DEFAULT"),
    ]);

    for key in keys {
        let default = match key["default_value"].as_str() {
            _ if key["required"] == true => TableCell::with_tone("required", Tone::Warning),
            default => default
                .filter(|default| !default.is_empty())
                .unwrap_or(MISSING)
                .into(),
        };
        table.row([
            json_str(&key["name"]).into(),
            json_str(&key["type"]).to_ascii_lowercase().into(),
            default,
        ]);
        table.note(json_str(&key["documentation"]));
    }

    table
}
