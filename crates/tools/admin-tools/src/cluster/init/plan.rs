//! What `cluster.json` remembers of a cluster, and how a later run may change it.
//!
//! Invariant: a host keeps its node id, and the voters and the data directory never change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ottla_cli::exit::Usage;
use ottla_security::certificates::{random_hex, validate_host_name};
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use serde::{Deserialize, Serialize};

/// The first hosts are the voters. Further hosts are only brokers, so the quorum stays odd.
pub(super) const VOTERS: usize = 3;

/// The port on which the nodes listen for the clients of `--external`.
pub(super) const EXTERNAL_PORT: u16 = 9094;

const SERVICE_PORTS: [(&str, u16); 4] = [
    ("schema-registry", 8081),
    ("connect", 8083),
    ("sql", 8088),
    ("ui", 8080),
];

/// The settings that identify a node, its cluster or its data.
const FIXED_SETTINGS: &str = "node.id broker.id process.roles advertised.listeners log.dirs \
                              metadata.log.dir controller.quorum.voters format.cluster.id \
                              format.initial.controllers";

const FIXED_VOTERS: &str = "The first three hosts are the voters, and keep their names; if one is \
                            mistyped and the cluster has never run, start again with a new DIR";

/// The arguments of one run. What they omit stays as it is.
#[derive(Default)]
pub(super) struct Request<'a> {
    pub(super) hosts: &'a [String],
    pub(super) removed_hosts: Vec<&'a str>,
    pub(super) external: Vec<&'a str>,
    pub(super) services: Vec<&'a str>,
    pub(super) remote: Option<&'a str>,
    pub(super) config_dir: Option<&'a str>,
    pub(super) data_dir: Option<&'a str>,
    pub(super) days: Option<u32>,
    /// An empty value removes the property, even if it is a generated one.
    pub(super) settings: BTreeMap<String, String>,
    pub(super) wants_new_id: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plan {
    pub(super) cluster_id: String,
    /// The ids of the voters' metadata directories.
    pub(super) directory_ids: [String; VOTERS],
    /// The hosts in the order of their node ids, which begin at 1. A removed host is empty, so that
    /// no other gets its id.
    pub(super) hosts: Vec<String>,
    /// The name and port under which clients on another network reach each host, if they do.
    #[serde(default)]
    pub(super) external: BTreeMap<String, (String, u16)>,
    /// The name and port of each service.
    pub(super) services: Vec<(String, u16)>,
    pub(super) remote: Option<String>,
    /// The PEM key that encrypts the bucket.
    pub(super) bucket_key: Option<String>,
    pub(super) config_dir: String,
    pub(super) data_dir: String,
    pub(super) days: Option<u32>,
    pub(super) settings: BTreeMap<String, String>,
    pub(super) metrics_password: String,
    /// The hashes of all files that any run has generated. Any other content is a user's edit.
    pub(super) generated: BTreeSet<String>,
}

impl Plan {
    /// Returns a cluster without hosts.
    pub(super) fn new(data_dir: Option<&str>) -> anyhow::Result<Plan> {
        Ok(Plan {
            cluster_id: new_id(),
            directory_ids: std::array::from_fn(|_| new_id()),
            config_dir: "/etc/ottla".to_owned(),
            data_dir: plain_path(data_dir.unwrap_or("/var/lib/ottla"))?,
            metrics_password: random_hex()?,
            ..Plan::default()
        })
    }

    /// Merges the request of this run into the plan, and rejects changes that are not allowed.
    pub(super) fn apply(&mut self, request: Request<'_>) -> anyhow::Result<()> {
        if request.wants_new_id {
            if self.remote.is_none() {
                return Err(Usage::new(
                    "--new-id prepares a restore, but DIR has no cluster with a bucket",
                )
                .into());
            }
            self.cluster_id = new_id();
        }
        for host in &request.removed_hosts {
            self.remove_host(host)?;
        }
        self.add_hosts(request.hosts)?;
        self.choose_external(&request.external)?;
        self.choose_services(&request.services)?;
        self.choose_locations(&request)?;
        self.days = request.days.or(self.days);

        for (key, value) in request.settings {
            let is_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            if key.is_empty()
                || !key.chars().all(is_name)
                || FIXED_SETTINGS.split(' ').any(|fixed| fixed == key)
            {
                return Err(Usage(format!(
                    "'{}' cannot be set for all nodes; edit each node's server.properties instead",
                    key.escape_debug()
                ))
                .into());
            }
            self.settings.insert(key, value);
        }
        Ok(())
    }

