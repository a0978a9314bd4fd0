//! Parses krb5.conf. All Kerberos programs share the file, so unknown settings are ignored.

mod profile;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use self::profile::Profile;
use crate::crypto::Enctype;
use crate::error::Error;

const SYSTEM_FILE: &str = "/etc/krb5.conf";
const LIBDEFAULTS: &str = "libdefaults";

/// The settings from krb5.conf.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    profile: Profile,
    pub(crate) clock_skew_secs: i64,
    pub(crate) ticket_lifetime_secs: i64,
    /// Requests larger than this many bytes try TCP before UDP.
    pub(crate) udp_preference_limit: usize,
    /// The response timeout for each KDC address.
    pub(crate) kdc_timeout: Duration,
    /// How many times a UDP request is sent within `kdc_timeout`.
    pub(crate) max_retries: u32,
    pub(crate) dns_lookup_kdc: bool,
    pub(crate) dns_canonicalize_hostname: bool,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            profile: Profile::default(),
            clock_skew_secs: 300,
            ticket_lifetime_secs: 86_400,
            udp_preference_limit: 1465,
            kdc_timeout: Duration::from_secs(5),
            max_retries: 3,
            dns_lookup_kdc: true,
            dns_canonicalize_hostname: true,
        }
    }
}

impl Config {
    /// Reads `path` (`java.security.krb5.conf`), else the files in `KRB5_CONFIG`, else
    /// `/etc/krb5.conf`. Only the last may be missing.
    pub fn load(path: Option<&Path>) -> Result<Config, Error> {
        Config::read(&config_files(path, std::env::var_os("KRB5_CONFIG")))
    }

    fn read(files: &[PathBuf]) -> Result<Config, Error> {
        let mut profile = Profile::default();
        files.iter().try_for_each(|file| profile.read(file, 0))?;
        Config::from_profile(profile)
    }

    pub fn parse(text: &str) -> Result<Config, Error> {
        let mut profile = Profile::default();
        profile.parse(text, "krb5.conf", 0)?;
        Config::from_profile(profile)
    }

    fn from_profile(profile: Profile) -> Result<Config, Error> {
        let mut config = Config {
            profile,
            ..Config::default()
        };
        let duration =
            |name| config.setting(name, parse_duration_secs, "seconds, or a time such as 10h");
        let skew = duration("clockskew")?;
        let lifetime = duration("ticket_lifetime")?;
        let number = |name| {
            config.setting(
                name,
                |text| text.parse::<u32>().ok().map(i64::from),
                "a number",
            )
        };

        let limit = number("udp_preference_limit")?;
        let retries = number("max_retries")?;
        let timeout_ms = config.setting(
            "kdc_timeout",
            timeout_ms,
            "milliseconds, or a time such as 5s",
        )?;
        let switch = |name| config.setting(name, parse_boolean, "true or false");
        let lookup = switch("dns_lookup_kdc")?.or(switch("dns_fallback")?);
        let canonicalize = switch("dns_canonicalize_hostname")?;

        config.clock_skew_secs = skew.unwrap_or(config.clock_skew_secs);
        config.ticket_lifetime_secs = lifetime
            .filter(|secs| *secs > 0)
            .unwrap_or(config.ticket_lifetime_secs);

        config.udp_preference_limit =
            limit.map_or(config.udp_preference_limit, |limit| limit as usize);
        config.max_retries =
            retries.map_or(config.max_retries, |retries| retries.clamp(1, 10) as u32);
        config.kdc_timeout = timeout_ms
            .filter(|ms| *ms > 0)
            .map_or(config.kdc_timeout, |ms| {
                Duration::from_millis(ms.min(120_000) as u64)
            });
        // `parse_boolean` gives 0 for false. Both switches are on unless they are set to that.
        config.dns_lookup_kdc = lookup != Some(0);
        config.dns_canonicalize_hostname = canonicalize != Some(0);
        Ok(config)
    }

