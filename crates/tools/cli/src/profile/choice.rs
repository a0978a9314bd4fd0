//! Selects the profile that configures a client, and the profiles whose guards (read-only or
//! confirm-first) apply to its cluster.
//!
//! The address comes from the first of these: the command line and its files, `--profile`,
//! `KAFKA_PROFILE` or `KAFKA_BOOTSTRAP_SERVERS` (which must agree), the profile in use, and for
//! ottla's own commands the local broker.
//!
//! Invariant: a profile's credentials are sent only to its own addresses and its cluster's
//! advertised nodes, unless the command line gives both the profile and another address, or remaps
//! one with `--connect-to`. Invariant: a guard applies to its cluster however the address was
//! given, unless another profile for the same cluster is selected.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use ottla_client_core::{CONNECT_TO, CONNECT_TO_OVERRIDES, ChangeGuard, Profile, ProfileChooser};
use ottla_serdes_core as serdes;
use ottla_serdes_core::RegistryUrl;
use ottla_wire::protocol::api_key::ApiKey;
use parking_lot::Mutex;

use super::addresses::{self, Addresses};
use super::clusters::{ClusterCache, ClusterInfo, NON_UNIQUE_CLUSTER_IDS};
use super::store::{Entry, Profiles};
use crate::consent::Consent;
use crate::local_broker::LocalBroker;
use crate::session::Session;
use crate::suggestion::{Suggestions, TypedFlags};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChosenBy {
    Flag,
    Variable,
    Use,
}

pub(crate) struct ChosenProfile<'a> {
    pub(crate) name: &'a str,
    pub(crate) properties: &'a BTreeMap<String, String>,
    pub(crate) by: ChosenBy,
}

/// A profile, with its cluster's cached id and addresses.
#[derive(Clone, Debug)]
struct KnownProfile {
    name: String,
    read_only: bool,
    ask_first: bool,
    properties: BTreeMap<String, String>,
    /// The profile's bootstrap addresses and its cluster's advertised addresses.
    addresses: Addresses,
    cluster_id: Option<String>,
}

impl KnownProfile {
    fn new(
        name: &str,
        entry: &Entry,
        mut properties: BTreeMap<String, String>,
        clusters: &BTreeMap<String, ClusterInfo>,
    ) -> KnownProfile {
        // Ignore `group.id`: a profile selects a cluster, not a consumer group.
        properties.remove("group.id");
        let own = addresses::from_properties(&properties).unwrap_or_default();
        let seen = clusters
            .get(&cluster_cache_key(&properties))
            .cloned()
            .unwrap_or_default();
        let addresses = Addresses::parse(&format!("{own},{}", seen.nodes.join(",")));
        KnownProfile {
            name: name.to_owned(),
            read_only: entry.read_only,
            ask_first: entry.ask_first,
            properties,
            addresses,
            cluster_id: seen.id,
        }
    }

    /// Returns whether the cluster's id is known and is not a widely shared default.
    fn has_unique_id(&self) -> bool {
        self.cluster_id
            .as_deref()
            .is_some_and(|id| !NON_UNIQUE_CLUSTER_IDS.contains(&id))
    }

    fn no_address_error(&self) -> String {
        format!(
            "profile '{}' has no address; add --bootstrap-server",
            self.name
        )
    }

    fn allows(&self, api: ApiKey, consent: &Consent) -> Result<(), String> {
        self.allows_change(
            format_args!("{} would change the cluster", api.name()),
            consent,
        )
    }

    fn allows_change(&self, change: fmt::Arguments<'_>, consent: &Consent) -> Result<(), String> {
        if self.read_only {
            return Err(format!(
                "profile '{}' is read-only, and {change}",
                self.name
            ));
        }
        if self.ask_first {
            consent.ask(&self.name)
        } else {
            Ok(())
        }
    }

    /// Returns whether the profile names a schema registry at one of these addresses.
    fn has_registry_at(&self, given: &Addresses) -> bool {
        let own = self
            .properties
            .get(serdes::URL)
            .and_then(|urls| RegistryUrl::parse_list(urls).ok())
            .unwrap_or_default();
        let own = addresses::from_registry_urls(&own);
        own.contains_any(given) || own.shares_socket_address(given)
    }

