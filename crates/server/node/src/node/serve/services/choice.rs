//! Parses `--with` and `ottla.services`: the selected services, their listen addresses and their
//! properties.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, Command};
use ottla_control_plane::config::SERVICES;
use ottla_service::colocated::{ColocatedService, NOT_BUILT};
use ottla_service::rest_config::keys::Keys;
use ottla_service::rest_config::securing;
use ottla_service::{ports, variables};
use ottla_wire::common::properties::PropertiesFile;

use crate::node::serve::own_registry;

/// Adds the `--with` option to `serve`. It is hidden in a build without services.
pub(in crate::node::serve) fn add_option(serve: Command, known: &[ColocatedService]) -> Command {
    let help = format!(
        "Also run services: {}, or all. Use NAME=PORT or NAME=HOST:PORT to set an address, and \
         --override NAME.KEY=VALUE to set a property. With all, a service picks a free port if its \
         default port is in use",
        names(known)
    );
    serve.arg(
        Arg::new("with")
            .long("with")
            .value_name("SERVICES")
            .help(help)
            .hide(known.is_empty())
            .action(ArgAction::Append)
            .value_delimiter(','),
    )
}

fn names(known: &[ColocatedService]) -> String {
    known
        .iter()
        .map(|colocated| colocated.name)
        .collect::<Vec<_>>()
        .join(", ")
}

#[derive(Clone, Debug)]
pub(in crate::node::serve) struct ChosenService {
    pub(super) colocated: ColocatedService,
    /// The listen address, as `HOST:PORT`.
    listen: String,
    /// Whether the service was requested by name, rather than through `all`.
    is_named: bool,
    /// Whether `ottla.services` lists the service.
    pub(super) is_listed: bool,
    pub(super) properties: BTreeMap<String, String>,
}

/// Parses the selected services, and moves their properties out of `overrides`. A service uses the
/// node's host unless it is localhost-only, and an ephemeral port if the node does.
pub(in crate::node::serve) fn choose(
    known: &[ColocatedService],
    words: &[String],
    listen: &str,
    overrides: &mut Vec<(String, String)>,
) -> Result<Vec<ChosenService>, String> {
    if known.is_empty() && !words.is_empty() {
        return Err(format!("--with: {NOT_BUILT}"));
    }

    // The address given for each selected service. It is empty for the default.
    let mut addresses: BTreeMap<&str, &str> = BTreeMap::new();
    for word in words {
        let (name, address) = word.split_once('=').unwrap_or((word, ""));
        if name == "all" && address.is_empty() {
            for colocated in known.iter().filter(|colocated| colocated.is_in_all) {
                addresses.entry(colocated.name).or_default();
            }
        } else if known.iter().any(|colocated| colocated.name == name) {
            addresses.insert(name, address);
        } else {
            return Err(format!(
                "--with takes {} or all, not '{word}'",
                names(known)
            ));
        }
    }

    let mut chosen = Vec::new();
    for colocated in known {
        let Some(&address) = addresses.get(colocated.name) else {
            continue;
        };
        let listen = listen_address(colocated, address, listen)?;

        let prefix = format!("{}.", colocated.name);
        let own = overrides.extract_if(.., |(key, _)| key.starts_with(&prefix));
        let properties = own
            .map(|(key, value)| (key[prefix.len()..].to_owned(), value))
            .collect();
        let is_named = words
            .iter()
            .any(|word| word.split('=').next() == Some(colocated.name));
        chosen.push(ChosenService {
            colocated: *colocated,
            listen,
            is_named,
            is_listed: false,
            properties,
        });
    }

    Ok(chosen)
}

/// Completes the address `given` for a service to `HOST:PORT`, based on the node's address.
fn listen_address(
    service: &ColocatedService,
    given: &str,
    node_address: &str,
) -> Result<String, String> {
    let (node_host, node_port) = node_address.rsplit_once(':').unwrap_or(("localhost", ""));
    let is_loopback = node_host.starts_with("127.") || node_host == "[::1]";
    let host = match node_host {
        _ if service.stays_on_localhost && !is_loopback => "localhost",
        "*" => "",
        host => host,
    };

    let address = match given {
        "" if node_port == "0" => format!("{host}:0"),
        "" => format!("{host}:{}", service.default_port),
        port if !port.contains(':') => format!("{host}:{port}"),
        address => address.to_owned(),
    };

    let port = address.rsplit(':').next().unwrap_or_default();
    if address.contains("://") || port.parse::<u16>().is_err() {
        return Err(format!(
            "--with {}={given}: expected PORT or HOST:PORT",
            service.name
        ));
    }
    Ok(address)
}