    /// Returns the id and the host of each node.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (usize, &str)> {
        let hosts = self.hosts.iter().map(String::as_str);
        (1..).zip(hosts).filter(|(_, host)| !host.is_empty())
    }

    fn remove_host(&mut self, text: &str) -> anyhow::Result<()> {
        let host = validate_host_name(text)?;
        let problem = match self.hosts.iter().position(|known| *known == host) {
            None => format!("{host} is not a host of this cluster"),
            Some(index) if index < VOTERS => format!("{host} cannot be removed. {FIXED_VOTERS}"),
            Some(index) => {
                self.hosts[index].clear();
                self.external.remove(&host);
                return Ok(());
            }
        };
        Err(Usage(problem).into())
    }

    fn add_hosts(&mut self, hosts: &[String]) -> anyhow::Result<()> {
        let mut named = BTreeSet::new();
        let known = self.hosts.len();
        for text in hosts {
            let host = validate_host_name(text)?;
            if host.starts_with('*') || !named.insert(host.clone()) {
                return Err(
                    Usage(format!("{host}: name each machine once, without wildcards")).into(),
                );
            }
            if !self.hosts.contains(&host) {
                self.hosts.push(host);
            }
        }

        // A list of known and new hosts that lacks a known one is probably a corrected mistake.
        let added = self.hosts.len() - known;
        let names_known_and_new = (1..named.len()).contains(&added);
        if names_known_and_new
            && let Some((id, host)) = self.nodes().find(|(_, host)| !named.contains(*host))
        {
            let advice = if id <= VOTERS {
                FIXED_VOTERS
            } else {
                "To drop it, use --remove-host"
            };
            return Err(Usage(format!(
                "the list lacks {host}, which is node {id}; to add a machine, name only the new \
                 one. {advice}"
            ))
            .into());
        }

        let problem = if self.hosts.len() < VOTERS {
            "the first argument is the directory, and a new cluster needs three hosts after it: \
             'ottla cluster init DIR HOST1 HOST2 HOST3'; for a single machine, use 'ottla serve \
             --secure'"
        } else if self
            .nodes()
            .any(|(_, host)| is_loopback(host) != is_loopback(&self.hosts[0]))
        {
            "other machines cannot reach a loopback address; name each machine's own address"
        } else {
            return Ok(());
        };
        Err(Usage::new(problem).into())
    }

    fn choose_external(&mut self, values: &[&str]) -> anyhow::Result<()> {
        let malformed = || Usage::new("--external takes HOST=NAME or HOST=NAME:PORT");
        for text in values {
            let (host, address) = text.split_once('=').ok_or_else(malformed)?;
            let host = validate_host_name(host)?;
            if !self.hosts.contains(&host) {
                return Err(Usage(format!("{host} is not a host of this cluster")).into());
            }

            if address.is_empty() {
                self.external.remove(&host);
            } else {
                let address = external_address(address).ok_or_else(malformed)?;
                self.external.insert(host, address);
            }
        }

        // A client must reach each leader under an address of its own.
        let mut taken = BTreeSet::new();
        for (_, host) in self.nodes().filter(|_| !self.external.is_empty()) {
            let address = self.external.get(host);
            if address.is_none() || !taken.insert(address) {
                return Err(Usage(format!(
                    "{host} needs an external name or port of its own, because clients connect to \
                     every node; add --external {host}=NAME:PORT"
                ))
                .into());
            }
        }
        Ok(())
    }

    fn choose_services(&mut self, values: &[&str]) -> Result<(), Usage> {
        let names: Vec<&str> = values.iter().flat_map(|list| list.split(',')).collect();
        let is_known = |name: &str| {
            matches!(name, "all" | "none") || SERVICE_PORTS.iter().any(|(known, _)| *known == name)
        };
        if let Some(name) = names.iter().find(|name| !is_known(name)) {
            return Err(Usage(format!(
                "--with takes schema-registry, connect, sql, ui, all or none, not '{}'",
                name.escape_debug()
            )));
        }

        if !names.is_empty() {
            self.services = SERVICE_PORTS
                .iter()
                .filter(|(name, _)| names.contains(name) || names.contains(&"all"))
                .map(|&(name, port)| (name.to_owned(), port))
                .collect();
        }
        Ok(())
    }

    fn choose_locations(&mut self, request: &Request<'_>) -> Result<(), Usage> {
        let moved = |flag: &str, old: &str| {
            Usage(format!(
                "the cluster keeps its data in {old}, so {flag} cannot change; for a new cluster, \
                 choose a new DIR"
            ))
        };
        if let Some(dir) = request.config_dir {
            self.config_dir = plain_path(dir)?;
        }
        if let Some(dir) = request.data_dir
            && plain_path(dir)? != self.data_dir
        {
            return Err(moved("--data-dir", &self.data_dir));
        }

        let Some(url) = request.remote else {
            return Ok(());
        };
        let url = match url.split_once("://") {
            Some(("s3" | "gs" | "az", name)) if !name.is_empty() => url.to_owned(),
            _ => plain_path(url.trim_start_matches("file://")).map_err(|usage| {
                Usage(format!(
                    "{}, or s3://, gs:// or az://BUCKET/PREFIX",
                    usage.0
                ))
            })?,
        };
        // The options after `?` say how to reach the bucket, and may change.
        if let Some(old) = &self.remote
            && old.split('?').next() != url.split('?').next()
        {
            return Err(moved("--remote", old));
        }
        self.remote = Some(url);
        Ok(())
    }
}

