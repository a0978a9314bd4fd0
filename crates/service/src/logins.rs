//! HTTP's basic authentication, with the users of a password file as Jetty reads it. Each line of
//! that file is `USER: PASSWORD,ROLE,…`.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use md5::{Digest, Md5};
use ottla_security::secret::Secret;

use crate::common::properties;

/// Returns the decoded `USER:PASSWORD` of a request.
pub(crate) fn basic_credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))
}

#[derive(Debug)]
struct User {
    /// The password, or its MD5 in lower-case hexadecimal digits.
    secret: Secret,
    is_hashed: bool,
    roles: Vec<String>,
}

/// The users who can log in.
#[derive(Debug, Default)]
pub struct Users(BTreeMap<String, User>);

impl Users {
    /// Reads a password file. An error names the user, and never a password.
    pub fn parse(text: &str) -> Result<Users, String> {
        let mut users = Users::default();
        for (number, (name, entry)) in properties::parse(text).map_err(|error| error.to_string())?.into_iter().enumerate() {
            let mut parts = entry.split(',').map(str::trim);
            let password = parts.next().unwrap_or_default();
            let (secret, is_hashed) = match password.split_once(':') {
                // A line without a separator may be a password, so the message does not repeat it.
                _ if password.is_empty() => return Err(format!("user {} in alphabetical order has no password", number + 1)),
                Some(("MD5", hash)) => (hash.to_ascii_lowercase(), true),
                Some(("OBF", hidden)) => (reveal(hidden).ok_or_else(|| format!("the OBF: password of {name:?} is malformed"))?, false),
                Some((kind @ ("CRYPT" | "MD"), _)) => {
                    return Err(format!(
                        "{name:?} has a password of the kind {kind}:, which is not supported; use MD5:, OBF: or plain text"
                    ));
                }
                _ => (password.to_owned(), false),
            };
            let roles = parts.filter(|role| !role.is_empty()).map(str::to_owned).collect();
            users.0.insert(name, User { secret: Secret::new(secret), is_hashed, roles });
        }
        Ok(users)
    }

    /// Adds a user without roles.
    pub fn add(&mut self, name: &str, password: Secret) {
        self.0.insert(name.to_owned(), User { secret: password, is_hashed: false, roles: Vec::new() });
    }

    fn authenticate(&self, credentials: &[u8]) -> Option<&User> {
        let colon = credentials.iter().position(|byte| *byte == b':')?;
        let (user, guess) = (self.0.get(str::from_utf8(&credentials[..colon]).ok()?)?, &credentials[colon + 1..]);
        let matches = match user.is_hashed {
            true => user.secret.matches(Md5::digest(guess).iter().map(|byte| format!("{byte:02x}")).collect::<String>().as_bytes()),
            false => user.secret.matches(guess),
        };
        matches.then_some(user)
    }
}

/// Undoes Jetty's obfuscation, which has four digits of base 36 for each byte, and a `U` before
/// those of a byte outside ASCII.
fn reveal(mut hidden: &str) -> Option<String> {
    let mut bytes = Vec::new();
    while !hidden.is_empty() {
        let wide = hidden.strip_prefix('U');
        let (digits, rest) = wide.unwrap_or(hidden).split_at_checked(4)?;
        let number = u32::from_str_radix(digits, 36).ok()?;
        let byte = if wide.is_some() { number >> 8 } else { (number / 256 + number % 256).checked_sub(254)? / 2 };
        bytes.push(u8::try_from(byte).ok()?);
        hidden = rest;
    }
    String::from_utf8(bytes).ok().filter(|password| !password.is_empty())
}

/// Who may send requests.
#[derive(Debug)]
pub struct Logins {
    pub realm: String,
    pub users: Users,
    /// A user needs one of these. `*` stands for any role, and `**` admits users without one too.
    pub roles: Vec<String>,
    /// The paths that need no login. One that ends with `/*` includes all below it.
    pub open_paths: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Admitted,
    Unknown,
    LacksRole,
}

impl Logins {
    pub(crate) fn check(&self, path: &str, headers: &HeaderMap) -> Verdict {
        let is_below = |folder: &str| path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        if self.open_paths.iter().any(|open| open == path || open.strip_suffix("/*").is_some_and(is_below)) {
            return Verdict::Admitted;
        }
        let Some(user) = basic_credentials(headers).and_then(|credentials| self.users.authenticate(&credentials)) else {
            return Verdict::Unknown;
        };
        let admits = |role: &String| role == "**" || user.roles.iter().any(|own| role == "*" || own == role);
        if self.roles.iter().any(admits) { Verdict::Admitted } else { Verdict::LacksRole }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(roles: &[&str], path: &str, credentials: &str) -> Verdict {
        let file = "ann: secret, admin\nbob=MD5:5EBE2294ECD0E0F08EAB7690D2A6EE69,reader\r\ncy: OBF:1yta1t331v8w1v9q1t331ytc";
        let roles = roles.iter().map(|role| (*role).to_owned()).collect();
        let logins =
            Logins { realm: String::new(), users: Users::parse(file).expect("valid"), roles, open_paths: vec!["/v1/*".to_owned()] };
        let value = format!("basic {}", STANDARD.encode(credentials)).parse().expect("a header");
        logins.check(path, &HeaderMap::from_iter([(AUTHORIZATION, value)]))
    }

    #[test]
    fn each_kind_of_password_admits_only_itself() {
        for user in ["ann", "bob", "cy"] {
            assert_eq!(check(&["**"], "/", &format!("{user}:secret")), Verdict::Admitted, "{user}");
            for guess in ["", "secre", "5ebe2294ecd0e0f08eab7690d2a6ee69", "OBF:1yta1t331v8w1v9q1t331ytc"] {
                assert_eq!(check(&["**"], "/", &format!("{user}:{guess}")), Verdict::Unknown, "{user}:{guess}");
            }
        }
    }

    #[test]
    fn a_user_needs_a_role_except_on_open_paths() {
        assert_eq!(check(&["admin"], "/", "ann:secret"), Verdict::Admitted);
        assert_eq!(check(&["admin"], "/", "bob:secret"), Verdict::LacksRole);
        assert_eq!(check(&["*"], "/", "bob:secret"), Verdict::Admitted);
        assert_eq!(check(&["*"], "/", "cy:secret"), Verdict::LacksRole);
        assert_eq!(check(&["admin"], "/v1/metadata", ""), Verdict::Admitted);
        assert_eq!(check(&["admin"], "/v10", ""), Verdict::Unknown);
    }

    #[test]
    fn a_password_that_cannot_be_checked_is_refused_and_not_shown() {
        for line in ["ann: CRYPT:hunter2", "ann: OBF:hunter2", "ann: OBF:0000", "hunter2"] {
            assert!(!Users::parse(line).expect_err(line).contains("hunter2"));
        }
    }
}
