//! The Kerberos principal and credentials, from Sun's or IBM's `Krb5LoginModule` options or
//! librdkafka's properties. Sources: those modules, `KerberosLogin.getServiceName`.
//!
//! Differs: the service name defaults to `kafka`, and brokers do not need `storeKey`. Options that
//! select the identity are rejected if wrongly capitalized, whereas Java ignores them.

use ottla_kerberos::{Config, Keytab, Principal};

use crate::jaas::kerberos::{IBM_MODULE, SUN_MODULE};
use crate::jaas::{self, JaasContext, LoginModule};
use crate::quote::quote;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{java_properties, text_file};

pub(super) const SERVICE_NAME: &str = "sasl.kerberos.service.name";
/// librdkafka's Kerberos property names.
pub(super) const KEYTAB: &str = "sasl.kerberos.keytab";
pub(super) const PRINCIPAL: &str = "sasl.kerberos.principal";

/// The wildcard principal, which accepts tickets for any principal in the keytab.
pub(super) const ANY_PRINCIPAL: &str = "*";

/// A keytab or a ticket cache.
pub(super) enum CredentialStore {
    /// The default location, from the environment or krb5.conf.
    Default,
    Named(String),
}

#[derive(Default)]
pub(super) struct Options {
    pub(super) principal: Option<String>,
    pub(super) keytab: Option<CredentialStore>,
    pub(super) cache: Option<CredentialStore>,
    pub(super) password: Option<Secret>,
    /// The Kerberos service name: the first component of the brokers' principals.
    pub(super) service: String,
    pub(super) only_accepts: bool,
    pub(super) refreshes_config: bool,
    pub(super) is_verbose: bool,
}

impl Options {
    pub(super) fn from_jaas(
        settings: &Settings,
        context: &JaasContext,
    ) -> Result<Options, SettingError> {
        let module = module(settings, context)?;
        let mut options = if module.class == IBM_MODULE {
            Options::from_ibm_module(module)
        } else {
            Options::from_sun_module(module)
        }?;
        options.service = match (module.text("serviceName"), settings.text(SERVICE_NAME)) {
            (Some(one), Some(other)) if one != other => {
                return Err(settings.error(
                    SERVICE_NAME,
                    format!(
                        "{other} contradicts serviceName={} in JAAS; remove one",
                        quote(one)
                    ),
                ));
            }
            (one, other) => service(one.or(other)),
        };
        Ok(options)
    }

    fn from_sun_module(module: &LoginModule) -> Result<Options, SettingError> {
        check_option_case(
            module,
            &[
                "principal",
                "useKeyTab",
                "keyTab",
                "useTicketCache",
                "ticketCache",
            ],
        )?;

        let store = |switch: &str, name: &str| match (is_true(module, switch), module.text(name)) {
            (true, name) => Ok(Some(name.map_or(CredentialStore::Default, store_from_name))),
            (false, None) => Ok(None),
            (false, Some(_)) => Err(invalid(format!(
                "{name} takes effect only with {switch}=true; add that, or remove {name}"
            ))),
        };

        let principal = java_properties::get("sun.security.krb5.principal")?
            .map(|property| property.value.as_str());
        let options = Options {
            principal: principal.or(module.text("principal")).map(str::to_owned),
            keytab: store("useKeyTab", "keyTab")?,
            cache: store("useTicketCache", "ticketCache")?,
            only_accepts: module.options.contains_key("isInitiator")
                && !is_true(module, "isInitiator"),
            refreshes_config: is_true(module, "refreshKrb5Config"),
            is_verbose: is_true(module, "debug"),
            ..Options::default()
        };

        if is_true(module, "renewTGT") && options.cache.is_none() {
            return Err(invalid(
                "renewTGT takes effect only with useTicketCache=true; add that, or remove renewTGT",
            ));
        }

        options.require_credentials("useKeyTab=true and keyTab=\"FILE\", or useTicketCache=true")
    }

    fn from_ibm_module(module: &LoginModule) -> Result<Options, SettingError> {
        check_option_case(
            module,
            &[
                "principal",
                "useKeytab",
                "useDefaultKeytab",
                "useCcache",
                "useDefaultCcache",
            ],
        )?;

        let store = |url: &str, default: &str| {
            module
                .text(url)
                .map(store_from_name)
                .or(is_true(module, default).then_some(CredentialStore::Default))
        };

        let options = Options {
            principal: module.text("principal").map(str::to_owned),
            keytab: store("useKeytab", "useDefaultKeytab"),
            cache: store("useCcache", "useDefaultCcache"),
            only_accepts: module
                .text("credsType")
                .is_some_and(|kind| kind.eq_ignore_ascii_case("acceptor")),
            refreshes_config: is_true(module, "refreshKrb5Config"),
            is_verbose: is_true(module, "debug"),
            ..Options::default()
        };
        options.require_credentials("useKeytab=\"file:/FILE\" or useDefaultCcache=true")
    }