    /// Parses the `libdefaults` setting `name`, if it is set. `expected` describes a valid value
    /// for the error message.
    fn setting(
        &self,
        name: &str,
        read: fn(&str) -> Option<i64>,
        expected: &str,
    ) -> Result<Option<i64>, Error> {
        let Some(value) = self.profile.get(&[LIBDEFAULTS, name]) else {
            return Ok(None);
        };
        read(value).map(Some).ok_or_else(|| {
            Error::new(format!(
                "{name} in {} is \"{value}\"; write {expected}",
                self.origin()
            ))
        })
    }

    /// Returns the config file's name, for error messages.
    pub(crate) fn origin(&self) -> String {
        self.profile
            .files
            .first()
            .map_or_else(|| "krb5.conf".to_owned(), |file| file.display().to_string())
    }

    /// Overrides the default realm and its KDCs, like `java.security.krb5.realm` and `.kdc`.
    pub fn set_default_realm(&mut self, realm: &str, kdcs: &[&str]) {
        self.profile
            .replace(&[LIBDEFAULTS, "default_realm"], &[realm]);
        if !kdcs.is_empty() {
            self.profile.replace(&["realms", realm, "kdc"], kdcs);
        }
    }

    pub fn default_realm(&self) -> Option<&str> {
        self.profile.get(&[LIBDEFAULTS, "default_realm"])
    }

    /// Returns the name for `Keytab::open`: `KRB5_KTNAME`, `default_keytab_name` or the system's.
    pub fn default_keytab(&self) -> Result<String, Error> {
        self.file_name("KRB5_KTNAME", "default_keytab_name", "/etc/krb5.keytab")
    }

    pub(crate) fn default_cache(&self) -> Result<String, Error> {
        // macOS's `kinit` uses an `API:` cache, so a missing-file error would be misleading.
        let default = if cfg!(target_os = "macos") {
            "API:"
        } else if cfg!(windows) {
            "MSLSA:"
        } else {
            "/tmp/krb5cc_%{uid}"
        };
        self.file_name("KRB5CCNAME", "default_ccache_name", default)
    }

    fn file_name(&self, variable: &str, setting: &str, default: &str) -> Result<String, Error> {
        if let Some(name) = std::env::var(variable).ok().filter(|name| !name.is_empty()) {
            return Ok(name);
        }
        expand(self.profile.get(&[LIBDEFAULTS, setting]).unwrap_or(default)).map_err(|token| {
            Error::new(format!(
                "{setting} in {} has the unknown token %{{{token}}}; set {variable}",
                self.origin()
            ))
        })
    }

    pub(crate) fn kcm_socket(&self) -> &str {
        self.profile
            .get(&[LIBDEFAULTS, "kcm_socket"])
            .unwrap_or("/var/run/.heim_org.h5l.kcm-socket")
    }

    /// Returns a realm's `kdc` entries. As in Java, one line may list several.
    pub(crate) fn kdcs(&self, realm: &str) -> Vec<&str> {
        self.profile
            .all(&["realms", realm, "kdc"])
            .into_iter()
            .flat_map(words)
            .collect()
    }

    /// Looks up a lowercase host, or its closest parent domain, in `[domain_realm]`.
    pub(crate) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let domains = host
            .match_indices('.')
            .flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        [host]
            .into_iter()
            .chain(domains)
            .find_map(|name| self.profile.get(&["domain_realm", name]))
    }

    /// Returns the intermediate realms in `[capaths]` from the client realm to the service realm.
    pub(crate) fn realms_between(&self, client: &str, service: &str) -> Vec<&str> {
        self.profile
            .all(&["capaths", client, service])
            .into_iter()
            .flat_map(words)
            .filter(|realm| *realm != ".")
            .collect()
    }

    /// Returns the supported encryption types in `setting`, falling back to `permitted_enctypes`.
    pub(crate) fn enctypes(&self, setting: &str) -> Result<Vec<Enctype>, Error> {
        let found = [setting, "permitted_enctypes"]
            .into_iter()
            .find_map(|name| Some((name, self.profile.get(&[LIBDEFAULTS, name])?)));
        let Some((name, list)) = found else {
            return Ok(Enctype::ALL.to_vec());
        };

        let mut enctypes = Vec::new();
        for word in words(&list.to_ascii_lowercase()) {
            for enctype in Enctype::ALL.into_iter().filter(|enctype| {
                enctype
                    .names()
                    .contains(&word.trim_start_matches(['+', '-']))
            }) {
                if word.starts_with('-') {
                    enctypes.retain(|other| *other != enctype);
                } else if !enctypes.contains(&enctype) {
                    enctypes.push(enctype);
                }
            }
        }

        if enctypes.is_empty() {
            let origin = self.origin();
            return Err(Error::new(format!(
                "{name} in {origin} is \"{list}\", and only AES is supported; add \
                 aes256-cts-hmac-sha1-96"
            )));
        }

        Ok(enctypes)
    }
}

