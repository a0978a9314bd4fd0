//! HTTP Basic authentication against a cluster's users or a Jetty password file, whose lines are
//! `USER: PASSWORD,ROLE,…`.

use std::collections::BTreeMap;
use std::sync::Arc;

use md5::{Digest, Md5};
use ottla_client_core::ClientError;
use ottla_security::secret::Secret;
use ottla_wire::common::properties;

use crate::caller::{Caller, Permissions};
use crate::cluster_users::ClusterUsers;
use crate::throttle::Throttle;

#[derive(Clone, Debug)]
struct User {
    /// The password, or its MD5 in lower-case hexadecimal digits.
    secret: Secret,
    is_hashed: bool,
    roles: Vec<String>,
}

/// The users who can log in.
#[derive(Clone, Debug, Default)]
pub struct Users {
    listed: BTreeMap<String, User>,
    /// The cluster's users, who have no roles.
    cluster: Option<Arc<ClusterUsers>>,
}

impl Users {
    /// Reads a password file. An error names the user, and never a password.
    pub fn parse(text: &str) -> Result<Users, String> {
        let mut users = Users::default();
        for (number, (name, entry)) in properties::parse(text)
            .map_err(|error| error.to_string())?
            .into_iter()
            .enumerate()
        {
            let mut parts = entry.split(',').map(str::trim);
            let password = parts.next().unwrap_or_default();
            let (secret, is_hashed) = match password.split_once(':') {
                // A line without a separator may be a password, so the message does not repeat it.
                _ if password.is_empty() => {
                    return Err(format!(
                        "user {} in alphabetical order has no password",
                        number + 1
                    ));
                }
                Some(("MD5", hash)) => (hash.to_ascii_lowercase(), true),
                Some(("OBF", hidden)) => (
                    deobfuscate(hidden)
                        .ok_or_else(|| format!("the OBF: password of {name:?} is malformed"))?,
                    false,
                ),
                Some((kind @ ("CRYPT" | "MD"), _)) => {
                    return Err(format!(
                        "{name:?} has a password of the kind {kind}:, which is not supported; use \
                         MD5:, OBF: or plain text"
                    ));
                }
                _ => (password.to_owned(), false),
            };

            let roles = parts
                .filter(|role| !role.is_empty())
                .map(str::to_owned)
                .collect();
            users.listed.insert(
                name,
                User {
                    secret: Secret::new(secret),
                    is_hashed,
                    roles,
                },
            );
        }

        Ok(users)
    }

    /// Adds a user without roles.
    pub fn add(&mut self, name: &str, password: Secret) {
        self.listed.insert(
            name.to_owned(),
            User {
                secret: password,
                is_hashed: false,
                roles: Vec::new(),
            },
        );
    }

    /// Also accepts the cluster's users, with the permissions from its ACLs.
    pub fn add_cluster(&mut self, cluster: ClusterUsers) {
        self.cluster = Some(Arc::new(cluster));
    }

    fn authenticate(&self, name: &str, guess: &[u8]) -> Option<&User> {
        let user = self.listed.get(name)?;
        let matches = match user.is_hashed {
            true => user.secret.matches(
                Md5::digest(guess)
                    .iter()
                    .map(|byte| format!("{byte:02x}"))
                    .collect::<String>()
                    .as_bytes(),
            ),
            false => user.secret.matches(guess),
        };
        matches.then_some(user)
    }
}

/// Decodes Jetty's obfuscation: four base-36 digits per byte, prefixed with `U` if non-ASCII.
fn deobfuscate(mut hidden: &str) -> Option<String> {
    let mut bytes = Vec::new();
    while !hidden.is_empty() {
        let wide = hidden.strip_prefix('U');
        let (digits, rest) = wide.unwrap_or(hidden).split_at_checked(4)?;
        let number = u32::from_str_radix(digits, 36).ok()?;
        let byte = if wide.is_some() {
            number >> 8
        } else {
            (number / 256 + number % 256).checked_sub(254)? / 2
        };
        bytes.push(u8::try_from(byte).ok()?);
        hidden = rest;
    }
    String::from_utf8(bytes)
        .ok()
        .filter(|password| !password.is_empty())
}

/// A server's authentication settings.
#[derive(Debug)]
pub struct Logins {
    pub realm: String,
    pub users: Users,
    /// The allowed roles. `*` matches any role, and `**` also admits users without a role.
    pub roles: Vec<String>,
    /// The paths exempt from authentication. A trailing `/*` includes all subpaths.
    pub open_paths: Vec<String>,
    /// The topics that no listed user may read or write through the service.
    pub kept_topics: Arc<[String]>,
}

#[derive(Debug)]
pub(crate) enum AuthError {
    /// The credentials were not accepted. The reason is only logged.
    Unknown(&'static str),
    LacksRole,
    Unchecked(ClientError),
}

impl Logins {
    /// Admits every user, with or without a role.
    pub fn allow_any_role(realm: &str, users: Users) -> Logins {
        Logins {
            realm: realm.to_owned(),
            users,
            roles: vec!["**".to_owned()],
            open_paths: Vec::new(),
            kept_topics: Arc::default(),
        }
    }

