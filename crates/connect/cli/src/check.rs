//! `ottla connect check`: how each connector of another cluster would run with ottla.
//!
//! Invariant: only `GET` requests are sent, because validation would contact external systems.

use hyper::Method;
use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{self, Elide, Format, TableCell, Tone, print_json};
use ottla_cli::session::Session;
use ottla_connect_api::Properties;
use ottla_connect_rest::{ConfigCompat, encode_segment};
use serde_json::{Value, json};

use crate::client::{Client, connector_path, json_array, json_str};
use crate::detail_table::DetailTable;

/// Checks each connector config for compatibility with this program.
pub type CompatCheck = Box<dyn FnOnce(&[Properties]) -> anyhow::Result<Vec<ConfigCompat>>>;

/// Maps a class name fragment to the manual page on that connector. The first match wins.
const DOC_PAGES: [(&str, &str); 17] = [
    ("debezium.connector.jdbc", "connectors/jdbc"),
    ("JdbcSink", "connectors/jdbc"),
    ("JdbcSource", "connectors/jdbc"),
    ("Postgres", "connectors/postgres"),
    ("MySql", "connectors/mysql"),
    ("MariaDb", "connectors/mysql"),
    ("FileStream", "first-steps"),
    ("Datagen", "first-steps"),
    ("Mirror", "mirror-maker"),
    ("Mongo", "connectors/mongodb"),
    ("Elasticsearch", "connectors/search"),
    ("Opensearch", "connectors/search"),
    ("Redis", "connectors/redis"),
    ("S3", "connectors/s3"),
    ("Lambda", "connectors/lambda"),
    ("Http", "connectors/http"),
    ("Salesforce", "connectors/salesforce"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum RunMode {
    Natively,
    AsJar,
    Not,
}

impl RunMode {
    fn name(self) -> &'static str {
        match self {
            RunMode::Natively => "native",
            RunMode::AsJar => "jar",
            RunMode::Not => "cannot",
        }
    }

    fn tone(self) -> Tone {
        match self {
            RunMode::Natively => Tone::Good,
            RunMode::AsJar => Tone::Warning,
            RunMode::Not => Tone::Bad,
        }
    }
}

struct CompatReport<'a> {
    name: &'a str,
    class: &'a str,
    runs: RunMode,
    /// The reasons why the connector cannot run natively.
    reasons: Vec<String>,
    differences: Vec<String>,
    page: Option<String>,
}

pub(crate) async fn run(
    session: &mut Session,
    client: &Client,
    judge: CompatCheck,
) -> anyhow::Result<Exit> {
    let (names, configs) = fetch_connectors(client).await?;
    let mut verdicts = Vec::new();
    for ((name, config), fit) in names.iter().zip(&configs).zip(judge(&configs)?) {
        verdicts.push(build_report(client, name, config, fit).await?);
    }

    if session.format() == Format::Json {
        print_json(
            session,
            &verdicts
                .iter()
                .map(CompatReport::to_json)
                .collect::<Value>(),
        )?;
    } else if verdicts.is_empty() {
        session.warn(format_args!("{} has no connectors", client.url()));
    } else {
        report_table(session, &verdicts).print(session)?;
    }

    Ok(
        if verdicts.iter().any(|verdict| verdict.runs == RunMode::Not) {
            Exit::FAILURE
        } else {
            Exit::SUCCESS
        },
    )
}

/// Returns the connectors' names in sorted order, and their configs in the same order.
async fn fetch_connectors(client: &Client) -> anyhow::Result<(Vec<String>, Vec<Properties>)> {
    // A starting worker may list only some connectors. This request waits until it has all.
    client.find(&connector_path("any", "")).await?;

    let listed = client.get("/connectors").await?;
    if !listed.is_array() {
        return Err(
            Failure::new(format!("{} did not return a connector list", client.url()))
                .advise("pass the URL of a Kafka Connect worker")
                .into(),
        );
    }

    let mut names: Vec<String> = json_array(&listed)
        .iter()
        .map(|name| json_str(name).to_owned())
        .collect();
    names.sort();

    let expanded = client.get("/connectors?expand=info").await?;
    let mut configs = Vec::new();
    for name in &names {
        let info = match expanded.get(name) {
            Some(connector) => connector["info"].clone(),
            None => client.connector(name).await?,
        };
        let fields = info["config"].as_object().into_iter().flatten();
        configs.push(
            fields
                .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
                .collect(),
        );
    }

    Ok((names, configs))
}

