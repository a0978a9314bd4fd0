//! `ottla serve --with NAME`: the services that run in the same process as the node. They start
//! when it is ready, and stop before it does.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::net::TcpListener;

use anyhow::{Context, anyhow, bail};
use clap::{Arg, ArgAction, Command};
use ottla_security::certificates::{ADMIN, Directory};
use ottla_security::jaas;
use ottla_security::secret::Secret;
use ottla_service::companion::{Companion, Running, Security, Surroundings};

use crate::common::properties;
use crate::metadata::config::container::IN_CONTAINER;

/// Returns `serve` with the option `--with`, if there is a service to choose.
pub(super) fn add_option(serve: Command, known: &[Companion]) -> Command {
    if known.is_empty() {
        return serve;
    }
    let help = format!(
        "Also run these services: {}, or all. NAME=PORT or NAME=HOST:PORT says where one listens, and --override NAME.KEY=VALUE sets \
         its properties. A service that only all asks for takes a free port if its own is taken",
        names(known)
    );
    serve.arg(Arg::new("with").long("with").value_name("SERVICES").help(help).action(ArgAction::Append).value_delimiter(','))
}

fn names(known: &[Companion]) -> String {
    known.iter().map(|companion| companion.name).collect::<Vec<_>>().join(", ")
}

fn of_all(known: &[Companion]) -> Vec<Companion> {
    known.iter().filter(|companion| companion.is_in_all).copied().collect()
}

/// A service that the command line asks for.
#[derive(Debug)]
pub(super) struct Chosen {
    companion: Companion,
    /// `HOST:PORT`.
    listen: String,
    /// Whether the command line has its name, and not only `all`.
    is_named: bool,
    properties: BTreeMap<String, String>,
}

/// Returns the services that `words` name, and takes their properties out of `overrides`. A service
/// listens on the host of `listen` unless it is local, and on a free port if the node does.
pub(super) fn choose(
    known: &[Companion],
    words: &[String],
    listen: &str,
    overrides: &mut Vec<(String, String)>,
) -> Result<Vec<Chosen>, String> {
    let (host, node_port) = listen.rsplit_once(':').unwrap_or(("localhost", ""));
    let host = if host == "*" { "" } else { host };
    let mut places: BTreeMap<&str, &str> = BTreeMap::new();
    for word in words {
        match word.split_once('=').unwrap_or((word.as_str(), "")) {
            ("all", "") => of_all(known).iter().for_each(|companion| _ = places.entry(companion.name).or_default()),
            (name, place) if known.iter().any(|companion| companion.name == name) => _ = places.insert(name, place),
            _ => return Err(format!("--with takes {} or all, not '{word}'", names(known))),
        }
    }
    let mut chosen = Vec::new();
    for companion in known {
        let Some(&place) = places.get(companion.name) else { continue };
        let host = if companion.stays_on_localhost && !host.starts_with("127.") && host != "[::1]" { "localhost" } else { host };
        let listen = match place {
            "" => format!("{host}:{}", if node_port == "0" { 0 } else { companion.default_port }),
            port if !port.contains(':') => format!("{host}:{port}"),
            address => address.to_owned(),
        };
        if listen.contains("://") || listen.rsplit(':').next().is_none_or(|port| port.parse::<u16>().is_err()) {
            return Err(format!("--with {}={place}: expected PORT or HOST:PORT", companion.name));
        }
        let prefix = format!("{}.", companion.name);
        let own = overrides.extract_if(.., |(key, _)| key.starts_with(&prefix));
        let properties = own.map(|(key, value)| (key[prefix.len()..].to_owned(), value)).collect();
        let is_named = words.iter().any(|word| word.split('=').next() == Some(companion.name));
        chosen.push(Chosen { companion: *companion, listen, is_named, properties });
    }
    Ok(chosen)
}

impl Chosen {
    /// Returns where the service listens, and the port that it leaves to another program.
    fn place(&self, in_container: bool) -> (String, Option<&str>) {
        let Some((host, port)) = self.listen.rsplit_once(':').filter(|_| !self.is_named) else { return (self.listen.clone(), None) };
        let addresses: &[&str] = match host {
            "" => &["0.0.0.0"],
            "localhost" => &["127.0.0.1", "[::1]"],
            host => &[host],
        };
        let is_taken = |host: &&str| TcpListener::bind(format!("{host}:{port}")).is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
        let has_own_port = self.properties.contains_key("listeners") || self.properties.contains_key("port");
        let taken = (!has_own_port && addresses.iter().any(is_taken)).then_some(port);
        // In a container a service takes "localhost" for all addresses. Only its name may ask for that.
        let host = if in_container && self.companion.stays_on_localhost && host == "localhost" { "127.0.0.1" } else { host };
        (format!("{host}:{}", if taken.is_some() { "0" } else { port }), taken)
    }
}

/// The services that run.
#[derive(Default)]
pub(super) struct Companions(Vec<Running>);