    fn require_credentials(self, choices: &str) -> Result<Options, SettingError> {
        match (&self.keytab, &self.cache) {
            (None, None) => Err(invalid(format!(
                "the login module has neither a keytab nor a ticket cache; add {choices}"
            ))),
            _ => Ok(self),
        }
    }

    /// Reads librdkafka-style properties. Uses the ticket cache if no keytab or password is set.
    pub(super) fn from_properties(settings: &Settings) -> Options {
        let keytab = settings.text(KEYTAB).map(store_from_name);
        let password = settings
            .text("sasl.password")
            .filter(|_| keytab.is_none())
            .map(Secret::new);
        Options {
            principal: settings
                .text(PRINCIPAL)
                .or(settings.text("sasl.username"))
                .map(str::to_owned),
            cache: (keytab.is_none() && password.is_none()).then_some(CredentialStore::Default),
            service: service(settings.text(SERVICE_NAME)),
            keytab,
            password,
            ..Options::default()
        }
    }

    pub(super) fn principal(&self, config: &Config) -> Result<Option<Principal>, SettingError> {
        let name = self
            .principal
            .as_deref()
            .filter(|name| *name != ANY_PRINCIPAL);
        name.map(|name| Principal::parse(name, config.default_realm()))
            .transpose()
            .map_err(to_setting_error)
    }

    pub(super) fn keytab(&self, config: &Config) -> Result<Option<Keytab>, SettingError> {
        let open = |store: &CredentialStore| match store {
            CredentialStore::Named(name) => Keytab::open(name),
            CredentialStore::Default => Keytab::open(&config.default_keytab()?),
        };
        self.keytab
            .as_ref()
            .map(open)
            .transpose()
            .map_err(to_setting_error)
    }
}

/// Returns the one `Krb5LoginModule` of `context`.
pub(crate) fn module<'a>(
    settings: &Settings,
    context: &'a JaasContext,
) -> Result<&'a LoginModule, SettingError> {
    match context.kerberos_modules()[..] {
        [module] => Ok(module),
        [] => Err(SettingError(format!(
            "GSSAPI needs a Kerberos login: set {}={SUN_MODULE} required useKeyTab=true \
             keyTab=\"FILE\" principal=\"NAME\";",
            settings.prefixed(jaas::PROPERTY)
        ))),
        _ => Err(invalid(
            "the module appears more than once in the JAAS section; keep one",
        )),
    }
}

/// Returns the keytab's only principal, for use when none is configured.
pub(super) fn sole_principal(keytab: &Keytab) -> Result<Principal, SettingError> {
    <[Principal; 1]>::try_from(keytab.principals())
        .map(|[principal]| principal)
        .map_err(|all| {
            let names: Vec<String> = all.iter().map(Principal::to_string).collect();
            SettingError(format!(
                "the keytab has {} principals, {}: name one as the principal",
                all.len(),
                quote(&names.join(", "))
            ))
        })
}

pub(super) fn invalid(problem: impl std::fmt::Display) -> SettingError {
    SettingError(format!("Krb5LoginModule: {problem}"))
}

pub(super) fn to_setting_error(error: ottla_kerberos::Error) -> SettingError {
    SettingError(error.to_string())
}

fn service(name: Option<&str>) -> String {
    name.unwrap_or("kafka").to_owned()
}

fn store_from_name(name: &str) -> CredentialStore {
    CredentialStore::Named(
        text_file::path_of_url(name)
            .map_or_else(|| name.to_owned(), |path| path.display().to_string()),
    )
}

fn is_true(module: &LoginModule, key: &str) -> bool {
    module
        .text(key)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Rejects any of `keys` in the wrong letter case, since ignoring it could change the identity.
fn check_option_case(module: &LoginModule, keys: &[&str]) -> Result<(), SettingError> {
    for (given, value) in module.below("") {
        let meant = keys
            .iter()
            .find(|key| key.eq_ignore_ascii_case(given) && !module.options.contains_key(**key));
        if let Some(meant) = meant.filter(|_| !value.eq_ignore_ascii_case("false")) {
            return Err(invalid(format!(
                "{given} is not one of its options; write {meant}"
            )));
        }
    }
    Ok(())
}
