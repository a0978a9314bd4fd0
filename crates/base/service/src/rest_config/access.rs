//! REST API access settings: authentication and CORS.

use std::path::Path;

use anyhow::{Context, anyhow, bail};
use hyper::header::HeaderValue;
use ottla_security::jaas::read_section as jaas_section;
use ottla_security::text_file::read_properties_text;

use super::keys::Keys;
use crate::http_server::Cors;
use crate::logins::{Logins, Users};

/// An ottla extension that names the password file directly, without a JAAS file.
const PASSWORD_FILE: &str = "authentication.password.file";
const METHOD: &str = "authentication.method";
const ROLES: &str = "authentication.roles";

/// Reads `authentication.*`. `own` is the default set of users, `name` the default realm, and
/// `java_options` the environment variable that may specify a JAAS file.
pub fn logins(
    keys: &mut Keys,
    own: Option<Users>,
    name: &str,
    java_options: &str,
) -> anyhow::Result<Option<Logins>> {
    // Detect empty values, which Docker Compose substitutes for unset variables.
    let [empty_file, empty_method, empty_roles] =
        [PASSWORD_FILE, METHOD, ROLES].map(|key| keys.is_empty(key).then_some(key));
    let file = keys.text(PASSWORD_FILE);
    let realm = keys.text("authentication.realm");
    let roles = keys.list(ROLES);
    let open_paths = keys.list("authentication.skip.paths").unwrap_or_default();
    let method = keys.text(METHOD).map(|method| method.to_ascii_uppercase());
    let realm_has_jaas_section = method.as_deref() == Some("BASIC")
        && !realm
            .as_deref()
            .map(jaas_section)
            .transpose()?
            .unwrap_or_default()
            .is_empty();

    let own = own.filter(|_| !realm_has_jaas_section);
    // The role `**` admits every user, and `*` every user who has a role.
    let (users, default_role) = match (method.as_deref(), file, own) {
        (Some("NONE"), Some(_), _) => bail!(
            "{METHOD}=NONE would disable the authentication set by {PASSWORD_FILE}; remove one of \
             them"
        ),
        (Some("NONE"), None, _) => return Ok(None),
        (None | Some("BASIC"), Some(file), _) => (read_users(&file)?, "**"),
        (None | Some("BASIC"), None, Some(_))
            if roles
                .as_ref()
                .is_some_and(|roles| roles.iter().all(|role| !role.starts_with('*'))) =>
        {
            bail!(
                "{ROLES} would admit nobody, because the broker's users have no roles; remove it, \
                 or set {PASSWORD_FILE}"
            )
        }
        (None | Some("BASIC"), None, Some(own)) => (own, "**"),
        (Some("BASIC"), None, None) => (
            read_users(&password_file(realm.as_deref(), java_options)?)?,
            "*",
        ),
        (None, None, None) if realm.is_none() && roles.is_none() => {
            let Some(key) = empty_file.or(empty_method) else {
                return Ok(None);
            };
            bail!("{key} is empty, so there would be no login; give it a value, or remove the key")
        }
        (None, None, None) => bail!(
            "authentication.realm and authentication.roles protect nothing without \
             authentication.method=BASIC"
        ),
        (Some(other), ..) => {
            bail!("authentication.method is {other:?}; only BASIC and NONE are supported")
        }
    };

    if empty_roles.is_some() {
        bail!("{ROLES} is empty; name the roles that may log in, or ** for all users");
    }

    let roles = roles.unwrap_or_else(|| vec![default_role.to_owned()]);
    Ok(Some(Logins {
        roles,
        open_paths,
        ..Logins::allow_any_role(realm.as_deref().unwrap_or(name), users)
    }))
}

/// Returns the password file configured in the realm's JAAS section.
fn password_file(realm: Option<&str>, java_options: &str) -> anyhow::Result<String> {
    let modules = realm.map(jaas_section).transpose()?.unwrap_or_default();
    match &modules[..] {
        [] => bail!(
            "authentication.method=BASIC has no users; set {PASSWORD_FILE}, or name a section of \
             the JAAS file with authentication.realm, and that file with \
             {java_options}=-Djava.security.auth.login.config=FILE"
        ),
        [module] if module.class.ends_with(".PropertyFileLoginModule") => Ok(module
            .text("file")
            .context("the PropertyFileLoginModule in the JAAS file has no option file=\"…\"")?
            .to_owned()),
        _ => {
            let classes: Vec<&str> = modules.iter().map(|module| module.class.as_str()).collect();
            bail!(
                "the realm in the JAAS file has {}; only one PropertyFileLoginModule is supported",
                classes.join(" and ")
            )
        }
    }
}

fn read_users(file: &str) -> anyhow::Result<Users> {
    let text = read_properties_text(Path::new(file)).map_err(anyhow::Error::msg)?;
    Users::parse(&text).map_err(|problem| anyhow!("invalid password file {file}: {problem}"))
}

pub fn cors(keys: &mut Keys) -> anyhow::Result<Option<Cors>> {
    let Some(origins) = keys.list("access.control.allow.origin") else {
        return Ok(None);
    };
    let mut header = |key: &str, default: &str| {
        HeaderValue::from_str(keys.text(key).as_deref().unwrap_or(default))
            .map_err(|_| anyhow!("{key} has a control character"))
    };
    let methods = header("access.control.allow.methods", "GET,POST,HEAD")?;
    let headers = header(
        "access.control.allow.headers",
        "X-Requested-With,Content-Type,Accept,Origin",
    )?;
    Ok(Some(Cors {
        origins,
        methods,
        headers,
    }))
}