impl Companions {
    /// Starts the services in their order. `certificates` are those of `--secure`.
    pub(super) async fn start(
        &mut self,
        chosen: &[Chosen],
        bootstrap_servers: &str,
        certificates: Option<&Directory>,
    ) -> anyhow::Result<()> {
        let mut siblings = BTreeMap::new();
        let in_container = std::env::var_os(IN_CONTAINER).is_some();
        for service @ Chosen { companion, properties, .. } in chosen {
            let (listen, taken) = service.place(in_container);
            let surroundings = Surroundings {
                bootstrap_servers: bootstrap_servers.to_owned(),
                listen,
                security: certificates.map(security).transpose()?,
                properties: properties.clone(),
                in_container,
                siblings: siblings.clone(),
            };
            let mut running = (companion.start)(surroundings).await.map_err(|problem| anyhow!("{}: {problem}", companion.name))?;
            if let Some(port) = taken {
                running.ready += &format!(" (a free port, because {port} is taken)");
            }
            siblings.insert(companion.name, running.url.clone());
            self.0.push(running);
        }
        Ok(())
    }

    pub(super) fn print_ready(&self) {
        for running in &self.0 {
            let _ = writeln!(std::io::stdout(), "{}", running.ready);
        }
    }

    pub(super) async fn stop(self) {
        for running in self.0.into_iter().rev() {
            running.stop.await;
        }
    }
}

/// A service has the node's certificate. It acts as the administrator, so it admits only that user.
fn security(directory: &Directory) -> anyhow::Result<Security> {
    let file = directory.user_folder(ADMIN).join("client.properties");
    let bytes = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let client = properties::read(&bytes)?.properties;
    let login = client.get("sasl.jaas.config").and_then(|text| jaas::parse_property(text).ok());
    let Some(password) = login.as_ref().and_then(|login| login.text("password")) else { bail!("{} has no password", file.display()) };
    let mut tls = properties::parse(&directory.node_security())?;
    tls.retain(|key, _| key.starts_with("ssl.keystore.") || key.starts_with("ssl.truststore."));
    Ok(Security { client, tls, user: ADMIN.to_owned(), password: Secret::new(password) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [Companion; 1] = [Companion {
        name: "one",
        default_port: 81,
        stays_on_localhost: false,
        is_in_all: true,
        start: |_| Box::pin(async { Err(String::new()) }),
    }];

    fn listens(words: &[&str], listen: &str) -> Result<Vec<String>, String> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        Ok(choose(&KNOWN, &words, listen, &mut Vec::new())?.into_iter().map(|chosen| chosen.listen).collect())
    }

    #[test]
    fn a_service_listens_beside_the_node_unless_it_is_told_where() {
        assert_eq!(listens(&["all"], "localhost:9092"), Ok(vec!["localhost:81".to_owned()]));
        assert_eq!(listens(&["one"], "[::1]:0"), Ok(vec!["[::1]:0".to_owned()]));
        assert_eq!(listens(&["one=7", "all"], ":9092"), Ok(vec![":7".to_owned()]));
        assert_eq!(listens(&["one=a:7"], ":0"), Ok(vec!["a:7".to_owned()]));
        assert_eq!(listens(&["two"], ":0"), Err("--with takes one or all, not 'two'".to_owned()));
        assert!(listens(&["one=x"], ":0").is_err());
    }

    #[test]
    fn only_a_service_without_a_name_leaves_a_taken_port_or_keeps_to_a_containers_loopback() {
        let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = taken.local_addr().expect("bound").port();
        let known = [Companion { default_port: port, stays_on_localhost: true, ..KNOWN[0] }];
        let place = |words: &str, in_container| {
            let words: Vec<String> = words.split(',').map(str::to_owned).collect();
            let chosen = choose(&known, &words, "0.0.0.0:9092", &mut Vec::new()).expect("valid").remove(0);
            let (listen, taken) = chosen.place(in_container);
            (listen, taken.is_some())
        };
        assert_eq!(place("all", false), ("localhost:0".to_owned(), true));
        assert_eq!(place("all", true), ("127.0.0.1:0".to_owned(), true));
        assert_eq!(place("all,one", true), (format!("localhost:{port}"), false));
    }

    #[test]
    fn a_local_service_runs_only_by_name_and_leaves_localhost_only_if_its_host_is_named() {
        let local = [Companion { stays_on_localhost: true, is_in_all: false, ..KNOWN[0] }];
        let listen = |word: &str| choose(&local, &[word.to_owned()], "0.0.0.0:9092", &mut Vec::new()).expect("valid").remove(0).listen;
        assert_eq!(["one", "one=7", "one=0.0.0.0:7"].map(listen), ["localhost:81", "localhost:7", "0.0.0.0:7"]);
        assert!(choose(&local, &["all".to_owned()], "0.0.0.0:9092", &mut Vec::new()).expect("valid").is_empty());
    }
}
