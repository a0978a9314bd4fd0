//! Resolves the schema registry URL and credentials for a command.
//!
//! The URL comes from the first of these: `--schema-registry`, the properties on the command line
//! and in its files, `--profile`, `KAFKA_PROFILE` or `KAFKA_SCHEMA_REGISTRY_URL` (which must
//! agree), the profile in use. For `ottla` commands, a client file's `ottla.schema.registry.url`
//! comes after the variable and before the profiles.
//!
//! Invariant: a profile's credentials and certificates go only to the profile's own registry, and
//! credentials configured together with a URL go only to that URL.

use std::collections::BTreeMap;

use clap::{Arg, ValueHint};
use ottla_serdes_core as serdes;
use ottla_serdes_core::{Registry, RegistryConfig, RegistryUrl, URL, USER_INFO};

use crate::args::{Connection, REGISTRY_FLAGS, file, value};
use crate::client_properties::{BOOTSTRAP_PROPERTIES, read_properties};
use crate::exit::{Failure, Usage};
use crate::profile::{ChosenBy, ChosenProfile, ProfileSelection, ProfileService, service_flag};
use crate::session::Session;
use crate::suggestion::{flag, repeated_value};
use crate::{local_broker, secret};

pub use ottla_serdes_core::is_registry_property;

type Properties = BTreeMap<String, String>;

const URL_ENV_VAR: &str = "KAFKA_SCHEMA_REGISTRY_URL";

/// The names of the flags that [`args`] defines.
pub const FLAGS: [&str; 4] = REGISTRY_FLAGS;

/// Defines the schema registry's URL and authentication flags.
pub fn args() -> [Arg; 4] {
    let [url, user, password, authority] = FLAGS;
    [
        value(url, "URL,...", "Schema Registry URL")
            .value_hint(ValueHint::Url)
            .long_help(
                "Schema Registry URL. Defaults to the first of: the schema.registry.url property, \
                 --profile, KAFKA_SCHEMA_REGISTRY_URL, the current profile",
            ),
        value(user, "USER[:PASSWORD]", "Schema Registry username").value_hint(ValueHint::Other),
        file(password, "Read the password from a file"),
        file(
            authority,
            "CA certificate (PEM) for the Schema Registry [default: system trust store]",
        ),
    ]
    .map(|arg| arg.help_heading("Connection"))
}

/// Returns the configured schema registry, if any, without connecting to it.
///
/// Reads whichever of [`args`], `--command-config`, `--command-property` and their deprecated
/// aliases the tool defines. Properties in `own`, such as a formatter's, take precedence. Registry
/// changes are subject to profile guards.
pub fn find(
    session: &mut Session,
    connection: &Connection,
    own: &Properties,
) -> anyhow::Result<Option<Registry>> {
    let mut layers = client_properties(connection)?;
    layers.extend([own.clone(), flag_properties(connection)?]);
    let (mut given, dropped_credentials) = merge(layers);
    let broker_list = connection.registry.broker_list.clone()?;
    let named_brokers = connection.servers()?.or(broker_list.as_deref());
    let named_brokers = named_brokers.or_else(|| bootstrap_servers(&given));
    let variable = |name| {
        session
            .variable(name)
            .filter(|value| !value.trim().is_empty() && !session.compat())
    };
    let choice = ProfileSelection::read(session, session.requested_profile())?;
    let mut profile = choice.for_registry(named_brokers.or(variable("KAFKA_BOOTSTRAP_SERVERS")));
    let profile_service = profile
        .as_ref()
        .and_then(|profile| ProfileService::of_profile(profile, "schema-registry"));

    // Kafka's tools skip these URLs, so they must not change the records that a script reads or
    // writes.
    let uses_file_service = !session.program().starts_with("kafka-");
    let file_service =
        ProfileService::from_properties(&given, "schema-registry").filter(|_| !session.compat());
    let has_explicit_url = given.contains_key(URL) || variable(URL_ENV_VAR).is_some();
    if let Some(service) = file_service
        .as_ref()
        .filter(|_| !has_explicit_url && uses_file_service)
    {
        given.insert(URL.to_owned(), service.url.clone());
        profile = None;
    }

    let Some((mut properties, notice)) = choose(given, variable(URL_ENV_VAR), profile.as_ref())?
    else {
        refuse_flags_without_url(connection)?;
        return Ok(None);
    };
    let service = file_service
        .into_iter()
        .chain(profile_service)
        .find(|service| properties.get(URL).is_some_and(|url| service.is_at(url)));
    if let Some(service) = &service {
        // The profile's file may have gained instances since the profile was created.
        if !has_explicit_url {
            properties.insert(URL.to_owned(), service.url.clone());
        }
        inherit_security(&mut properties, service)?;
    }
    let withheld = || {
        "not sending the credentials from the properties, because they are for a different schema \
         registry"
            .to_owned()
    };
    let notice =
        notice.or_else(|| (dropped_credentials && !has_credentials(&properties)).then(withheld));
    let mut config = RegistryConfig::new(&properties)?;
    config.call_limit = session.wait_limit();
    for warning in config.warnings.iter().chain(&notice) {
        session.warn(warning);
    }
    let registry = Registry::new(config, Some(choice.registry_guard(&urls(&properties))));

    let address = service_flag(session, service.as_ref(), FLAGS[0], &registry.urls());
    session.suggestions.lock().registry = address + &repeated_flags(connection);
    Ok(Some(registry))
}

