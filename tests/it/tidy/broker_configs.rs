//! Generates the tables of docs/reference/broker-configs.md from the table of broker settings, and
//! fails if the page is out of date.

use std::collections::BTreeMap;

use ottla_log::metadata::config::{DefaultValue, Effect, UpdateMode};
use ottla_log::settings;
use ottla_log::settings::Setting;

use super::root;

const MARK: &str = "<!-- A test writes the rest of this page from \
                    crates/server/config/src/broker.rs: UPDATE_DOCS=1 cargo test \
                    --test it tidy::broker_configs -->\n";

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

fn section(setting: &Setting) -> (usize, &'static str) {
    let name = setting.definition.name;
    match setting.definition.effect {
        Effect::Refused { .. } => (SECTIONS.len(), "Java plug-ins that prevent startup"),
        Effect::Ignored(_) => (SECTIONS.len() + 1, "No effect, with a warning"),
        Effect::Harmless(_) => (SECTIONS.len() + 2, "No effect, without a warning"),
        Effect::Applied => {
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

fn row(setting: &Setting) -> String {
    let definition = &setting.definition;
    let name = definition.name;
    let config_type = match name.ends_with('*') {
        true => "varies".to_owned(),
        false => definition.config_type.name().to_lowercase(),
    };

    let default = match definition.default {
        DefaultValue::Required => "required".to_owned(),
        DefaultValue::Null | DefaultValue::Text("") => "none".to_owned(),
        DefaultValue::Text(class) if class.starts_with("org.") => {
            format!("`….{}`", class.rsplit('.').next().unwrap_or_default())
        }
        DefaultValue::Text(text) => format!("`{}`", text.replace(',', ", ").replace('|', "\\|")),
    };

    let mode = match definition.update_mode {
        _ if name == "listener.name.*" => "varies",
        UpdateMode::ReadOnly => "read-only",
        UpdateMode::PerBroker => "per-broker",
        UpdateMode::ClusterWide => "cluster-wide",
    };

    let dagger = if setting.is_own { "† " } else { "" };
    let description = setting.description();
    format!("| `{name}` | {config_type} | {default} | {mode} | {dagger}{description} |\n")
}

#[test]
fn the_reference_lists_every_broker_setting() {
    let path = root().join("docs/reference/broker-configs.md");
    let page = std::fs::read_to_string(&path).expect("the page");
    let (introduction, tables) = page.split_once(MARK).expect("the mark");

    let mut sorted: Vec<&Setting> = settings::all().collect();
    sorted.sort_by_key(|setting| setting.definition.name);

    let mut sections = BTreeMap::<_, String>::new();
    for setting in sorted {
        *sections.entry(section(setting)).or_default() += &row(setting);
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
}
