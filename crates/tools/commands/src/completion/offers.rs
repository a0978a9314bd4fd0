//! Produces the completion candidates for each [`Kind`].

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, is_separator};

use clap::Arg;
use ottla_admin_tools::{acls, configs, get_offsets, run_class};
use ottla_cli::profile::{self, Profiles};
use ottla_cli::session::Session;
use ottla_log::metadata::features::MetadataVersion;
use ottla_record_tools::console_consumer::{deserializer, formatter};

use super::answer::{Candidate, Candidates, Completion};
use super::call::Invocation;
use super::cluster::{self, NameKind};
use super::kinds::{self, Kind, PropertyScope};
use super::properties;
use crate::{schemas, short};

/// Completes the last item of a comma-separated list.
pub(super) fn complete_list_item<'a>(
    session: &Session,
    call: &Invocation,
    kind: Kind,
    arg: Option<&Arg>,
    value: &'a str,
) -> Option<Completion<'a>> {
    // Ignore commas inside brackets, as in `cleanup.policy=[compact,delete]`.
    let end = value
        .rfind("=[")
        .filter(|at| !value[*at..].contains(']'))
        .unwrap_or(value.len());
    let (earlier, item) = value.split_at(value[..end].rfind(',').map_or(0, |comma| comma + 1));

    let mut answer = match kind {
        // Complete paths here, because the shell would treat the whole list as one path.
        Kind::Files if !earlier.is_empty() => Completion {
            typed: item,
            offers: Candidates::Names(paths(item, &[""])),
        },
        _ => complete_value(session, call, kind, arg, item)?,
    };

    if let Candidates::Names(offers) = &mut answer.offers
        && answer.typed == item
    {
        // Do not offer what the list already has.
        let listed = earlier
            .split_terminator(',')
            .filter_map(|item| item.split('=').next())
            .collect::<BTreeSet<_>>();
        offers.retain(|offer| !listed.contains(offer.text.trim_end_matches('=')));
    }

    Some(answer)
}

/// Completes the prefix `typed`. Returns `None` if that needs a cluster and the line selects none.
pub(super) fn complete_value<'a>(
    session: &Session,
    call: &Invocation,
    kind: Kind,
    arg: Option<&Arg>,
    mut typed: &'a str,
) -> Option<Completion<'a>> {
    let of_cluster =
        |names: NameKind, owner: &str| cluster::names(session, call.address(), names, owner);
    let of_registry = |subject: Option<&str>| {
        cluster::registry_names(session, call.address(), call.program == "schemas", subject)
    };
    let versions = |flag: &str| {
        call.subject(flag)
            .map(|subject| of_registry(Some(&subject)))
            .unwrap_or_default()
    };
    let answer = |typed: &'a str, offers: Vec<Candidate>| {
        Some(Completion {
            typed,
            offers: Candidates::Names(offers),
        })
    };

    let names: Vec<String> = match kind {
        Kind::Free => Vec::new(),
        Kind::Files => {
            return Some(Completion {
                typed,
                offers: Candidates::Files,
            });
        }
        Kind::VersionsOrFiles if typed.contains(is_separator) => {
            return Some(Completion {
                typed,
                offers: Candidates::Files,
            });
        }
        Kind::VersionsOrFiles => {
            return answer(
                typed,
                versions("subject")
                    .into_iter()
                    .map(Candidate::new)
                    .chain(paths(typed, SCHEMA_FILES))
                    .collect(),
            );
        }
        Kind::Folders => {
            return Some(Completion {
                typed,
                offers: Candidates::Folders,
            });
        }
        Kind::Choices => {
            let choices = arg?.get_possible_values();
            choices
                .iter()
                .filter(|value| !value.is_hide_set())
                .map(|value| value.get_name().to_owned())
                .collect()
        }
        Kind::Words(words) => to_strings(words.iter().copied()),
        Kind::Cluster(names) => of_cluster(names, "")?,
        Kind::Partitions => of_cluster(NameKind::Partitions, call.value("topic")?)?,
        Kind::TopicsWithPartitions => match typed.split_once(':') {
            Some((topic, partitions)) => {
                typed = partitions.rsplit(',').next().unwrap_or_default();
                of_cluster(NameKind::Partitions, topic)?
            }
            None => of_cluster(NameKind::Topics, "")?,
        },
        Kind::Profiles => profile::names(session),
        Kind::Addresses(property) => addresses(session, property),
        Kind::Subjects => of_registry(None),
        Kind::Versions(flag) => versions(flag),
        Kind::References => {
            typed = typed.split_once('=')?.1;
            of_registry(None)
        }
        Kind::CertifiedUsers => {
            let users = fs::read_dir(Path::new(call.operands.first()?).join("users")).ok()?;
            users
                .flatten()
                .filter_map(|user| user.file_name().into_string().ok())
                .collect()
        }
        Kind::EntityTypes => distinct(to_strings(configs::TYPE_FLAGS.map(|(_, type_)| type_))),
        Kind::EntityFlags => to_strings(configs::TYPE_FLAGS.map(|(flag, _)| flag)),
        Kind::Entities => of_cluster(kinds::entity_name_kind(call.entity_type()?)?, "")?,
        Kind::ConfigNames => {
            return answer(typed, property_names(session, call, PropertyScope::Entity));
        }
        Kind::Pairs(scope) => return Some(complete_pair(session, call, scope, typed)),
        Kind::States(groups) => to_strings(groups.states().iter().map(|state| state.name())),
        Kind::Operations => acls::operation_names(),
        Kind::OperationsAndRoles => acls::operation_names()
            .iter()
            .map(|name| name.to_lowercase())
            .chain(to_strings(short::ROLES.map(|(role, _)| role)))
            .collect(),
        Kind::AclUsers { .. } if typed.contains(':') => of_cluster(NameKind::Principals, "")?,
        Kind::AclUsers { or_resource_types } => {
            let types = to_strings(
                short::RESOURCE_TYPES
                    .into_iter()
                    .filter(|_| or_resource_types),
            );
            [of_cluster(NameKind::Users, "").unwrap_or_default(), types].concat()
        }
        Kind::Releases => to_strings(MetadataVersion::all().map(|(_, name)| name)),
        Kind::Formatters => properties::parse_help_list(&formatter::names()),
        Kind::Deserializers if typed.starts_with(char::is_uppercase) => {
            properties::parse_help_list(&deserializer::names())
        }
        Kind::Deserializers => properties::parse_help_list(
            &deserializer::names()
                .replace("Deserializer", "")
                .to_lowercase(),
        ),
        Kind::OffsetSpecs => to_strings(get_offsets::TIME_KEYWORDS.iter().map(|(word, ..)| *word)),
        Kind::SchemaActions => to_strings(schemas::ACTIONS.iter().map(|action| action.name)),
        Kind::ConnectActions => return answer(typed, connect_actions(call, typed)),
        Kind::Classes => to_strings(run_class::CLASSES.iter().map(|(_, class, _)| *class)),
    };

    answer(typed, names.into_iter().map(Candidate::new).collect())
}

