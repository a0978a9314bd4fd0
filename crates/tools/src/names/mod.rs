//! `ottla complete KIND LINE` prints the names that the shells' completions offer, one on each
//! line. The kinds are topics, groups, users, brokers, profiles and so on. For `entities` and the
//! kinds of configs, the names depend on the entity in LINE.
//!
//! Invariant: this is fast and prints no errors. If the cluster does not answer within [`LIMIT`],
//! the names from the last answer are printed, however old they are. LINE is what the user has
//! typed so far. It or the environment says which cluster to ask. Invariant: a name with a line
//! break or another control character is never offered. The scripts quote all others.

mod line;
mod properties;
mod subjects;

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use line::Line;

use ottla_cli::profile;
use ottla_wire::internal::Collect;

use super::exit::Exit;
use super::group_tools::Kind;
use super::session::{Session, runtime};
use super::{configs, connect};
use crate::client::admin::{Admin, ClientQuotaFilter, ClientQuotaMatch, ConfigResourceType};
use crate::client::{ClientConfig, ClientKind};
use crate::common::clock::{Clock, SystemClock};
use crate::common::inert;

/// Users do not wait longer than this for a completion.
const LIMIT: Duration = Duration::from_millis(500);
/// Names that are younger than this are not requested again, so pressing the key twice causes only
/// one request.
const FRESH_MS: i64 = 10_000;
/// A name of more bytes is not offered, because a shell would need seconds to quote it.
const LONGEST: usize = 1000;

pub(super) fn run(session: &mut Session, args: &[OsString]) -> anyhow::Result<Exit> {
    let words: Vec<&str> = args.iter().filter_map(|arg| arg.to_str()).collect();
    let [kind, line] = words[..] else { return Ok(Exit::FAILURE) };
    // A command for a secret may ask for a passphrase or a fingerprint, which a tab key must not cause.
    ottla_security::internal::forbid_commands();
    let line = Line::parse(line, session.variables());
    let entity_type = entity_type(&line);
    // In a list, only the item after the last comma is completed.
    let is_list = matches!(kind, "topics" | "configs" | "new-configs");
    let (before, typed) = line.typed().split_at(line.typed().rfind(',').filter(|_| is_list).map_or(0, |comma| comma + 1));
    let names = match (kind, entity_type) {
        ("configs", _) => configs::names_of(entity_type.unwrap_or("topics")).into_iter().map(str::to_owned).collect(),
        ("new-configs", _) => properties::of_entity(entity_type.unwrap_or("topics"), typed),
        ("topic-configs", _) => properties::of_entity("topics", typed),
        ("formatter-properties", _) => properties::of_formatter(typed),
        ("reader-properties", _) => properties::of_reader(typed),
        ("profiles", _) => profile::names(session),
        ("profile-operands", _) => profile_operands(session, &line),
        ("subjects", _) => of_registry(session, &line),
        ("schemas-operands", _) => subjects::operands(&line, &|| of_registry(session, &line)),
        _ => {
            let kind = entity_type.filter(|_| kind == "entities").unwrap_or(kind);
            let Some(names) = of_cluster(session, kind, &line) else { return Ok(Exit::FAILURE) };
            names
        }
    };
    for name in names.iter().filter(|name| can_be_offered(name)) {
        writeln!(session.out, "{before}{name}")?;
    }
    Ok(Exit::SUCCESS)
}

fn can_be_offered(name: &str) -> bool {
    !name.is_empty() && name.len() <= LONGEST && !name.contains(inert::is_obeyed)
}

/// Returns the actions of `ottla profile`, or the profiles after an action that takes one.
fn profile_operands(session: &Session, line: &Line) -> Vec<String> {
    let command = crate::profile::command();
    let actions: Vec<String> =
        command.get_positionals().flat_map(|arg| arg.get_possible_values()).map(|value| value.get_name().to_owned()).collect();
    match line.words.iter().position(|word| actions.contains(word)) {
        None => actions,
        Some(at) if at + 1 == line.words.len() && !matches!(line.words[at].as_str(), "list" | "create") => profile::names(session),
        Some(_) => Vec::new(),
    }
}