    /// Returns whether `given` is this profile's cluster. `met` is the connected cluster.
    fn matches_cluster(&self, given: &Addresses, connected: Option<&ClusterInfo>) -> bool {
        let advertised = Addresses::parse(
            &connected
                .map(|connected| connected.nodes.join(","))
                .unwrap_or_default(),
        );
        // An equal cluster id suffices if it is unique, or if the addresses support it.
        if connected
            .is_some_and(|connected| connected.id.is_some() && connected.id == self.cluster_id)
            && (self.has_unique_id()
                || self.addresses.contains_any(&advertised)
                || self.addresses.shares_remote_host(&advertised))
        {
            return true;
        }
        let own_bootstrap =
            Addresses::parse(addresses::from_properties(&self.properties).unwrap_or_default());
        own_bootstrap.contains_any(given)
            || own_bootstrap.contains_any(&advertised)
            || (connected.is_some()
                && !self.has_unique_id()
                && own_bootstrap.shares_socket_address(given))
    }

    /// Returns whether advertised addresses could route this profile's client to `other`'s cluster,
    /// with no cluster id mismatch to reveal it.
    fn may_be_misrouted_to(&self, other: &KnownProfile, connected: &ClusterInfo) -> bool {
        let is_checked = self
            .properties
            .get("metadata.cluster.check.enable")
            .is_none_or(|value| !value.eq_ignore_ascii_case("false"));
        let is_undetectable = match (connected.id.as_deref(), other.cluster_id.as_deref()) {
            (Some(id), Some(other_id)) if id != other_id => !is_checked,
            (Some(id), _) => NON_UNIQUE_CLUSTER_IDS.contains(&id),
            (None, _) => true,
        };
        let [own_bootstrap, other_bootstrap] = [self, other].map(|profile| {
            Addresses::parse(addresses::from_properties(&profile.properties).unwrap_or_default())
        });
        let advertised = Addresses::parse(&connected.nodes.join(","));
        // A profile that bootstraps from an advertised address is for the same cluster.
        is_undetectable
            && other_bootstrap.contains_any(&advertised)
            && ![&advertised, &other_bootstrap]
                .into_iter()
                .any(|addresses| {
                    own_bootstrap.contains_any(addresses)
                        || own_bootstrap.shares_socket_address(addresses)
                })
    }
}

/// The cluster that a client has connected to, and the profile that guards it. It is reset if
/// another cluster appears at the bootstrap address.
#[derive(Default)]
struct ConnectedCluster(Mutex<Option<(ClusterInfo, OnceLock<Option<KnownProfile>>)>>);

impl ConnectedCluster {
    fn set_identity(&self, met: ClusterInfo) {
        let mut state = self.0.lock();
        if state
            .as_ref()
            .is_none_or(|(known, _)| met.id.is_some() && met.id != known.id)
        {
            *state = Some((met, OnceLock::new()));
        }
    }

    /// Applies the guard of the profile that `find` returns, or returns `None` before the cluster
    /// has responded. `find` is deferred until the first change, because it may need DNS lookups.
    fn check(
        &self,
        find: impl FnOnce(&ClusterInfo) -> Option<KnownProfile>,
        allows: impl FnOnce(&KnownProfile) -> Result<(), String>,
    ) -> Option<Result<(), String>> {
        let state = self.0.lock();
        let (met, profile) = state.as_ref()?;
        Some(
            profile
                .get_or_init(|| find(met))
                .as_ref()
                .map_or(Ok(()), allows),
        )
    }
}

/// The selected profile and the guarded profiles of one invocation.
pub(crate) struct ProfileSelection {
    chosen: Option<(KnownProfile, ChosenBy)>,
    /// All profiles that have a guard, the read-only ones first.
    guarded: Vec<KnownProfile>,
    /// With `KAFKA_CLI_COMPAT`, a profile's properties apply only with an explicit `--profile`.
    is_compat: bool,
    clusters: ClusterCache,
    consent: Arc<Consent>,
    local_broker: Option<Arc<LocalBroker>>,
    /// Whether `KAFKA_BOOTSTRAP_SERVERS` is set but empty.
    has_empty_variable: bool,
    /// The `--connect-to` address mappings on the command line.
    connect_to: Option<String>,
    typed_flags: TypedFlags,
    suggestions: Arc<Mutex<Suggestions>>,
}