/// Completes the name or the value of `NAME=VALUE`.
fn complete_pair<'a>(
    session: &Session,
    call: &Invocation,
    scope: PropertyScope,
    typed: &'a str,
) -> Completion<'a> {
    let Some((name, value)) = typed.split_once('=') else {
        let mut names = property_names(session, call, scope);

        // `kafka-features disable` takes a feature without a level.
        let takes_no_value = matches!(scope, PropertyScope::Features)
            && call.operands.iter().any(|word| word == "disable");
        if !takes_no_value {
            for name in &mut names {
                name.text.push('=');
                name.is_open = true;
            }
        }
        return Completion {
            typed,
            offers: Candidates::Names(names),
        };
    };

    let offer = |text: String| {
        if value.starts_with('[') || text.ends_with(':') {
            Candidate::open(text)
        } else {
            Candidate::new(text)
        }
    };
    let values = properties::values(scope, call.entity_type().unwrap_or("topics"), name);
    Completion {
        typed: value.rsplit(['[', ',']).next().unwrap_or(value),
        offers: Candidates::Names(values.into_iter().map(offer).collect()),
    }
}

/// Returns the actions of `ottla connect`, and the files that it can run.
fn connect_actions(call: &Invocation, typed: &str) -> Vec<Candidate> {
    // The command is defined in another crate, so read its actions from its usage text.
    let usage = call.command.clone().render_usage().to_string();
    let actions = usage.lines().filter_map(|line| {
        let arguments = line.trim().strip_prefix("ottla connect ")?;
        arguments.split(' ').next()
    });

    actions
        .filter(|action| action.starts_with(typed))
        .map(Candidate::new)
        .chain(paths(typed, &[".properties", ".json"]))
        .collect()
}

fn property_names(session: &Session, call: &Invocation, scope: PropertyScope) -> Vec<Candidate> {
    match call.entity_type().unwrap_or("topics") {
        "broker-loggers" => {
            let broker = call.value("broker-logger").or(call.value("entity-name"));
            let loggers = broker.and_then(|broker| {
                cluster::names(session, call.address(), NameKind::Loggers, broker)
            });
            loggers
                .unwrap_or_default()
                .into_iter()
                .map(Candidate::new)
                .collect()
        }
        type_ => properties::names(scope, type_),
    }
}

/// Returns the profiles' addresses under this property, except those that contain credentials.
fn addresses(session: &Session, property: &str) -> Vec<String> {
    let profiles = Profiles::load(session).unwrap_or_default().profiles;
    let lists = profiles
        .values()
        .filter_map(|entry| entry.properties.get(property))
        .filter(|list| !list.contains('@'));
    let local = match property {
        "bootstrap.servers" => Some("localhost:9092"),
        "schema.registry.url" => Some("http://localhost:8081"),
        _ => None,
    };
    distinct(to_strings(
        lists
            .flat_map(|list| list.split(','))
            .map(str::trim)
            .chain(local),
    ))
}

const SCHEMA_FILES: &[&str] = &[".avsc", ".proto", ".json"];

/// Completes the path `typed` with directories, and files that have one of `endings`.
pub(super) fn paths(typed: &str, endings: &[&str]) -> Vec<Candidate> {
    let folder = &typed[..typed.rfind(is_separator).map_or(0, |slash| slash + 1)];
    let entries = fs::read_dir(Path::new(".").join(folder))
        .into_iter()
        .flatten()
        .flatten();

    let offered = entries.filter_map(|entry| {
        let name = entry
            .file_name()
            .into_string()
            .ok()
            .filter(|name| !name.starts_with('.'))?;
        if entry.path().is_dir() {
            return Some(Candidate::open(format!("{folder}{name}/")));
        }
        endings
            .iter()
            .any(|ending| name.ends_with(ending))
            .then(|| Candidate::new(format!("{folder}{name}")))
    });

    offered.collect()
}

fn to_strings<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    names.into_iter().map(str::to_owned).collect()
}

fn distinct(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}