/// Returns the names of a kind in the cluster that the line addresses, or `None` if it addresses
/// none.
fn of_cluster(session: &Session, kind: &str, line: &Line) -> Option<Vec<String>> {
    let config = config(session, line)?;
    // The tools for share and streams groups complete only groups of their own kind.
    let kind = match line.words.iter().take(2).map(String::as_str).collect::<String>() {
        program if kind == "groups" && program.contains("share") => "share-groups",
        program if kind == "groups" && program.contains("streams-groups") => "streams-groups",
        _ => kind,
    };
    Some(cached(Cache::of(session, kind, &connect::describe_servers(&config)), &|| ask(kind, &config)))
}

/// Returns the subjects of the registry that the line addresses.
fn of_registry(session: &Session, line: &Line) -> Vec<String> {
    let Some(registry) = subjects::registry(session, line) else { return Vec::new() };
    let ask = || runtime().ok()?.block_on(async { tokio::time::timeout(LIMIT, registry.subjects(None, false)).await.ok()?.ok() });
    cached(Cache::of(session, "subjects", &registry.url().to_string()), &ask)
}

/// Returns fresh names from the cache, or else those from `ask`, or else old ones.
fn cached(cache: Option<Cache>, ask: &dyn Fn() -> Option<Vec<String>>) -> Vec<String> {
    if let Some(names) = cache.as_ref().and_then(Cache::fresh) {
        return names;
    }
    let Some(names) = ask() else { return cache.as_ref().and_then(Cache::any).unwrap_or_default() };
    if let Some(cache) = &cache {
        cache.store(&names);
    }
    names
}

/// Returns the type of the entities in a line for `kafka-configs`, as `--entity-type` takes it.
fn entity_type(line: &Line) -> Option<&'static str> {
    let typed = line.value("entity-type");
    configs::TYPE_FLAGS.into_iter().find(|(flag, type_)| typed == Some(*type_) || line.has(flag)).map(|(_, type_)| type_)
}

fn config(session: &Session, line: &Line) -> Option<ClientConfig> {
    let profile = profile::active(session, line.value("profile")).ok()?;
    let servers = session.variable("KAFKA_BOOTSTRAP_SERVERS").map(str::to_owned);
    let mut builder = ClientConfig::builder(ClientKind::Admin).profile_from(profile).environment(servers);
    for flag in ["command-config", "consumer.config", "producer.config"] {
        if let Some(path) = line.value(flag) {
            builder = builder.file(connect::read_properties(path).ok()?);
        }
    }
    if let Some(servers) = line.value("bootstrap-server") {
        builder = builder.flag("bootstrap.servers", servers.to_owned());
    }
    builder.build().ok()
}

/// Returns the names from the cluster, or `None` if it does not answer in time.
fn ask(kind: &str, config: &ClientConfig) -> Option<Vec<String>> {
    let asked = async {
        let admin = Admin::connect(config).await.ok()?;
        match kind {
            "topics" => Some(admin.list_topics().await.ok()?.into_iter().map(|topic| topic.name).collect()),
            "groups" | "share-groups" | "streams-groups" => {
                let groups = match kind {
                    "share-groups" => Kind::Share,
                    "streams-groups" => Kind::Streams,
                    _ => Kind::Consumer,
                };
                let listed = admin.list_groups(&groups.filter()).await.ok()?;
                Some(listed.groups.into_iter().map(|group| group.group_id).collect())
            }
            "brokers" | "broker-loggers" => {
                let cluster = admin.describe_cluster(false).await.ok()?;
                Some(cluster.brokers.iter().map(|broker| broker.id.to_string()).collect())
            }
            "client-metrics" => {
                let listed = admin.list_config_resources(ConfigResourceType::ClientMetrics).await.ok()?;
                Some(listed.into_iter().map(|resource| resource.name).collect())
            }
            "users" => {
                let components = vec![("user".to_owned(), ClientQuotaMatch::Any)];
                let quotas = admin.describe_client_quotas(&ClientQuotaFilter { components, strict: false }).await.ok()?;
                let with_quotas = quotas.into_keys().filter_map(|mut entity| entity.remove("user").flatten());
                let with_credentials = admin.describe_user_scram_credentials(&[]).await.ok()?.into_keys();
                Some(with_quotas.chain(with_credentials).collect_set().into_iter().collect())
            }
            _ => None,
        }
    };
    runtime().ok()?.block_on(async { tokio::time::timeout(LIMIT, asked).await.ok().flatten() })
}