impl ProfileSelection {
    /// Reads the profiles. `asked` is the value of `--profile`.
    pub(crate) fn read(session: &Session, asked: Option<&str>) -> anyhow::Result<ProfileSelection> {
        let mimics_kafka = session.compat() && asked.is_none();
        let profiles = match Profiles::load(session) {
            // Ignore I/O errors, because Kafka's tools work without a readable home directory.
            Err(error) if mimics_kafka && error.is::<std::io::Error>() => Profiles::default(),
            profiles => profiles?,
        };
        let clusters = ClusterCache::new(session);
        let cached_clusters = if profiles.profiles.is_empty() {
            BTreeMap::new()
        } else {
            clusters.load()
        };
        let variable = session
            .variable("KAFKA_PROFILE")
            .filter(|name| !name.is_empty());
        let names = [
            (asked, ChosenBy::Flag),
            (variable, ChosenBy::Variable),
            (profiles.current.as_deref(), ChosenBy::Use),
        ];

        // Falls back to the entry's own properties if merging fails.
        let lenient = |name: &str, entry: &Entry| {
            KnownProfile::new(
                name,
                entry,
                entry.merged().unwrap_or_else(|_| entry.properties.clone()),
                &cached_clusters,
            )
        };

        let chosen = match names.into_iter().find_map(|(name, by)| Some((name?, by))) {
            Some((name, by)) if mimics_kafka => profiles
                .profiles
                .get(name)
                .map(|entry| (lenient(name, entry), by)),
            Some((name, by)) => {
                let entry = profiles.get(name)?;
                Some((
                    KnownProfile::new(name, entry, entry.merged()?, &cached_clusters),
                    by,
                ))
            }
            None => None,
        };

        let guarded = profiles
            .profiles
            .iter()
            .filter(|(_, entry)| entry.read_only || entry.ask_first);
        let mut guarded: Vec<KnownProfile> =
            guarded.map(|(name, entry)| lenient(name, entry)).collect();
        guarded.sort_by_key(|profile| !profile.read_only);

        let consent = Arc::clone(session.consent());
        let local_broker = session.local_broker().cloned();
        let has_empty_variable = session
            .variable("KAFKA_BOOTSTRAP_SERVERS")
            .is_some_and(|servers| servers.trim().is_empty());

        Ok(ProfileSelection {
            chosen,
            guarded,
            is_compat: session.compat(),
            clusters,
            consent,
            local_broker,
            has_empty_variable,
            connect_to: session.connect_to.clone(),
            typed_flags: session.typed_flags.clone(),
            suggestions: Arc::clone(&session.suggestions),
        })
    }

    pub(crate) fn has_address(&self) -> bool {
        self.chosen
            .as_ref()
            .is_some_and(|(profile, _)| addresses::from_properties(&profile.properties).is_some())
    }