/// Adds the services of `ottla.services` to those of `--with`. If `--with` names one of them, its
/// address applies.
pub(in crate::node::serve) fn add_listed(
    known: &[ColocatedService],
    chosen: &mut Vec<ChosenService>,
    listen: &str,
    properties: &BTreeMap<String, String>,
) -> anyhow::Result<()> {
    let words = Keys(properties.clone()).list(SERVICES).unwrap_or_default();
    let listed = choose(known, &words, listen, &mut Vec::new())
        .map_err(|problem| anyhow::anyhow!(problem.replacen("--with", SERVICES, 1)))?;

    for mut service in listed {
        let name = service.colocated.name;
        if let Some(given) = chosen
            .extract_if(.., |other| other.colocated.name == name)
            .next()
        {
            if given.is_named {
                service = given;
            } else {
                service.properties = given.properties;
            }
        }
        service.is_listed = true;
        chosen.push(service);
    }

    chosen.sort_by_key(|service| {
        known
            .iter()
            .position(|colocated| colocated.name == service.colocated.name)
    });
    Ok(())
}

pub(in crate::node::serve) fn has_registry(chosen: &[ChosenService]) -> bool {
    chosen
        .iter()
        .any(|service| service.colocated.name == own_registry::SERVICE)
}

impl ChosenService {
    /// Returns whether the user has set a key that contains one of `parts`: as a property, or in
    /// the service's environment variables or Java options.
    pub(super) fn sets(&self, parts: &[&str], in_container: bool) -> bool {
        // The variables have the prefixes of Confluent's images, such as `KSQL_`.
        let prefix = self.colocated.name.replace('-', "_").replace("sql", "ksql") + "_";
        let variables = variables::properties(&prefix.to_uppercase());
        let options = self
            .colocated
            .java_options
            .and_then(|name| std::env::var(name).ok());

        self.properties
            .keys()
            .chain(variables.keys().filter(|_| in_container))
            .chain(&options)
            .any(|text| parts.iter().any(|part| text.contains(part)))
    }

    /// Returns the service's listen address, plus its default port if that port was already in use.
    pub(super) fn free_address(&self, in_container: bool) -> (String, Option<&str>) {
        let Some((host, port)) = self.listen.rsplit_once(':').filter(|_| !self.is_named) else {
            return (self.listen.clone(), None);
        };
        let is_taken = |port| ports::is_in_use(host.trim_matches(['[', ']']), port);
        let has_own_port =
            self.properties.contains_key("listeners") || self.properties.contains_key("port");
        let taken = (!has_own_port && port.parse().is_ok_and(is_taken)).then_some(port);

        // In a container, "localhost" binds all addresses, which `--with all` must not imply.
        let host = if in_container && self.colocated.stays_on_localhost && host == "localhost" {
            "127.0.0.1"
        } else {
            host
        };
        let port = if taken.is_some() { "0" } else { port };
        (format!("{host}:{port}"), taken)
    }
}