/// A file with the names of one kind in one cluster.
struct Cache {
    path: PathBuf,
}

impl Cache {
    fn of(session: &Session, kind: &str, servers: &str) -> Option<Cache> {
        let base = match session.variable("XDG_CACHE_HOME").filter(|dir| dir.starts_with('/')) {
            Some(dir) => PathBuf::from(dir),
            None => PathBuf::from(session.variable("HOME")?).join(".cache"),
        };
        // This replaces characters that may not be valid in a file's name.
        let servers: String = servers.chars().map(|c| if c.is_ascii_alphanumeric() || "-.,".contains(c) { c } else { '_' }).collect();
        Some(Cache { path: base.join("ottla").join(format!("{kind}-{servers:.100}")) })
    }

    fn fresh(&self) -> Option<Vec<String>> {
        let modified = fs::metadata(&self.path).ok()?.modified().ok()?;
        let modified_ms = modified.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis() as i64;
        let age_ms = SystemClock::new().now_ms() - modified_ms;
        if (0..FRESH_MS).contains(&age_ms) { self.any() } else { None }
    }

    fn any(&self) -> Option<Vec<String>> {
        Some(fs::read_to_string(&self.path).ok()?.lines().map(str::to_owned).collect())
    }

    /// Replaces the file. Only its owner may read it, because the names are private.
    fn store(&self, names: &[String]) {
        let Some(dir) = self.path.parent() else { return };
        let write = || -> std::io::Result<()> {
            fs::create_dir_all(dir)?;
            let mut file = tempfile::NamedTempFile::new_in(dir)?;
            for name in names.iter().filter(|name| can_be_offered(name)) {
                writeln!(file, "{name}")?;
            }
            file.persist(&self.path)?;
            Ok(())
        };
        // Without the cache, completions only take longer.
        let _ = write();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Line {
        Line::parse(
            text,
            &[("HOME", "/home/a"), ("B", "b:1"), ("TO", "--profile p")].map(|(name, value)| (name.into(), value.into())).into(),
        )
    }

    #[test]
    fn the_kind_of_entity_is_found_in_the_line() {
        let entity_type = |text| entity_type(&parse(text));
        assert_eq!(entity_type("kafka-configs --alter --topic orders --add-config "), Some("topics"));
        assert_eq!(entity_type("kafka-configs --entity-type brokers --entity-name "), Some("brokers"));
        assert_eq!(entity_type("kafka-configs --broker-defaults --add-config "), Some("brokers"));
        assert_eq!(entity_type("kafka-configs --describe "), None);
    }

    #[test]
    fn flags_are_found_in_half_a_line() {
        let line = parse("kafka-topics --describe -bootstrap-server 'a:1' --command-config=\"x y.properties\" --topic=or");
        assert_eq!(line.value("bootstrap-server"), Some("a:1"));
        assert_eq!(line.value("command-config"), Some("x y.properties"));
        assert_eq!((line.value("consumer.config"), line.typed()), (None, "or"));
        assert_eq!(parse("kafka-topics --bootstrap-server ").value("bootstrap-server"), None);
    }

    #[test]
    fn variables_are_resolved_and_nothing_is_run() {
        let line = parse(r#"$B "${B}x" '$B' $env:B ~/c\ d $TO $(id) "#);
        assert_eq!(line.words, ["b:1", "b:1x", "$B", "b:1", "/home/a/c d", "--profile", "p", "(id)"]);
    }
}
