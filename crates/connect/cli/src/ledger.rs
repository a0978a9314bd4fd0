//! `ottla connect ledger`: lists data that a connector altered or missed, and how to fix it.

use hyper::Method;
use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{self, Elide, Format, or_dash, print_json};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use serde_json::{Value, json};

use crate::changes::{check_profiles, print_message};
use crate::client::{Client, connector_path, json_array, json_str, tables_path};
use crate::detail_table::DetailTable;

pub fn ledger_entries(status: &Value) -> &[Value] {
    json_array(&status["connector"]["ledger"])
}

/// Formats an entry's first or last occurrence as its offset, or else its time.
fn format_occurrence(json: &Value) -> String {
    json["offset"].as_str().map_or_else(
        || or_dash(&json["timestamp"].as_i64().map(local_text)),
        str::to_owned,
    )
}

pub(crate) fn table<'a>(
    session: &Session,
    entries: impl Iterator<Item = (&'a str, &'a Value)>,
) -> DetailTable {
    let names =
        ["CONNECTOR", "TABLE", "COLUMN"].map(|heading| output::text(heading).cut(Elide::Middle));
    let cases = [
        output::number("COUNT"),
        output::text("FIRST").optional(),
        output::text("LAST").optional(),
    ];
    let mut table = DetailTable::new(session, &[names, cases].concat(), "PROBLEM");

    for (connector, entry) in entries {
        let column = or_dash(&entry["column"].as_str());
        let count = or_dash(&entry["count"].as_u64());
        let mut cells = vec![
            connector.into(),
            json_str(&entry["table"]).into(),
            column.into(),
            count.into(),
        ];
        cells.extend(["first", "last"].map(|end| format_occurrence(&entry[end]).into()));

        table.row(
            cells,
            Some(format!(
                "{}; {}",
                json_str(&entry["problem"]),
                json_str(&entry["cure"])
            )),
        );
    }

    table
}

pub(crate) async fn run(
    session: &mut Session,
    client: &Client,
    name: &str,
    tables: &[String],
    clears: bool,
) -> anyhow::Result<Exit> {
    client.connector_summary(name).await?;
    let status = client.get(&connector_path(name, "/status")).await?;
    let is_selected =
        |entry: &&Value| tables.is_empty() || tables.iter().any(|table| entry["table"] == **table);
    let entries: Vec<&Value> = ledger_entries(&status).iter().filter(is_selected).collect();

    // Apache's worker keeps no ledger, so an empty result would mislead.
    if status["connector"]["runtime"] == "java" {
        return Err(Failure::new(format!("'{name}' runs in Java, which keeps no ledger")).into());
    }

    if entries.is_empty() && !client.supports_ledgers(name).await? {
        return Err(Failure::new(format!("{} keeps no ledger", client.url()))
            .advise("ledgers require an ottla worker, 0.2.0 or later")
            .into());
    }

    let for_tables = if tables.is_empty() {
        String::new()
    } else {
        format!(" for {}", join_names(tables, "or"))
    };

    if clears {
        let question = format!("Clear the ledger of {name}{for_tables}? That repairs no data.");
        if !session.confirm(&question, true)? {
            return Ok(Exit::FAILURE);
        }

        check_profiles(session, client).await?;

        let answer = client
            .ask(Method::DELETE, &tables_path(name, "ledger", tables), None)
            .await?;

        match session.format() {
            Format::Json => print_json(
                session,
                &json!({"name": name, "cleared": answer["cleared"]}),
            )?,
            _ => print_message(
                session,
                &format!(
                    "Cleared {} of the entries in the ledger of {name}.",
                    answer["cleared"]
                ),
            )?,
        }
    } else if session.format() == Format::Json {
        print_json(session, &entries)?;
    } else if entries.is_empty() {
        session.warn(format_args!(
            "the ledger of '{name}' has no entry{for_tables}"
        ));
    } else {
        table(session, entries.into_iter().map(|entry| (name, entry))).print(session)?;
    }

    Ok(Exit::SUCCESS)
}
