//! Generates the tables of docs/reference/broker-configs.md, and fails if the page is out of date.
//!
//! Descriptions, and all cells of settings without a `Definition`, are hand-edited and preserved.

use std::collections::{BTreeMap, BTreeSet};

use ottla::broker::config::BrokerConfig;
use ottla::metadata::config::{self, DefaultValue, Definition, Effect, UpdateMode, documentation};
use regex::Regex;

use super::{files_below, root};

const MARK: &str = "<!-- A test writes the rest of this page, and keeps edited descriptions: \
                    UPDATE_DOCS=1 cargo test --test it tidy::broker_configs -->\n";

/// Section headings and their setting prefixes. The longest match wins, else the first section.
const SECTIONS: [(&str, &str); 15] = [
    ("Node and topics", "topic."),
    (
        "Listeners and requests",
        "advertised. listener socket. connection max.connection max.incremental max.request \
         queued. fetch. inter.",
    ),
    (
        "Logs, retention and compaction",
        "log. compression. cordoned. message. max.decompressed. num.recovery.",
    ),
    (
        "Replication",
        "replica. leader. follower. min.insync. unclean. auto.leader. num.replica.",
    ),
    ("Controllers and metadata", "controller. metadata."),
    ("Balancer", "balancer."),
    (
        "Tiered storage and backups",
        "remote. log.remote. log.local. rsm. rlmm. follower.fetch.",
    ),
    ("Consumer groups", "group. offset"),
    ("Share groups", "group.share. share. errors."),
    ("Streams groups", "group.streams."),
    ("Transactions", "transaction producer. add.partitions."),
    ("TLS", "ssl."),
    (
        "Authentication and ACLs",
        "sasl. security. delegation. authorizer. super. allow.",
    ),
    ("Schema validation", "confluent. schema."),
    (
        "Metrics and quotas",
        "metrics. telemetry. quota. controller.quota.",
    ),
];

fn definition(name: &str) -> Option<&'static Definition> {
    config::broker()
        .get(name)
        .or_else(|| config::dynamic_broker().get(name))
}

fn section(name: &str) -> (usize, &'static str) {
    match definition(name).map_or(Effect::Applied, |definition| definition.effect) {
        Effect::Refused { .. } => (SECTIONS.len(), "Java plug-ins that prevent startup"),
        Effect::Ignored(_) => (SECTIONS.len() + 1, "No effect, with a warning"),
        // The quorum does apply this setting, although it is classified as harmless.
        Effect::Harmless(_) if name != "metadata.max.idle.interval.ms" => {
            (SECTIONS.len() + 2, "No effect, without a warning")
        }
        _ => {
            let longest = |index: &usize| {
                SECTIONS[*index]
                    .1
                    .split(' ')
                    .filter(|prefix| name.starts_with(prefix))
                    .map(str::len)
                    .max()
            };
            let index = (0..SECTIONS.len())
                .rev()
                .max_by_key(longest)
                .expect("a section");
            (index, SECTIONS[index].0)
        }
    }
}

/// Returns whether the broker knows a setting, by testing if it rejects an unresolved variable.
fn is_recognized(name: &str) -> bool {
    // The invalid node id stops the parser before its slow search for similar names.
    let properties = [(name, "${UNSET}"), ("node.id", "invalid")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    BrokerConfig::from_properties(&properties.into())
        .is_err_and(|error| !error.to_string().contains("node.id"))
}

/// Returns the dotted string literals outside tests, to find settings that are in no table.
fn names_in_source() -> BTreeSet<String> {
    let literal = Regex::new(r#""([a-z]+(?:\.[a-z0-9]+)+)""#).expect("valid");
    let mut names = BTreeSet::new();
    for file in files_below(&root().join("crates"), "rs") {
        if !file
            .strip_prefix(root())
            .expect("below the root")
            .to_string_lossy()
            .contains("tests")
        {
            let text = std::fs::read_to_string(file).expect("a readable file");
            let code = text.split("\nmod tests {").next().unwrap_or_default();
            names.extend(literal.captures_iter(code).map(|found| found[1].to_owned()));
        }
    }
    names
}

/// Returns the table cells that follow a setting's name. `current` is the page's existing text.
fn cells(name: &str, current: Option<&str>) -> String {
    let Some(definition) = definition(name) else {
        return current.unwrap_or("? | ? | ? | ?").to_owned();
    };
    let default = match definition.default {
        DefaultValue::Required => "required".to_owned(),
        DefaultValue::Null | DefaultValue::Text("") => "none".to_owned(),
        DefaultValue::Text(class) if class.starts_with("org.") => {
            format!("`….{}`", class.rsplit('.').next().unwrap_or_default())
        }
        DefaultValue::Text(text) => format!("`{}`", text.replace(',', ", ")),
    };

    let mode = match definition.update_mode {
        UpdateMode::ReadOnly => "read-only",
        UpdateMode::PerBroker => "per-broker",
        UpdateMode::ClusterWide => "cluster-wide",
    };
    let description = current
        .and_then(|cells| cells.rsplit(" | ").next())
        .or(documentation::of(name))
        .unwrap_or("?");
    format!(
        "{} | {default} | {mode} | {description}",
        format!("{:?}", definition.config_type).to_lowercase()
    )
}

#[test]
fn the_reference_lists_every_broker_setting() {
    let path = root().join("docs/reference/broker-configs.md");
    let page = std::fs::read_to_string(&path).expect("the page");
    let (introduction, tables) = page.split_once(MARK).expect("the mark");
    let rows = tables.lines().filter_map(|line| {
        line.strip_prefix("| `")?
            .strip_suffix(" |")?
            .split_once("` | ")
    });
    let rows: BTreeMap<&str, &str> = rows.collect();
    let in_source = names_in_source();
    let mut names: BTreeSet<&str> = in_source
        .iter()
        .map(String::as_str)
        .chain(rows.keys().copied())
        .collect();
    names.retain(|name| {
        name.ends_with('*')
            || definition(name).is_some()
            || (!name.starts_with("listener.name.") && is_recognized(name))
    });

    names.extend(
        config::broker()
            .iter()
            .chain(config::dynamic_broker().iter())
            .map(|definition| definition.name),
    );

    let mut sections = BTreeMap::<_, String>::new();
    for name in names {
        *sections.entry(section(name)).or_default() +=
            &format!("| `{name}` | {} |\n", cells(name, rows.get(name).copied()));
    }

    let header = "| Setting | Type | Default | Update mode | Description |\n|---|---|---|---|---|";
    let generated: String = sections
        .iter()
        .map(|((_, heading), rows)| format!("\n## {heading}\n\n{header}\n{rows}"))
        .collect();

    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, [introduction, MARK, &generated].concat()).expect("a writable page");
    } else {
        assert!(
            tables == generated,
            "{} is out of date; run this test with UPDATE_DOCS=1",
            path.display()
        );
    }

    let incomplete: Vec<&str> = generated
        .lines()
        .filter(|row| row.contains("| ? |"))
        .collect();
    assert!(
        incomplete.is_empty(),
        "fill in these rows of {}:\n{}",
        path.display(),
        incomplete.join("\n")
    );
}