/// Skips missing files, as MIT does. If all are missing, keeps the first to report its error.
fn config_files(path: Option<&Path>, variable: Option<OsString>) -> Vec<PathBuf> {
    let named: Vec<PathBuf> = match (path, variable.filter(|list| !list.is_empty())) {
        (Some(path), _) => vec![path.to_owned()],
        (None, Some(list)) => std::env::split_paths(&list).collect(),
        (None, None) => {
            return Some(PathBuf::from(SYSTEM_FILE))
                .filter(|file| file.exists())
                .into_iter()
                .collect();
        }
    };
    let present: Vec<PathBuf> = named.iter().filter(|file| file.exists()).cloned().collect();
    if present.is_empty() { named } else { present }
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split([' ', '\t', ',']).filter(|word| !word.is_empty())
}

/// Parses a duration such as `90`, `1d 2h3m4s` or `2:03:04`.
fn parse_duration_secs(text: &str) -> Option<i64> {
    let number = |digits: &str| digits.trim().parse::<u32>().ok().map(i64::from);
    if let Some((hours, rest)) = text.split_once(':') {
        let (minutes, secs) = rest.split_once(':').unwrap_or((rest, "0"));
        return Some(number(hours)? * 3600 + number(minutes)? * 60 + number(secs)?);
    }
    let mut sum = 0;
    let mut rest = text;
    for (unit, secs) in [('d', 86_400), ('h', 3600), ('m', 60), ('s', 1)] {
        if let Some((count, after)) = rest.split_once(unit) {
            sum += number(count)? * secs;
            rest = after;
        }
    }
    if rest.is_empty() {
        Some(sum)
    } else {
        Some(sum + number(rest)?)
    }
}

/// Parses a KDC timeout. Bare numbers are milliseconds in Java but seconds in Heimdal, so values
/// too small to be milliseconds (below 100) are read as seconds.
fn timeout_ms(text: &str) -> Option<i64> {
    text.parse::<i64>()
        .ok()
        .filter(|ms| *ms >= 100)
        .or_else(|| Some(parse_duration_secs(text)? * 1000))
}

fn parse_boolean(text: &str) -> Option<i64> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "true" | "t" | "1" | "on" | "fallback" => Some(1),
        "n" | "no" | "false" | "nil" | "0" | "off" => Some(0),
        _ => None,
    }
}

/// Expands MIT path tokens such as `%{uid}`. Returns an unknown token as the error.
fn expand(name: &str) -> Result<String, &str> {
    let mut parts = name.split("%{");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (token, rest) = part.split_once('}').ok_or(part)?;
        expanded += &match token {
            "uid" | "USERID" => ottla_sys::process::real_user_id().ok_or(token)?.to_string(),
            "euid" => ottla_sys::process::user_id().ok_or(token)?.to_string(),
            "username" => std::env::var("USER")
                .or_else(|_| std::env::var("LOGNAME"))
                .map_err(|_| token)?,
            "TEMP" => std::env::temp_dir().display().to_string(),
            "null" => String::new(),
            _ => return Err(token),
        };
        expanded += rest;
    }
    Ok(expanded)
}
