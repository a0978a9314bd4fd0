//! `ottla connect ledger`: lists data that a connector altered or missed, and how to fix it.

use hyper::Method;
use ottla_cli::args::{Options, listed};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{self, Elide, Format, or_missing, print_json};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use ottla_connect_rest::encoded;
use serde_json::{Value, json};

use crate::changes::{check_profiles, say};
use crate::client::{Client, items, path_of, text};
use crate::detail_table::DetailTable;

pub fn ledger_of(status: &Value) -> &[Value] {
    items(&status["connector"]["ledger"])
}

/// Formats an entry's first or last occurrence as its offset, or else its time.
fn occurrence(json: &Value) -> String {
    json["offset"].as_str().map_or_else(|| or_missing(&json["timestamp"].as_i64().map(local_text)), str::to_owned)
}

pub(crate) fn table<'a>(session: &Session, entries: impl Iterator<Item = (&'a str, &'a Value)>) -> DetailTable {
    let names = ["CONNECTOR", "TABLE", "COLUMN"].map(|heading| output::text(heading).cut(Elide::Middle));
    let cases = [output::number("COUNT"), output::text("FIRST").optional(), output::text("LAST").optional()];
    let mut table = DetailTable::new(session, &[names, cases].concat(), "PROBLEM");
    for (connector, it) in entries {
        let (column, count) = (or_missing(&it["column"].as_str()), or_missing(&it["count"].as_u64()));
        let mut cells = vec![connector.into(), text(&it["table"]).into(), column.into(), count.into()];
        cells.extend(["first", "last"].map(|end| occurrence(&it[end]).into()));
        table.row(cells, Some(format!("{}; {}", text(&it["problem"]), text(&it["cure"]))));
    }
    table
}

pub(crate) async fn run(session: &mut Session, options: &Options, client: &Client, name: &str, tables: &[String]) -> anyhow::Result<Exit> {
    client.connector(name).await?;
    let status = client.get(&path_of(name, "/status")).await?;
    let is_meant = |entry: &&Value| tables.is_empty() || tables.iter().any(|table| entry["table"] == **table);
    let entries: Vec<&Value> = ledger_of(&status).iter().filter(is_meant).collect();
    // Apache's worker keeps no ledger, so an empty result would mislead.
    if status["connector"]["runtime"] == "java" {
        return Err(Failure::new(format!("'{name}' runs in Java, which keeps no ledger")).into());
    }
    if entries.is_empty() && !client.keeps_ledgers(name).await? {
        return Err(Failure::new(format!("{} keeps no ledger", client.url)).advise("ledgers require an ottla worker, 0.2.0 or later").into());
    }
    let about = if tables.is_empty() { String::new() } else { format!(" for {}", listed(tables, "or")) };
    if options.has("clear") {
        let question = format!("Clear the ledger of {name}{about}? That repairs no data.");
        if !session.confirm(&question, true)? {
            return Ok(Exit::FAILURE);
        }
        check_profiles(session, client).await?;
        let query: Vec<String> = tables.iter().map(|table| format!("table={}", encoded(table))).collect();
        let answer = client.ask(Method::DELETE, &path_of(name, &format!("/ledger?{}", query.join("&"))), None).await?;
        match session.format() {
            Format::Json => print_json(session, &json!({"name": name, "cleared": answer["cleared"]}))?,
            _ => say(session, &format!("Cleared {} of the entries in the ledger of {name}.", answer["cleared"]))?,
        }
    } else if session.format() == Format::Json {
        print_json(session, &entries)?;
    } else if entries.is_empty() {
        session.warn(format_args!("the ledger of '{name}' has no entry{about}"));
    } else {
        table(session, entries.into_iter().map(|entry| (name, entry))).print(session)?;
    }
    Ok(Exit::SUCCESS)
}