    /// Returns whether users are authenticated against the cluster.
    pub fn uses_cluster_users(&self) -> bool {
        self.users.cluster.is_some()
    }

    pub fn cluster_users(&self) -> Option<Arc<ClusterUsers>> {
        self.users.cluster.clone()
    }

    pub(crate) fn is_open(&self, path: &str) -> bool {
        let is_below = |folder: &str| {
            path.strip_prefix(folder)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.open_paths
            .iter()
            .any(|open| open == path || open.strip_suffix("/*").is_some_and(is_below))
    }

    /// Records the claimed user name, authenticates the caller and returns its permissions.
    pub(crate) async fn check(
        &self,
        throttle: &Throttle,
        caller: &Caller,
    ) -> Result<Permissions, AuthError> {
        const INVALID_CREDENTIALS: AuthError = AuthError::Unknown("wrong user or password");

        let (name, password) = caller.credentials().ok_or(AuthError::Unknown("no login"))?;
        caller.set_user(&String::from_utf8_lossy(&name));

        let check = async {
            let name = str::from_utf8(&name).map_err(|_| INVALID_CREDENTIALS)?;
            if let Some(user) = self.users.authenticate(name, &password) {
                return Ok((
                    &user.roles[..],
                    if self.kept_topics.is_empty() {
                        Permissions::All
                    } else {
                        Permissions::AllBut(Arc::clone(&self.kept_topics))
                    },
                ));
            }

            let (Some(cluster), Ok(password)) = (&self.users.cluster, str::from_utf8(&password))
            else {
                return Err(INVALID_CREDENTIALS);
            };

            // Box the large client future, so that it does not enlarge every request's future.
            let user = Box::pin(cluster.admit(name, &Secret::new(password)))
                .await
                .map_err(AuthError::Unchecked)?;
            Ok((
                &[][..],
                Permissions::ClusterAcls(user.ok_or(INVALID_CREDENTIALS)?),
            ))
        };

        let (roles, rights) = throttle
            .attempt(caller.address(), (&name, &password), check)
            .await?;
        // As in Jetty, `**` admits every user, and `*` every user who has a role.
        let admits =
            |role: &String| role == "**" || roles.iter().any(|own| role == "*" || own == role);

        if self.roles.iter().any(admits) {
            Ok(rights)
        } else {
            Err(AuthError::LacksRole)
        }
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn logins(roles: &[&str]) -> Logins {
        let file = "ann: secret, admin\nbob=MD5:5EBE2294ECD0E0F08EAB7690D2A6EE69,reader\r\ncy: OBF:1yta1t331v8w1v9q1t331ytc";
        let roles = roles.iter().map(|role| (*role).to_owned()).collect();
        Logins {
            roles,
            open_paths: vec!["/v1/*".to_owned()],
            ..Logins::allow_any_role("", Users::parse(file).expect("valid"))
        }
    }

    async fn check(roles: &[&str], credentials: &str) -> Result<Permissions, AuthError> {
        let login = format!("basic {}", STANDARD.encode(credentials))
            .parse()
            .expect("a header");
        logins(roles)
            .check(
                &Throttle::default(),
                &Caller::new("", [127, 0, 0, 1].into(), String::new(), Some(login)),
            )
            .await
    }

    #[tokio::test(start_paused = true)]
    async fn each_password_format_accepts_only_the_right_password() {
        for user in ["ann", "bob", "cy"] {
            assert!(
                check(&["**"], &format!("{user}:secret")).await.is_ok(),
                "{user}"
            );

            for guess in [
                "",
                "secre",
                "5ebe2294ecd0e0f08eab7690d2a6ee69",
                "OBF:1yta1t331v8w1v9q1t331ytc",
            ] {
                assert!(
                    matches!(
                        check(&["**"], &format!("{user}:{guess}")).await,
                        Err(AuthError::Unknown(_))
                    ),
                    "{user}:{guess}"
                );
            }
        }
    }

    #[tokio::test]
    async fn a_user_needs_a_role_except_on_open_paths() {
        assert!(check(&["admin"], "ann:secret").await.is_ok());
        assert!(matches!(
            check(&["admin"], "bob:secret").await,
            Err(AuthError::LacksRole)
        ));
        assert!(check(&["*"], "bob:secret").await.is_ok());
        assert!(matches!(
            check(&["*"], "cy:secret").await,
            Err(AuthError::LacksRole)
        ));
        assert_eq!(
            ["/v1/metadata", "/v10"].map(|path| logins(&["admin"]).is_open(path)),
            [true, false]
        );
    }

    #[test]
    fn a_password_that_cannot_be_checked_is_refused_and_not_shown() {
        for line in [
            "ann: CRYPT:hunter2",
            "ann: OBF:hunter2",
            "ann: OBF:0000",
            "hunter2",
        ] {
            assert!(!Users::parse(line).expect_err(line).contains("hunter2"));
        }
    }
}