fn refuse_flags_without_url(connection: &Connection) -> Result<(), Usage> {
    match connection.registry_flag() {
        Some(flag) => Err(Usage(format!("--{flag} needs --schema-registry URL"))),
        None => Ok(()),
    }
}

/// Returns the flags besides the URL that a suggested command needs for the same registry.
fn repeated_flags(connection: &Connection) -> String {
    let flags = &connection.registry;
    let files = flags
        .command_files
        .iter()
        .map(|path| ("command-config", path));
    let credentials = FLAGS.into_iter().zip(&flags.values).skip(1);
    let credentials =
        credentials.filter_map(|(name, value)| Some((name, value.as_ref().ok()?.as_ref()?)));

    files
        .chain(credentials)
        .filter_map(|(name, value)| Some(flag(name, &repeated_value(name, value)?)))
        .collect()
}

/// Adds the brokers' TLS settings and password, unless the registry has its own.
fn inherit_security(properties: &mut Properties, service: &ProfileService) -> anyhow::Result<()> {
    if !properties
        .keys()
        .any(|key| key.starts_with("schema.registry.ssl."))
    {
        properties.extend(
            service
                .tls()?
                .into_iter()
                .map(|(key, value)| (format!("schema.registry.{key}"), value)),
        );
    }
    if !has_credentials(properties) {
        properties.extend(
            service
                .login()?
                .map(|(user, password)| (USER_INFO.to_owned(), format!("{user}:{password}"))),
        );
    }
    Ok(())
}

/// Like [`find`], but fails if no registry is configured.
pub fn require(
    session: &mut Session,
    connection: &Connection,
    own: &Properties,
) -> anyhow::Result<Registry> {
    let missing = || {
        Usage(format!(
            "--schema-registry URL must be specified (or the {URL} property, a profile, or \
             {URL_ENV_VAR})"
        ))
    };
    Ok(find(session, connection, own)?.ok_or_else(missing)?)
}

/// Returns whether an `ottla` command has no registry setting, and its cluster is at the default
/// address of `ottla serve`, whether or not the user has named that address.
pub(crate) fn may_use_local(session: &Session, connection: &Connection) -> bool {
    let (Some(local), Ok(flag), Ok(layers), Ok(choice)) = (
        session.local_broker(),
        connection.servers(),
        client_properties(connection),
        ProfileSelection::read(session, session.requested_profile()),
    ) else {
        return false;
    };

    let (given, _) = merge(layers);
    let variable = session.variable("KAFKA_BOOTSTRAP_SERVERS");
    let named = flag.or(bootstrap_servers(&given));
    let profile = choice.for_registry(named.or(variable));
    let profile_properties = profile.as_ref().map(|profile| profile.properties);
    let servers = named
        .or(profile_properties.and_then(bootstrap_servers))
        .or(variable);
    let is_local = servers.map_or(!local.is_fallback_disabled(), local_broker::is_address);

    let rules_it_out = |key: &String| {
        key == "connect.to" || (is_registry_property(key) && key != serdes::RULES_DISABLED)
    };
    let mut keys = profile_properties
        .into_iter()
        .chain([&given])
        .flat_map(Properties::keys);
    is_local
        && session.connect_to.is_none()
        && connection.registry_flag().is_none()
        && !keys.any(rules_it_out)
}