/// Moves a service's settings from the node's properties file to the service. Unless
/// `ottla.services` lists it, only its security settings apply: earlier releases ignored the
/// others, and changing e.g. `connect.group.id` would orphan its stored state.
pub(in crate::node::serve) fn take_from_file(
    chosen: &mut [ChosenService],
    file: &mut PropertiesFile,
) -> anyhow::Result<()> {
    for service in chosen {
        let prefix = format!("{}.", service.colocated.name);
        let mut own = BTreeMap::new();
        let mut ignored = Vec::new();
        for (key, value) in file
            .properties
            .extract_if(.., |key, _| key.starts_with(&prefix))
        {
            let short = &key[prefix.len()..];
            if service.is_listed
                || securing::is_security_key(short)
                || short.starts_with("config.providers")
            {
                own.insert(short.to_owned(), value);
            } else {
                ignored.push(key);
            }
        }

        // Reject near-miss prefixes: a misspelled security key would only warn and leave the port
        // unsecured.
        let similar_names = [
            service.colocated.name.replace('-', "."),
            service.colocated.name.replace("sql", "ksql"),
        ];
        for key in file.properties.keys() {
            let suffix = similar_names.iter().find_map(|name| key.strip_prefix(name));
            if let Some(rest) = suffix.and_then(|suffix| suffix.strip_prefix(".authentication.")) {
                anyhow::bail!("{key} would secure nothing; write {prefix}authentication.{rest}");
            }
        }

        if !ignored.is_empty() {
            file.warnings.push(format!(
                "{}: no effect in the node's file; set each with --override KEY=VALUE, or list the \
                 service in {SERVICES}",
                ignored.join(", ")
            ));
        }

        securing::overlay(&mut own, std::mem::take(&mut service.properties))?;
        service.properties = own;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [ColocatedService; 1] = [ColocatedService {
        name: "one",
        default_port: 81,
        stays_on_localhost: false,
        is_in_all: true,
        is_parallel: false,
        java_options: None,
        start: |_| Box::pin(async { Err(String::new()) }),
    }];

    fn listen_addresses(words: &[&str], listen: &str) -> Result<Vec<String>, String> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        Ok(choose(&KNOWN, &words, listen, &mut Vec::new())?
            .into_iter()
            .map(|chosen| chosen.listen)
            .collect())
    }

    #[test]
    fn a_service_listens_on_the_nodes_host_by_default() {
        assert_eq!(
            listen_addresses(&["all"], "localhost:9092"),
            Ok(vec!["localhost:81".to_owned()])
        );
        assert_eq!(
            listen_addresses(&["one"], "[::1]:0"),
            Ok(vec!["[::1]:0".to_owned()])
        );
        assert_eq!(
            listen_addresses(&["one=7", "all"], ":9092"),
            Ok(vec![":7".to_owned()])
        );
        assert_eq!(
            listen_addresses(&["one=a:7"], ":0"),
            Ok(vec!["a:7".to_owned()])
        );
        assert_eq!(
            listen_addresses(&["two"], ":0"),
            Err("--with takes one or all, not 'two'".to_owned())
        );
        assert!(listen_addresses(&["one=x"], ":0").is_err());
    }

    #[test]
    fn a_listed_service_takes_all_its_keys_and_yields_only_to_a_named_address() {
        for (with, listen) in [
            (None, ":7"),
            (Some("all"), ":7"),
            (Some("one=8"), "localhost:8"),
        ] {
            let mut file = PropertiesFile::default();
            for (key, value) in [(SERVICES, " one=:7"), ("one.group.id", "g")] {
                file.properties.insert(key.to_owned(), value.to_owned());
            }
            let words = Vec::from_iter(with.map(str::to_owned));
            let mut chosen = choose(&KNOWN, &words, "localhost:1", &mut Vec::new()).unwrap();

            add_listed(&KNOWN, &mut chosen, "localhost:1", &file.properties).unwrap();
            take_from_file(&mut chosen, &mut file).unwrap();

            assert_eq!(chosen.len(), 1);
            assert_eq!(chosen[0].listen, listen);
            assert_eq!(chosen[0].properties["group.id"], "g");
        }
    }

    #[test]
    fn only_services_from_all_fall_back_to_a_free_port_or_container_loopback() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = taken.local_addr().expect("bound").port();
        let known = [ColocatedService {
            default_port: port,
            stays_on_localhost: true,
            ..KNOWN[0]
        }];
        let place = |words: &str, in_container| {
            let words: Vec<String> = words.split(',').map(str::to_owned).collect();
            let chosen = choose(&known, &words, "0.0.0.0:9092", &mut Vec::new())
                .expect("valid")
                .remove(0);
            let (listen, taken) = chosen.free_address(in_container);
            (listen, taken.is_some())
        };
        assert_eq!(place("all", false), ("localhost:0".to_owned(), true));
        assert_eq!(place("all", true), ("127.0.0.1:0".to_owned(), true));
        assert_eq!(place("all,one", true), (format!("localhost:{port}"), false));
    }

    #[test]
    fn a_local_service_runs_only_by_name_and_leaves_localhost_only_if_its_host_is_named() {
        let local = [ColocatedService {
            stays_on_localhost: true,
            is_in_all: false,
            ..KNOWN[0]
        }];
        let listen = |word: &str| {
            choose(&local, &[word.to_owned()], "0.0.0.0:9092", &mut Vec::new())
                .expect("valid")
                .remove(0)
                .listen
        };
        assert_eq!(
            ["one", "one=7", "one=0.0.0.0:7"].map(listen),
            ["localhost:81", "localhost:7", "0.0.0.0:7"]
        );
        assert!(
            choose(&local, &["all".to_owned()], "0.0.0.0:9092", &mut Vec::new())
                .expect("valid")
                .is_empty()
        );
    }
}
