//! Finds the JAAS entry for GSSAPI. Other mechanisms ignore it, even if it is invalid.

use super::{
    JaasContext, LoginModule, PROPERTY, candidate_sections, expand_module_options, parse_file,
    parse_property, read_file,
};
use crate::java_properties;
use crate::settings::{SettingError, Settings};

pub(crate) const SUN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
pub(crate) const IBM_MODULE: &str = "com.ibm.security.auth.module.Krb5LoginModule";

pub(super) fn is_kerberos(module: &LoginModule) -> bool {
    [SUN_MODULE, IBM_MODULE].contains(&module.class.as_str())
}

impl JaasContext {
    /// Loads all login modules for a client or listener. A listener passes its GSSAPI `settings`.
    pub(crate) fn for_kerberos(
        settings: &Settings,
        listener: Option<&str>,
    ) -> Result<JaasContext, SettingError> {
        if let Some(text) = settings.prefixed_text(PROPERTY) {
            return parse_property(text)
                .and_then(|module| validate_modules(vec![module]))
                .map_err(|problem| settings.error(PROPERTY, problem));
        }
        let java_options = java_properties::all()?;
        let Some((path, text)) = read_file(java_options)? else {
            return Ok(JaasContext::default());
        };
        let context = parse_file(&text).and_then(|mut file| {
            let modules = candidate_sections(listener)
                .iter()
                .find_map(|section| file.remove(section))
                .unwrap_or_default();
            validate_modules(expand_module_options(modules, java_options)?)
        });
        context
            .map_err(|problem| SettingError(format!("the JAAS file {}: {problem}", path.display())))
    }

    pub(crate) fn kerberos_modules(&self) -> Vec<&LoginModule> {
        self.modules
            .iter()
            .filter(|module| is_kerberos(module))
            .collect()
    }
}

fn validate_modules(modules: Vec<LoginModule>) -> Result<JaasContext, String> {
    let (kerberos, others): (Vec<_>, Vec<_>) = modules.into_iter().partition(is_kerberos);
    kerberos
        .iter()
        .try_for_each(|module| java_properties::check_login_module(&module.class))?;
    let mut context = JaasContext::new(others)?;
    context.modules.extend(kerberos);
    Ok(context)
}