fn bootstrap_servers(properties: &Properties) -> Option<&str> {
    BOOTSTRAP_PROPERTIES
        .iter()
        .find_map(|key| properties.get(*key).map(String::as_str))
}

/// Returns the registry client's properties for the `--schema-registry` flags.
pub fn flag_properties(connection: &Connection) -> anyhow::Result<Properties> {
    let [url, user, password, authority] = connection.registry.values.clone();
    let mut properties = Properties::new();
    if let Some(url) = url? {
        RegistryUrl::parse_list(&url)
            .map_err(|problem| Usage(format!("--schema-registry: {problem}")))?;
        properties.insert(URL.to_owned(), url);
    }

    let user_info = match (user?, password?) {
        (None, None) => None,
        (Some(user), None) if user.contains(':') => Some(user),
        (Some(user), Some(path)) if !user.contains(':') => {
            Some(format!("{user}:{}", secret::from_file(&path)?))
        }
        _ => {
            return Err(Usage::new(
                "use --schema-registry-user USER with --schema-registry-password-file FILE, or \
                 pass USER:PASSWORD",
            )
            .into());
        }
    };

    if let Some(user_info) = user_info {
        properties.insert(
            "basic.auth.credentials.source".to_owned(),
            "USER_INFO".to_owned(),
        );
        properties.insert(USER_INFO.to_owned(), user_info);
    }

    if let Some(path) = authority? {
        // Store an absolute path, because a profile is used from other directories too.
        properties.insert(
            format!("{TRUSTSTORE}location"),
            std::path::absolute(path)?.to_string_lossy().into_owned(),
        );
        properties.insert(format!("{TRUSTSTORE}type"), "PEM".to_owned());
    }

    Ok(properties)
}

/// Validates a new profile's registry settings. Errors in a properties file are only warnings,
/// because the profile still works for tools that need no registry.
pub fn check_profile(
    session: &mut Session,
    connection: &Connection,
    properties: Properties,
) -> anyhow::Result<()> {
    if !properties.contains_key(URL) {
        return Ok(refuse_flags_without_url(connection)?);
    }

    match serdes::registry_properties(properties)
        .and_then(|properties| RegistryConfig::new(&properties))
    {
        Ok(config) => config
            .warnings
            .iter()
            .for_each(|warning| session.warn(warning)),
        Err(error) if connection.registry_flag().is_some() => return Err(error.into()),
        Err(error) => session.warn(format_args!("cannot use this schema registry: {error}")),
    }
    Ok(())
}

