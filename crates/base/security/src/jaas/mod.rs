//! Finds the JAAS options of a client or a listener: in `sasl.jaas.config`, or else in the file
//! that `-Djava.security.auth.login.config` names in `KAFKA_OPTS` or a variable like it. Source:
//! `JaasContext`.

pub(crate) mod kerberos;
mod syntax;
#[cfg(test)]
mod tests;

use ottla_wire::common::java_options::JavaOptions;

pub use self::syntax::{LoginModule, parse_file, parse_property};
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{java_properties, text_file};

pub(crate) const PROPERTY: &str = "sasl.jaas.config";
pub(crate) const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub(crate) const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
pub(crate) const OAUTH_MODULE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
pub(crate) const IAM_MODULE: &str = "software.amazon.msk.auth.iam.IAMLoginModule";

/// Returns the JAAS file's path and content, if the Java options specify one.
fn read_file(
    java_options: &JavaOptions,
) -> Result<Option<(std::path::PathBuf, String)>, SettingError> {
    let Some(option) = java_options.get(java_properties::JAAS_FILE) else {
        return Ok(None);
    };
    // Accept Java's `==path` syntax, which means to use only this file.
    let path = option.value.trim_start_matches('=');
    let path = text_file::path_of_url(path).unwrap_or_else(|| path.into());
    let text = text_file::read_text(&path).map_err(|problem| {
        SettingError(format!("cannot load the JAAS file of {option}: {problem}"))
    })?;
    Ok(Some((path, text)))
}

fn expand_module_options(
    mut modules: Vec<LoginModule>,
    java_options: &JavaOptions,
) -> Result<Vec<LoginModule>, String> {
    for (key, value) in modules.iter_mut().flat_map(|module| &mut module.options) {
        *value = expand(value.expose(), java_options).ok_or(format!(
            "{key} has a ${{NAME}}, but KAFKA_OPTS has no -DNAME=VALUE"
        ))?;
    }
    Ok(modules)
}

/// Returns the modules of one section of the JAAS file, whatever their classes are.
pub fn read_section(name: &str) -> Result<Vec<LoginModule>, SettingError> {
    let java_options = java_properties::all()?;
    let Some((path, text)) = read_file(java_options)? else {
        return Ok(Vec::new());
    };
    let modules = parse_file(&text).and_then(|mut file| {
        expand_module_options(file.remove(name).unwrap_or_default(), java_options)
    });
    modules.map_err(|problem| SettingError(format!("the JAAS file {}: {problem}", path.display())))
}

/// The login modules of a client, or of one mechanism of a listener.
#[derive(Debug, Default)]
pub(crate) struct JaasContext {
    pub(crate) modules: Vec<LoginModule>,
}

impl JaasContext {
    pub(crate) fn load_for_client(settings: &Settings) -> Result<JaasContext, SettingError> {
        JaasContext::load(settings, None)
    }

    /// Loads a listener's login modules. `settings` must be scoped to one SASL mechanism.
    pub(crate) fn load_for_listener(
        settings: &Settings,
        listener: &str,
    ) -> Result<JaasContext, SettingError> {
        JaasContext::load(settings, Some(listener))
    }

    fn load(settings: &Settings, listener: Option<&str>) -> Result<JaasContext, SettingError> {
        let Some(text) = settings.prefixed_text(PROPERTY) else {
            return JaasContext::from_file(
                java_properties::all()?,
                &candidate_sections(listener)
                    .iter()
                    .map(String::as_str)
                    .collect::<Vec<_>>(),
            );
        };
        parse_property(text)
            .and_then(|module| JaasContext::new(vec![module]))
            .map_err(|problem| settings.error(PROPERTY, problem))
    }

    /// Loads the first of `sections` that exists in the JAAS file.
    fn from_file(
        java_options: &JavaOptions,
        sections: &[&str],
    ) -> Result<JaasContext, SettingError> {
        let Some((path, text)) = read_file(java_options)? else {
            return Ok(JaasContext::default());
        };
        let context = parse_file(&text).and_then(|mut file| {
            let mut modules = sections
                .iter()
                .find_map(|section| file.remove(*section))
                .unwrap_or_default();
            // All mechanisms share a section, but only GSSAPI needs its Kerberos modules.
            modules.retain(|module| !module.class.ends_with(".Krb5LoginModule"));
            JaasContext::new(expand_module_options(modules, java_options)?)
        });
        context
            .map_err(|problem| SettingError(format!("the JAAS file {}: {problem}", path.display())))
    }

    /// Fails if a module is disallowed, or is not for PLAIN, SCRAM, OAUTHBEARER or MSK IAM.
    fn new(modules: Vec<LoginModule>) -> Result<JaasContext, String> {
        modules
            .iter()
            .try_for_each(|module| java_properties::check_login_module(&module.class))?;
        match modules.iter().find(|module| {
            ![PLAIN_MODULE, SCRAM_MODULE, OAUTH_MODULE, IAM_MODULE].contains(&module.class.as_str())
        }) {
            Some(other) if kerberos::is_kerberos(other) => {
                Err(format!("{} is for the mechanism GSSAPI only", other.class))
            }
            Some(other) => Err(format!(
                "ottla cannot run the Java class {:?}; use {PLAIN_MODULE}, {SCRAM_MODULE} or \
                 {OAUTH_MODULE}",
                other.class
            )),
            None => Ok(JaasContext { modules }),
        }
    }

    /// Merges the options of all modules of `class`. Earlier modules take precedence.
    pub(crate) fn module(&self, class: &str) -> LoginModule {
        let modules = self
            .modules
            .iter()
            .rev()
            .filter(|module| module.class == class);
        LoginModule {
            class: class.to_owned(),
            options: modules.flat_map(|module| module.options.clone()).collect(),
        }
    }
}

/// Returns the JAAS section names to try for a listener or client, in order of precedence.
fn candidate_sections(listener: Option<&str>) -> Vec<String> {
    match listener {
        Some(listener) => vec![
            format!("{}.KafkaServer", listener.to_lowercase()),
            "KafkaServer".to_owned(),
        ],
        None => vec!["KafkaClient".to_owned()],
    }
}

/// Replaces each `${name}` with that system property. Returns `None` if one is not set.
fn expand(mut value: &str, java_options: &JavaOptions) -> Option<Secret> {
    let mut expanded = String::new();
    while let Some((before, rest)) = value.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        // In Java, `${/}` stands for the file separator.
        expanded.extend([
            before,
            if name == "/" {
                name
            } else {
                java_options.get(name)?.value.as_str()
            },
        ]);
        value = after;
    }
    Some(Secret::new(expanded + value))
}

/// Returns a client's `sasl.jaas.config` for PLAIN or a SCRAM mechanism.
pub fn password_entry(mechanism: &str, user: &str, password: &str) -> String {
    let quoted = |text: &str| {
        text.replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace('\n', "\\n")
            .replace('\r', "\\r")
    };
    let module = if mechanism == "PLAIN" {
        PLAIN_MODULE
    } else {
        SCRAM_MODULE
    };
    // The octal escape keeps config providers from resolving user input as a file reference.
    format!(
        "{module} required username=\"{}\" password=\"{}\";",
        quoted(user),
        quoted(password)
    )
    .replace('$', "\\044")
}