    /// Returns the profile whose schema registry may be used with these `brokers`. Schema ids in
    /// another cluster's records would refer to other schemas.
    pub(crate) fn for_registry(&self, brokers: Option<&str>) -> Option<ChosenProfile<'_>> {
        let (profile, by) = self.chosen.as_ref()?;
        let is_own_cluster = match (brokers, addresses::from_properties(&profile.properties)) {
            (None, _) => true,
            (Some(_), None) => *by == ChosenBy::Variable,
            (Some(brokers), Some(_)) => profile.addresses.contains_all(&Addresses::parse(brokers)),
        };
        let chosen = ChosenProfile {
            name: &profile.name,
            properties: &profile.properties,
            by: *by,
        };
        (*by == ChosenBy::Flag || (is_own_cluster && !self.is_compat)).then_some(chosen)
    }

    /// Returns the change guard for the registry at `urls`, selected like a cluster's guard.
    pub(crate) fn registry_guard(&self, urls: &[RegistryUrl]) -> serdes::ChangeGuard {
        let given = addresses::from_registry_urls(urls);
        let chosen = self.chosen.clone();
        let guarded = self.guarded.clone();
        let consent = Arc::clone(&self.consent);

        // Deferred until the first change, because the comparison may need DNS lookups.
        let found = OnceLock::new();
        Arc::new(move || {
            let profile = found.get_or_init(|| match &chosen {
                Some((profile, _)) if profile.has_registry_at(&given) => Some(profile.clone()),
                _ => {
                    let named = chosen
                        .as_ref()
                        .filter(|(_, by)| *by == ChosenBy::Flag)
                        .map(|(profile, _)| &profile.name);
                    guarded
                        .iter()
                        .find(|profile| {
                            named == Some(&profile.name) || profile.has_registry_at(&given)
                        })
                        .cloned()
                }
            });

            profile.as_ref().map_or(Ok(()), |profile| {
                profile.allows_change(
                    format_args!("this would change the schema registry"),
                    &consent,
                )
            })
        })
    }

    /// See [`super::allows_service_change`].
    pub(super) fn allows_service_change(
        &self,
        cluster_id: &str,
        service: &str,
    ) -> Result<(), String> {
        let matches_cluster =
            |profile: &KnownProfile| profile.cluster_id.as_deref() == Some(cluster_id);
        let profile = match &self.chosen {
            Some((profile, _)) if matches_cluster(profile) => Some(profile),
            // Without a cluster id, assume that the service belongs to this profile's cluster.
            Some((profile, by)) if *by == ChosenBy::Flag || profile.cluster_id.is_none() => {
                self.guarded.iter().find(|other| {
                    other.name == profile.name || (other.has_unique_id() && matches_cluster(other))
                })
            }
            _ => self
                .guarded
                .iter()
                .find(|profile| profile.has_unique_id() && matches_cluster(profile)),
        };
        profile.map_or(Ok(()), |profile| {
            profile.allows_change(format_args!("this would change {service}"), &self.consent)
        })
    }

    pub(crate) fn into_chooser(self) -> ProfileChooser {
        Arc::new(move |named: Option<&str>, variable: Option<&str>| {
            let profile = self.choose_or_local(named, variable)?;
            self.record_connection(&profile, named, variable);
            Ok(self.with_mappings(profile))
        })
    }

    fn chosen_name(&self) -> Option<&str> {
        self.chosen.as_ref().map(|(profile, _)| &*profile.name)
    }

    /// Stores the flags that give a suggested command the same connection as `resolved`.
    /// `named` and `variable` are the addresses from the command line and the environment.
    fn record_connection(&self, resolved: &Profile, named: Option<&str>, variable: Option<&str>) {
        // `--profile` sends the profile's credentials to any address, so it is only for a profile
        // that was used.
        let is_used = self.chosen.as_ref().is_some_and(|(chosen, _)| {
            let mut properties = chosen.properties.iter();
            chosen.name == resolved.name
                && properties.all(|(key, value)| resolved.properties.get(key) == Some(value))
        });

        let of_profile = addresses::from_properties(&resolved.properties);
        let implied = variable
            .or(of_profile)
            .filter(|_| !(is_used && self.has_address()));
        let profile = self.chosen_name().filter(|_| is_used);

        let mut suggestions = self.suggestions.lock();
        suggestions.cluster = self.typed_flags.for_cluster(profile, named, implied);
        suggestions.address = self.typed_flags.address(named.or(implied).or(of_profile));
    }

    fn with_mappings(&self, mut profile: Profile) -> Profile {
        profile.properties.extend(
            self.connect_to
                .clone()
                .map(|mappings| (CONNECT_TO_OVERRIDES.to_owned(), mappings)),
        );
        profile
    }

    /// Like `choose`, but falls back to the local broker if nothing gives an address.
    fn choose_or_local(
        &self,
        named: Option<&str>,
        variable: Option<&str>,
    ) -> Result<Profile, String> {
        match &self.local_broker {
            Some(local)
                if named.is_none()
                    && variable.is_none()
                    && !self.has_address()
                    && !local.is_fallback_disabled() =>
            {
                // In both cases the user tried to select a cluster, so do not fall back to
                // localhost.
                if let Some((asked, ChosenBy::Flag)) = &self.chosen {
                    return Err(asked.no_address_error());
                }

                if self.has_empty_variable {
                    return Err(
                        "KAFKA_BOOTSTRAP_SERVERS is empty; give it an address, or unset it for the \
                         local broker"
                            .to_owned(),
                    );
                }

                let address = local.take();
                let mut profile = self.choose(Some(address), None)?;
                profile
                    .properties
                    .insert("bootstrap.servers".to_owned(), address.to_owned());
                Ok(profile)
            }
            _ => self.choose(named, variable),
        }
    }

    /// See [`super::target_chooser`].
    pub(super) fn into_target_chooser(mut self, connect_to: Option<String>) -> ProfileChooser {
        self.connect_to = connect_to;
        Arc::new(move |named: Option<&str>, _: Option<&str>| {
            let profile = self.choose(named, None)?;
            match &self.chosen {
                Some((asked, ChosenBy::Flag)) if named.is_none() && !self.has_address() => {
                    Err(asked.no_address_error())
                }
                Some((_, ChosenBy::Flag)) => Ok(self.with_mappings(profile)),
                // Only a profile chosen by a flag gives its properties to the target.
                _ => Ok(self.with_mappings(Profile {
                    properties: BTreeMap::new(),
                    ..profile
                })),
            }
        })
    }

    /// Selects a client's profile. `named` holds the command-line addresses, and `variable` the
    /// value of `KAFKA_BOOTSTRAP_SERVERS`.
    fn choose(&self, named: Option<&str>, variable: Option<&str>) -> Result<Profile, String> {
        let Some((profile, by)) = &self.chosen else {
            return Ok(self.profile_for_other_address(named.or(variable), None));
        };
        let profile_servers = addresses::from_properties(&profile.properties);
        // The address of a `--profile` takes precedence over the variable.
        let given =
            named.or(variable.filter(|_| *by != ChosenBy::Flag || profile_servers.is_none()));
        let is_explicit = *by == ChosenBy::Flag || (*by == ChosenBy::Variable && !self.is_compat);
        let foreign_servers = given.filter(|given| {
            profile_servers.is_some() && !profile.addresses.contains_all(&Addresses::parse(given))
        });

        let Some(foreign_servers) = foreign_servers else {
            if profile_servers.is_none() && !is_explicit {
                return Ok(self.profile_for_other_address(given, None));
            }

            // A profile without an address does not override other profiles' guards for this
            // cluster.
            if profile_servers.is_none() {
                let guarded = self.profile_for_other_address(given, Some(profile));
                return Ok(Profile {
                    name: profile.name.clone(),
                    properties: profile.properties.clone(),
                    ..guarded
                });
            }

            let gives_properties = is_explicit || (given.is_none() && !self.is_compat);
            let properties = if gives_properties {
                profile.properties.clone()
            } else {
                BTreeMap::new()
            };
            return Ok(Profile {
                name: profile.name.clone(),
                properties,
                guard: Some(self.own_guard(profile, given)),
                is_fallback: false,
            });
        };

        let name = &profile.name;
        let profile_servers = profile_servers.unwrap_or_default();
        match by {
            // Apply an explicit `--profile` to any address, which may be a controller or a tunnel.
            ChosenBy::Flag => Ok(Profile {
                properties: profile.properties.clone(),
                ..self.profile_for_other_address(given, Some(profile))
            }),
            ChosenBy::Variable if named.is_none() && is_explicit => Err(format!(
                "KAFKA_PROFILE names '{name}' at {profile_servers}, but KAFKA_BOOTSTRAP_SERVERS is \
                 {foreign_servers}; unset one of them, or add --profile {name}"
            )),
            // Without a unique cluster id, assume that the address belongs to this profile's
            // cluster.
            ChosenBy::Variable => Ok(self.profile_for_other_address(
                given,
                Some(profile).filter(|profile| !profile.has_unique_id()),
            )),
            ChosenBy::Use => Ok(self.profile_for_other_address(given, None)),
        }
    }

    /// Returns the guard for the profile's own address. The guard also caches cluster info.
    fn own_guard(&self, profile: &KnownProfile, given: Option<&str>) -> ChangeGuard {
        if profile.ask_first && !profile.read_only {
            self.consent.expect_prompt();
        }

        // A `--connect-to` flag may redirect the client to a different cluster.
        let is_redirected = self.connect_to.is_some()
            && self.connect_to.as_ref() != profile.properties.get(CONNECT_TO);

        // A previously advertised address may belong to another cluster by now.
        let cache_key = addresses::from_properties(&profile.properties)
            .filter(|own| {
                given.is_none_or(|given| {
                    Addresses::parse(own).contains_all(&Addresses::parse(given))
                })
            })
            .filter(|_| !is_redirected)
            .map(|_| cluster_cache_key(&profile.properties));

        let profile = profile.clone();
        let consent = Arc::clone(&self.consent);
        let clusters = self.clusters.clone();
        let others: Vec<KnownProfile> = self
            .guarded
            .iter()
            .filter(|other| other.name != profile.name)
            .cloned()
            .collect();
        let reached = Arc::new(ConnectedCluster::default());
        let first_id = Arc::new(OnceLock::<Option<String>>::new());
        let reached_in_guard = Arc::clone(&reached);
        let first_id_in_guard = Arc::clone(&first_id);

        let guard = ChangeGuard::new(move |api| {
            profile.allows(api, &consent)?;
            // The connection may lead to a cluster that another profile guards.
            let find_other_profile = |cluster: &ClusterInfo| {
                let was_replaced = first_id_in_guard.get() != Some(&cluster.id);
                let is_replacement = |other: &KnownProfile| {
                    was_replaced && other.has_unique_id() && other.cluster_id == cluster.id
                };
                let is_own = profile.has_unique_id() && profile.cluster_id == cluster.id;
                let is_target = |other: &KnownProfile| {
                    is_redirected
                        && !is_own
                        && cluster_cache_key(&other.properties)
                            != cluster_cache_key(&profile.properties)
                        && other.matches_cluster(&Addresses::default(), Some(cluster))
                };

                others
                    .iter()
                    .find(|other| {
                        is_replacement(other)
                            || is_target(other)
                            || profile.may_be_misrouted_to(other, cluster)
                    })
                    .cloned()
            };

            let allows = |other: &KnownProfile| {
                let advice = "leads to its brokers: check its bootstrap address and that cluster's \
                              advertised.listeners";
                other
                    .allows(api, &consent)
                    .map_err(|reason| format!("{reason}; profile '{}' {advice}", profile.name))
            };
            reached_in_guard
                .check(find_other_profile, allows)
                .unwrap_or(Ok(()))
        });

        guard.with_cluster_observer(move |id, nodes| {
            let cluster = cluster_info(id, nodes);
            first_id.get_or_init(|| {
                if let Some(cache_key) = &cache_key {
                    clusters.remember(cache_key, &cluster);
                }
                cluster.id.clone()
            });
            reached.set_identity(cluster);
        })
    }

    /// Returns a profile without properties that enforces the guards of all profiles for the
    /// cluster at `given`. The guard of `also` always applies.
    fn profile_for_other_address(
        &self,
        given: Option<&str>,
        also: Option<&KnownProfile>,
    ) -> Profile {
        if self.guarded.is_empty() {
            return Profile::default();
        }

        let given = Addresses::parse(given.unwrap_or_default());
        let guarded = self.guarded.clone();
        let also = also.map(|profile| profile.name.clone());
        let consent = Arc::clone(&self.consent);
        let find = move |cluster: Option<&ClusterInfo>| {
            let found = guarded
                .iter()
                .find(|profile| {
                    also.as_ref() == Some(&profile.name) || profile.matches_cluster(&given, cluster)
                })
                .cloned();
            if found.as_ref().is_some_and(|profile| !profile.read_only) {
                consent.expect_prompt();
            }
            found
        };

        let by_address = find(None);
        let name = by_address
            .as_ref()
            .map(|profile| profile.name.clone())
            .unwrap_or_default();
        let reached = Arc::new(ConnectedCluster::default());
        let reached_in_guard = Arc::clone(&reached);
        let consent = Arc::clone(&self.consent);

        let guard = ChangeGuard::new(move |api| {
            let allows = |profile: &KnownProfile| profile.allows(api, &consent);
            // Until the cluster has responded, only its address identifies the profile.
            reached_in_guard
                .check(|cluster| find(Some(cluster)), allows)
                .unwrap_or_else(|| by_address.as_ref().map_or(Ok(()), allows))
        });

        let guard = guard
            .with_cluster_observer(move |id, nodes| reached.set_identity(cluster_info(id, nodes)));
        Profile {
            name,
            guard: Some(guard),
            ..Profile::default()
        }
    }
}