/// Decides whether a connector would run natively, as a jar that the cluster has, or not at all.
async fn build_report<'a>(
    client: &Client,
    name: &'a str,
    config: &'a Properties,
    fit: ConfigCompat,
) -> anyhow::Result<CompatReport<'a>> {
    let class = config
        .get("connector.class")
        .map_or("", |class| class.trim());
    let ConfigCompat {
        mut lacking,
        errors: mut reasons,
        differences,
    } = fit;

    // ottla has a different default, so validation does not catch this.
    if class.ends_with("PostgresConnector") && !config.contains_key("plugin.name") {
        reasons.push(
            "Without plugin.name, Debezium's slot uses decoderbufs; ottla needs one with pgoutput."
                .to_owned(),
        );
    }

    if lacking.is_empty() && reasons.is_empty() {
        return Ok(CompatReport {
            name,
            class,
            runs: RunMode::Natively,
            reasons,
            differences,
            page: doc_page_for_class(class),
        });
    }

    reasons.extend(
        (!lacking.is_empty()).then(|| format!("ottla lacks {}.", join_names(&lacking, "and"))),
    );
    lacking.retain(|other| other != class);

    let mut missing = Vec::new();
    for needed in std::iter::once(class).chain(lacking.iter().map(String::as_str)) {
        if !has_plugin(client, needed).await? {
            missing.push(needed);
        }
    }

    let runs = if missing.is_empty() {
        RunMode::AsJar
    } else {
        RunMode::Not
    };
    reasons.extend(
        (runs == RunMode::Not)
            .then(|| format!("The cluster has no jar with {}.", join_names(missing, "or"))),
    );

    Ok(CompatReport {
        name,
        class,
        runs,
        reasons,
        differences: Vec::new(),
        page: None,
    })
}

/// Workers before Kafka 3.2 cannot describe plugins, so the plugin is then assumed to exist.
async fn has_plugin(client: &Client, class: &str) -> anyhow::Result<bool> {
    let (status, answer) = client
        .send(
            Method::GET,
            &format!("/connector-plugins/{}/config", encode_segment(class)),
            None,
        )
        .await?;
    Ok(!(status.is_client_error() && json_str(&answer["message"]).contains(class)))
}

fn doc_page_for_class(class: &str) -> Option<String> {
    let class = class.to_ascii_lowercase();
    DOC_PAGES
        .iter()
        .find(|(part, _)| class.contains(&part.to_ascii_lowercase()))
        .map(|(_, page)| format!("docs/connect/{page}.md"))
}

impl CompatReport<'_> {
    fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "class": self.class,
            "runs": self.runs.name(),
            "reasons": self.reasons,
            "differences": self.differences,
            "page": self.page,
        })
    }
}

fn report_table(session: &Session, verdicts: &[CompatReport<'_>]) -> DetailTable {
    let columns = [
        output::text("CONNECTOR").cut(Elide::Middle),
        output::text("CLASS").cut(Elide::Front),
        output::text("RUNS"),
    ];
    let mut table = DetailTable::new(session, &columns, "NOTES");

    for verdict in verdicts {
        let page = verdict
            .page
            .as_ref()
            .map(|page| format!("See {page} and docs/reference/differences.md."));
        let notes: Vec<&str> = verdict
            .reasons
            .iter()
            .chain(&verdict.differences)
            .chain(&page)
            .map(String::as_str)
            .collect();

        let cells = vec![
            verdict.name.into(),
            verdict.class.into(),
            TableCell::with_tone(verdict.runs.name(), verdict.runs.tone()),
        ];
        table.row(cells, (!notes.is_empty()).then(|| notes.join(" ")));
    }

    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_doc_page_names_its_connector() {
        for (part, _) in DOC_PAGES {
            let page = doc_page_for_class(part).expect("a page");
            let text =
                std::fs::read_to_string(format!("{}/../../../{page}", env!("CARGO_MANIFEST_DIR")))
                    .expect("the page exists");
            let names_it = text.to_lowercase().contains(&part.to_lowercase());
            assert!(names_it, "{page} does not name {part}");
        }
    }
}