/// Returns the client properties of each file, then of the command line, without warnings.
fn client_properties(connection: &Connection) -> anyhow::Result<Vec<Properties>> {
    let flags = &connection.registry;
    let mut layers = Vec::new();
    for path in flags.client_files.iter().chain(&flags.command_files) {
        layers.push(read_properties(path)?);
    }

    let mut typed: Properties = flags
        .properties
        .iter()
        .filter_map(|property| property.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    typed.extend(connection.properties()?);
    layers.push(typed);
    Ok(layers)
}

/// Merges property layers, later ones winning. Also returns whether credentials were dropped
/// because a later layer names another registry.
fn merge(layers: Vec<Properties>) -> (Properties, bool) {
    let mut merged = Properties::new();
    let mut has_dropped_credentials = false;
    for layer in layers {
        let merged_urls = urls(&merged);
        if !merged_urls.is_empty()
            && !urls(&layer)
                .iter()
                .all(|url| merged_urls.iter().any(|known| known.covers(url)))
        {
            has_dropped_credentials |= has_credentials(&merged);
            merged.retain(|key, _| !serdes::is_auth_property(key));
        }
        overlay(&mut merged, layer);
    }
    (merged, has_dropped_credentials)
}

const TRUSTSTORE: &str = "schema.registry.ssl.truststore.";

/// Overlays `upper` on `lower`. Credentials and truststore settings are each replaced as a whole.
fn overlay(lower: &mut Properties, upper: Properties) {
    if has_credentials(&upper) {
        lower.retain(|key, _| {
            !(serdes::is_credential(key)
                || (serdes::is_auth_property(key) && key.ends_with(".source")))
        });
    }
    if upper.contains_key(&format!("{TRUSTSTORE}type"))
        && upper.contains_key(&format!("{TRUSTSTORE}location"))
    {
        lower.retain(|key, _| !key.starts_with(TRUSTSTORE));
    }
    lower.extend(upper);
}

fn has_credentials(properties: &Properties) -> bool {
    properties.keys().any(|key| serdes::is_credential(key))
        || serdes::uses_oauth(properties)
        || urls(properties).iter().any(|url| url.user_info.is_some())
}

/// Parses the registry URLs. Returns none if invalid; [`RegistryConfig::new`] reports the error.
fn urls(properties: &Properties) -> Vec<RegistryUrl> {
    properties
        .get(URL)
        .and_then(|urls| RegistryUrl::parse_list(urls).ok())
        .unwrap_or_default()
}

/// Returns the properties of the registry, and a notice if a profile's credentials are withheld.
fn choose(
    mut given: Properties,
    variable: Option<&str>,
    profile: Option<&ChosenProfile<'_>>,
) -> anyhow::Result<Option<(Properties, Option<String>)>> {
    let has_url = |properties: &Properties| {
        properties
            .get(URL)
            .is_some_and(|url| !url.trim().is_empty())
    };

    // An empty URL on the command line turns the registry off.
    let has_typed_url = given.contains_key(URL);
    let profile = profile.filter(|profile| has_url(profile.properties));
    let has_profile_flag = profile.is_some_and(|profile| profile.by == ChosenBy::Flag);
    if let Some(url) = variable.filter(|_| !has_typed_url && !has_profile_flag) {
        given.insert(URL.to_owned(), url.to_owned());
    }

    if !has_url(&given) && (has_typed_url || profile.is_none()) {
        return Ok(None);
    }
    let Some(profile) = profile else {
        return Ok(Some((serdes::registry_properties(given)?, None)));
    };

    // The given properties may refer to the profile's config providers.
    for (key, value) in profile
        .properties
        .iter()
        .filter(|(key, _)| key.starts_with("config.providers"))
    {
        given.entry(key.clone()).or_insert_with(|| value.clone());
    }

    let given = serdes::registry_properties(given)?;
    let mut properties = serdes::registry_properties(profile.properties.clone())?;
    let name = profile.name;
    let own = urls(&properties);
    let is_own = |url: &RegistryUrl| own.iter().any(|own| own.covers(url));

    if !urls(&given).iter().all(is_own) {
        if !has_typed_url && profile.by == ChosenBy::Variable {
            let failure = Failure::new(format!(
                "KAFKA_PROFILE selects '{name}', but {URL_ENV_VAR} points to a different schema \
                 registry"
            ));
            return Err(failure
                .advise(format!("unset one of them, or add --profile {name}"))
                .into());
        }

        let withholds_credentials =
            profile.by != ChosenBy::Use && has_credentials(&properties) && !has_credentials(&given);
        return Ok(Some((
            given,
            withholds_credentials.then(|| {
                format!(
                    "not sending the credentials of profile '{name}' to a different schema registry"
                )
            }),
        )));
    }

    // Keep the credentials embedded in the profile's URL when an explicit URL replaces it.
    if let Some(user_info) = own
        .iter()
        .find_map(|url| url.user_info.as_ref())
        .filter(|_| given.contains_key(URL))
    {
        overlay(
            &mut properties,
            Properties::from([(USER_INFO.to_owned(), user_info.expose().to_owned())]),
        );
    }

    overlay(&mut properties, given);
    Ok(Some((properties, None)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Options;

    const PROFILE: &str = "schema.registry.url=https://own\nbasic.auth.user.info=ann:p\nschema.registry.ssl.keystore.location=k\nacks=all";

    /// Returns the values of the chosen properties, in the order of their keys.
    fn chosen_values(given: &str, variable: Option<&str>, profile: &str, by: ChosenBy) -> String {
        let parse = |text| ottla_wire::common::properties::parse(text).unwrap();
        match choose(
            parse(given),
            variable,
            Some(&ChosenProfile {
                name: "prod",
                properties: &parse(profile),
                by,
            }),
        ) {
            Ok(found) => found
                .unwrap_or_default()
                .0
                .into_values()
                .collect::<Vec<_>>()
                .join(" "),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn profile_credentials_go_only_to_its_registry() {
        for by in [ChosenBy::Flag, ChosenBy::Variable, ChosenBy::Use] {
            assert_eq!(chosen_values("", None, PROFILE, by), "ann:p k https://own");
            assert_eq!(
                chosen_values("schema.registry.url=https://OWN:443/", None, PROFILE, by),
                "ann:p k https://OWN:443/"
            );

            for other in ["https://other", "http://own", "https://own,https://other"] {
                assert_eq!(
                    chosen_values(&format!("{URL}={other}"), None, PROFILE, by),
                    other
                );
            }

            assert_eq!(
                chosen_values(
                    "schema.registry.url=https://other",
                    None,
                    "basic.auth.user.info=ann:p",
                    by
                ),
                "https://other"
            );
            assert_eq!(
                chosen_values(
                    "schema.registry.url=https://own",
                    None,
                    "schema.registry.url=https://ann:p@own",
                    by
                ),
                "ann:p https://own"
            );
        }
    }

    #[test]
    fn file_credentials_go_only_to_its_registry() {
        let login = |file: &str, url: &str| {
            let typed = Properties::from([(URL.to_owned(), url.to_owned())]);
            let (merged, is_withheld) = merge(vec![
                ottla_wire::common::properties::parse(file).unwrap(),
                typed,
            ]);
            (merged.contains_key(USER_INFO), is_withheld)
        };
        assert_eq!(login(PROFILE, "https://other"), (false, true));
        assert_eq!(login(PROFILE, "https://own:443"), (true, false));
        assert_eq!(
            login("basic.auth.user.info=ann:p", "https://other"),
            (true, false)
        );
    }

    #[test]
    fn env_var_overrides_the_current_but_not_a_named_profile() {
        let with_variable = |by| chosen_values("", Some("http://other"), PROFILE, by);
        assert_eq!(with_variable(ChosenBy::Flag), "ann:p k https://own");
        assert!(
            with_variable(ChosenBy::Variable).ends_with("unset one of them, or add --profile prod")
        );
        assert_eq!(with_variable(ChosenBy::Use), "http://other");
    }

    #[test]
    fn flags_override_credentials_or_disable_the_registry() {
        assert_eq!(
            chosen_values("bearer.auth.token=t", None, PROFILE, ChosenBy::Use),
            "t k https://own"
        );
        assert_eq!(
            chosen_values(
                "schema.registry.url=",
                Some("http://other"),
                PROFILE,
                ChosenBy::Use
            ),
            ""
        );
    }

    /// Resolves the registry for a command line, with the read-only profile `prod` active.
    fn find_with_prod_profile(line: &str) -> Option<Registry> {
        let home = tempfile::tempdir().unwrap();
        let prod = r#"{"properties": {"bootstrap.servers": "127.0.0.1:2", "schema.registry.url": "http://127.0.0.1:1"}, "readOnly": true}"#;
        std::fs::write(
            home.path().join("profiles.json"),
            format!(r#"{{"current": "prod", "profiles": {{"prod": {prod}}}}}"#),
        )
        .unwrap();

        let mut session = Session::for_test(
            [(
                "KAFKA_CONFIG_DIR".to_owned(),
                home.path().display().to_string(),
            )]
            .into(),
        );

        let command = crate::args::command("tool", "")
            .args(crate::args::connection_args())
            .args(args());
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let options =
            Options::parse(crate::args::with_general_args(command), &words, false).unwrap();
        session.choose(&options);
        find(&mut session, options.connection(), &Properties::new()).unwrap()
    }

    #[test]
    fn the_registry_of_the_profile_in_use_serves_only_its_own_cluster() {
        assert!(
            find_with_prod_profile("").is_some()
                && find_with_prod_profile("--bootstrap-server localhost:2").is_some()
        );
        assert!(find_with_prod_profile("--bootstrap-server localhost:3").is_none());
        assert!(find_with_prod_profile("--bootstrap-server localhost:3 --profile prod").is_some());
    }

    #[tokio::test]
    async fn a_guard_protects_its_registry_however_the_url_is_given() {
        for line in [
            "",
            "--bootstrap-server localhost:3 --schema-registry http://localhost:1/contexts/.a",
        ] {
            let refusal = find_with_prod_profile(line)
                .unwrap()
                .delete_subject("orders-value", false)
                .await
                .unwrap_err();
            assert_eq!(
                refusal.to_string(),
                "profile 'prod' is read-only, and this would change the schema registry"
            );
        }
    }
}