/// Returns the cache key for a profile's cluster. The address alone is not enough, because
/// port-forwarded clusters often share an address.
fn cluster_cache_key(properties: &BTreeMap<String, String>) -> String {
    let own = addresses::from_properties(properties).unwrap_or_default();
    properties.get(CONNECT_TO).map_or_else(
        || own.to_owned(),
        |mappings| format!("{own} via {mappings}"),
    )
}

fn cluster_info(id: Option<&str>, mut nodes: Vec<String>) -> ClusterInfo {
    nodes.sort();
    ClusterInfo {
        id: id.filter(|id| !id.is_empty()).map(str::to_owned),
        nodes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::{ClientConfig, ClientKind};

    const PROFILES: &str = r#"{"profiles": {
        "far": {"properties": {"bootstrap.servers": "far:1"}},
        "bare": {"properties": {"client.id": "me"}},
        "here": {"properties": {"bootstrap.servers": "127.0.0.1:9092"}, "readOnly": true}
    }}"#;

    /// Returns the resolved bootstrap address or the error message, without connecting.
    fn address(
        kind: ClientKind,
        is_own: bool,
        variables: &[(&str, &str)],
        file: &[(&str, &str)],
    ) -> String {
        address_with_profile(None, kind, is_own, variables, file)
    }

    fn address_with_profile(
        asked: Option<&str>,
        kind: ClientKind,
        is_own: bool,
        variables: &[(&str, &str)],
        file: &[(&str, &str)],
    ) -> String {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("profiles.json"), PROFILES).unwrap();
        let mut environment = BTreeMap::from([(
            "KAFKA_CONFIG_DIR".to_owned(),
            dir.path().display().to_string(),
        )]);
        environment.extend(
            variables
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string())),
        );

        let mut session = Session::for_test(environment);
        if is_own {
            session.default_to_local_broker();
        }

        if let Some(local) = session.local_broker() {
            file.iter().for_each(|(name, _)| local.check_property(name));
        }

        let builder = ClientConfig::builder(kind).profile_from(
            ProfileSelection::read(&session, asked)
                .unwrap()
                .into_chooser(),
        );

        let built = builder
            .environment(
                session
                    .variable("KAFKA_BOOTSTRAP_SERVERS")
                    .map(str::to_owned),
            )
            .file(file.iter().copied())
            .build();

        built.map_or_else(
            |error| error.to_string(),
            |config| config.bootstrap_servers()[0].to_string(),
        )
    }

    #[test]
    fn local_broker_has_the_lowest_precedence() {
        let own = |variables: &[(&str, &str)], file: &[(&str, &str)]| {
            address(ClientKind::Admin, true, variables, file)
        };
        assert_eq!(own(&[], &[]), "localhost:9092");
        assert_eq!(
            own(&[("KAFKA_PROFILE", "bare")], &[("client.id", "you")]),
            "localhost:9092"
        );
        assert_eq!(own(&[], &[("bootstrap.servers", "file:1")]), "file:1");
        assert_eq!(
            own(
                &[
                    ("KAFKA_BOOTSTRAP_SERVERS", "variable:1"),
                    ("KAFKA_CLI_COMPAT", "4.3")
                ],
                &[]
            ),
            "variable:1"
        );
        assert_eq!(
            own(
                &[("KAFKA_PROFILE", "far"), ("KAFKA_CLI_COMPAT", "4.3")],
                &[]
            ),
            "far:1"
        );
        assert!(address(ClientKind::Admin, false, &[], &[]).contains("bootstrap.servers"));
    }

    #[test]
    fn misnamed_bootstrap_property_disables_the_local_fallback() {
        let with = |name: &str| address(ClientKind::Admin, true, &[], &[(name, "1")]);
        for name in [
            "brokers",
            "bootstrap.server",
            "spring.kafka.bootstrap-servers",
            "KAFKA_BOOTSTRAP_SERVERS",
        ] {
            assert!(with(name).contains("bootstrap.servers"), "{name}");
        }
        assert_eq!(
            with("metadata.recovery.rebootstrap.trigger.ms"),
            "localhost:9092"
        );
    }

    #[test]
    fn selecting_a_cluster_without_an_address_disables_the_local_fallback() {
        let with = |asked: Option<&str>, variables: &[(&str, &str)]| {
            address_with_profile(asked, ClientKind::Admin, true, variables, &[])
        };
        assert!(
            with(None, &[("KAFKA_BOOTSTRAP_SERVERS", "")])
                .contains("KAFKA_BOOTSTRAP_SERVERS is empty")
        );
        assert!(with(Some("bare"), &[]).contains("profile 'bare' has no address"));
        assert_eq!(
            with(Some("bare"), &[("KAFKA_BOOTSTRAP_SERVERS", "variable:1")]),
            "variable:1"
        );
        assert_eq!(
            with(Some("far"), &[("KAFKA_BOOTSTRAP_SERVERS", "")]),
            "far:1"
        );
    }

    #[test]
    fn a_guard_protects_the_local_broker() {
        for variables in [&[][..], &[("KAFKA_PROFILE", "bare")]] {
            assert!(
                address(ClientKind::Producer, true, variables, &[])
                    .contains("profile 'here' is read-only"),
                "{variables:?}"
            );
        }
    }
}