/// Parses `NAME` or `NAME:PORT`.
fn external_address(text: &str) -> Option<(String, u16)> {
    let (name, port) = match validate_host_name(text) {
        Ok(name) => (name, EXTERNAL_PORT),
        Err(_) => {
            let (name, port) = split_host_port(text, BracketMode::Any)?;
            (validate_host_name(name).ok()?, port.parse().ok()?)
        }
    };

    (port != 0 && !name.starts_with('*')).then_some((name, port))
}

fn new_id() -> String {
    Uuid::random(&mut Random::from_entropy()).to_string()
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Accepts only paths that need no escapes in a properties file, a unit or a shell script.
fn plain_path(path: &str) -> Result<String, Usage> {
    let trimmed = path.trim_end_matches('/');
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    if trimmed.starts_with('/') && trimmed.chars().all(is_plain) {
        return Ok(trimmed.to_owned());
    }
    Err(Usage(format!(
        "cannot use '{}' on the machines; give an absolute path of letters, digits and . _ -",
        path.escape_debug()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn setting(key: &str, value: &str) -> Request<'static> {
        Request {
            settings: [(key.to_owned(), value.to_owned())].into(),
            ..Request::default()
        }
    }

    fn first_run() -> Plan {
        let mut plan = Plan::new(None).expect("a plan");
        let request = Request {
            hosts: &words("Kafka-1. 10.0.0.2 [fd00:0::3]"),
            services: vec!["sql,connect"],
            remote: Some("s3://b/p"),
            days: Some(9),
            ..setting("log.retention.hours", "1")
        };
        plan.apply(request).expect("valid");
        plan
    }

    #[test]
    fn a_later_run_changes_only_what_it_names() {
        let mut plan = first_run();
        let json = |plan: &Plan| serde_json::to_value(plan).expect("JSON");
        let mut expected = json(&plan);
        plan.apply(Request::default()).expect("valid");
        assert_eq!(json(&plan), expected);

        let request = Request {
            hosts: &words("kafka-4 fd00::3 kafka-1 10.0.0.2"),
            services: vec!["none"],
            remote: Some("s3://b/p?region=r"),
            ..setting("log.retention.hours", "")
        };
        plan.apply(request).expect("valid");
        expected["hosts"] = words("kafka-1 10.0.0.2 fd00::3 kafka-4").into();
        expected["services"] = serde_json::json!([]);
        expected["settings"] = serde_json::json!({"log.retention.hours": ""});
        expected["remote"] = "s3://b/p?region=r".into();
        assert_eq!(json(&plan), expected);

        let request = Request {
            wants_new_id: true,
            ..Request::default()
        };
        plan.apply(request).expect("valid");
        assert_ne!(expected["clusterId"], plan.cluster_id.as_str());
    }

    #[test]
    fn a_later_run_cannot_move_the_data_or_change_an_identity() {
        let data_dir = Request {
            data_dir: Some("/srv/kafka"),
            ..Request::default()
        };
        let remote = Request {
            remote: Some("s3://b/other"),
            ..Request::default()
        };
        for (request, cause) in [
            (data_dir, "--data-dir cannot change"),
            (remote, "--remote cannot change"),
            (setting("node.id", "7"), "cannot be set for all nodes"),
            (setting("a\nb", "7"), "cannot be set for all nodes"),
        ] {
            let error = first_run().apply(request).expect_err("rejected");
            assert!(error.to_string().contains(cause), "{error}");
        }
    }

    #[test]
    fn a_corrected_host_is_not_added_beside_the_mistyped_one() {
        let apply = |hosts: &str, removed: &[&str]| -> anyhow::Result<Vec<String>> {
            let mut plan = first_run();
            plan.hosts.push("kafak-4".to_owned());
            plan.apply(Request {
                hosts: &words(hosts),
                removed_hosts: removed.to_vec(),
                ..Request::default()
            })?;
            Ok(plan
                .nodes()
                .map(|(id, host)| format!("{id}={host}"))
                .collect())
        };
        let error = |hosts: &str, removed: &[&str]| {
            apply(hosts, removed).expect_err("rejected").to_string()
        };

        let all = "kafka-1 10.0.0.2 fd00::3 kafka-4";
        assert!(
            error("kafka-1 10.0.0.20 fd00::3", &[]).contains("lacks 10.0.0.2, which is node 2")
        );
        assert!(error(all, &[]).contains("use --remove-host"));
        assert!(error("kafka-4", &["kafka-1"]).contains("cannot be removed"));
        assert!(error("kafka-4", &["other"]).contains("is not a host of this cluster"));
        assert_eq!(apply(all, &["Kafak-4"]).expect("valid")[3..], ["5=kafka-4"]);
        assert_eq!(apply("kafka-1", &[]).expect("valid").len(), 4);
    }

    #[test]
    fn each_node_or_none_has_an_external_address_of_its_own() {
        let apply = |plan: &mut Plan, hosts: &[String], external: &'static str| {
            let request = Request {
                hosts,
                external: external.split_whitespace().collect(),
                ..Request::default()
            };
            plan.apply(request).map_err(|error| error.to_string())
        };

        let mut plan = first_run();
        let all = "Kafka-1=nat:19092 10.0.0.2=NAT [fd00::3]=[2001:db8::3]:443";
        apply(&mut plan, &[], all).expect("valid");
        let addresses = plan.external.values();
        let addresses = Vec::from_iter(addresses.map(|(name, port)| (name.as_str(), *port)));
        assert_eq!(
            addresses,
            [("nat", 9094), ("2001:db8::3", 443), ("nat", 19092)]
        );

        for (external, cause) in [
            ("kafka-1", "takes HOST=NAME"),
            ("kafka-1=a:0", "takes HOST=NAME"),
            ("kafka-1=a:65536", "takes HOST=NAME"),
            ("kafka-1=0.0.0.0:1", "takes HOST=NAME"),
            ("kafka-1=a,b", "takes HOST=NAME"),
            ("other=a", "not a host of this cluster"),
            ("kafka-1=nat", "name or port of its own"),
            ("kafka-1=", "add --external kafka-1="),
        ] {
            let error = apply(&mut plan.clone(), &[], external).expect_err(external);
            assert!(error.contains(cause), "{external}: {error}");
        }
        let error = apply(&mut plan.clone(), &words("kafka-4"), "").expect_err("it has none");
        assert!(error.contains("add --external kafka-4="), "{error}");

        apply(&mut plan, &[], "kafka-1= 10.0.0.2= fd00::3=").expect("valid");
        assert!(plan.external.is_empty());
    }

    #[test]
    fn a_cluster_needs_three_different_machines() {
        for (hosts, cause) in [
            ("a b", "needs three hosts"),
            ("a b A", "name each machine once"),
            ("a b *.c", "without wildcards"),
            ("a b c:9092", "without a port"),
            ("a b ../c", "is not a host"),
            ("a b localhost", "loopback"),
        ] {
            let request = Request {
                hosts: &words(hosts),
                ..Request::default()
            };
            let mut plan = Plan::new(None).expect("a plan");
            let error = plan.apply(request).expect_err("rejected");
            assert!(error.to_string().contains(cause), "{hosts}: {error}");
        }
    }
}
