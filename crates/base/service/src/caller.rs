//! The identity and permissions of a request's sender. Each request carries a [`Caller`].

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Request;
use hyper::header::HeaderValue;
pub use ottla_security::acl::Resource;
pub use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::acls::ResourceType;

use crate::audit;
use crate::cluster_users::ClusterUser;
use crate::shares::ClientKey;

/// Ends the denial for a missing ACL. The console tells it from a refused login by this, because
/// both have the status 403.
pub const MISSING_ACL_ADVICE: &str = "ask an administrator for that ACL";

const PERMISSION_RECHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub(crate) enum Permissions {
    /// Full access: authentication is disabled, or the user is in the password file.
    #[default]
    All,
    /// Full access, except to the internal topics of other services.
    AllBut(Arc<[String]>),
    /// Access as granted by the cluster's ACLs.
    ClusterAcls(ClusterUser),
}

#[derive(Clone, Debug)]
pub struct Caller {
    request: Arc<RequestInfo>,
    rights: Permissions,
}

#[derive(Debug)]
struct RequestInfo {
    service: &'static str,
    address: IpAddr,
    /// The method and the path.
    line: String,
    login: Option<HeaderValue>,
    user: OnceLock<Arc<str>>,
    denial_logged: AtomicBool,
}

/// An authorization failure. The message names the missing permission.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Denied(pub String);

/// The default caller is the service itself.
impl Default for Caller {
    fn default() -> Caller {
        Caller::new("", Ipv4Addr::UNSPECIFIED.into(), String::new(), None)
    }
}

impl Caller {
    pub(crate) fn new(
        service: &'static str,
        address: IpAddr,
        line: String,
        login: Option<HeaderValue>,
    ) -> Caller {
        let request = RequestInfo {
            service,
            address: address.to_canonical(),
            line,
            login,
            user: OnceLock::new(),
            denial_logged: false.into(),
        };
        Caller {
            request: Arc::new(request),
            rights: Permissions::All,
        }
    }

    /// Returns the request's caller; for an internal request, the service itself.
    pub fn from_request<Body>(request: &Request<Body>) -> Caller {
        request.extensions().get().cloned().unwrap_or_default()
    }

    pub(crate) fn with_permissions(self, rights: Permissions) -> Caller {
        Caller { rights, ..self }
    }

    pub fn is_the_service(&self) -> bool {
        self.request.line.is_empty()
    }

    pub fn address(&self) -> IpAddr {
        self.request.address
    }

    /// Returns the `Authorization` header, to forward to other services for this caller.
    pub fn login(&self) -> Option<&HeaderValue> {
        self.request.login.as_ref()
    }

    /// Returns the user and password from HTTP Basic authentication.
    pub(crate) fn credentials(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let (scheme, encoded) = self.login()?.to_str().ok()?.split_once(' ')?;
        let both = STANDARD
            .decode(encoded.trim())
            .ok()
            .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let colon = both.iter().position(|byte| *byte == b':')?;
        Some((both[..colon].to_vec(), both[colon + 1..].to_vec()))
    }

    /// Returns the credentials as `USER:PASSWORD`, or `ANONYMOUS:-` if there are none.
    pub fn user_info(&self) -> String {
        let (user, password) = self
            .credentials()
            .unwrap_or_else(|| (b"ANONYMOUS".to_vec(), b"-".to_vec()));
        format!(
            "{}:{}",
            String::from_utf8_lossy(&user),
            String::from_utf8_lossy(&password)
        )
    }

    pub(crate) fn skip_denial_log(&self) {
        self.request.denial_logged.store(true, Ordering::Relaxed);
    }

    pub(crate) fn line(&self) -> &str {
        &self.request.line
    }

    /// Sets the user name for the audit log. Used by APIs that manage their own sessions.
    pub fn set_user(&self, name: &str) {
        let _ = self.request.user.set(audit::truncated(name).into());
    }

    /// Returns the name with which the caller has logged in by HTTP Basic authentication.
    pub fn user(&self) -> Option<String> {
        self.request.user.get()?;
        String::from_utf8(self.credentials()?.0).ok()
    }

    pub fn holder(&self) -> ClientKey {
        self.request.user.get().map_or_else(
            || ClientKey::from_address(self.request.address),
            |user| ClientKey::User(Arc::clone(user)),
        )
    }

    /// Returns whether the caller has unrestricted access.
    pub fn is_unrestricted(&self) -> bool {
        matches!(self.rights, Permissions::All)
            || matches!(&self.rights, Permissions::ClusterAcls(user) if user.is_super_user())
    }

    /// Returns whether the cluster's ACLs determine the caller's permissions.
    pub fn uses_cluster_acls(&self) -> bool {
        matches!(self.rights, Permissions::ClusterAcls(_))
    }

    pub fn may(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        match &self.rights {
            Permissions::All => true,
            Permissions::AllBut(kept) => {
                resource.resource_type != ResourceType::Topic
                    || operation == AclOperation::Describe
                    || kept.iter().all(|topic| topic != resource.name)
            }
            Permissions::ClusterAcls(user) => user.may(self.request.address, operation, resource),
        }
    }

    /// Checks a permission like [`Caller::may`], and audit-logs a denial.
    pub fn require(&self, operation: AclOperation, resource: Resource<'_>) -> Result<(), Denied> {
        if self.may(operation, resource) {
            return Ok(());
        }
        let user = self.request.user.get().map_or("", |user| user);
        let name = audit::truncated(resource.name);
        Err(self.deny(match (&self.rights, resource.resource_type) {
            (Permissions::AllBut(_), _) => format!(
                "The topic {name} holds the state of another service; ask that service instead"
            ),
            (_, ResourceType::Cluster) => {
                format!("User:{user} lacks {operation:?} on the cluster; {MISSING_ACL_ADVICE}")
            }
            _ => {
                format!("User:{user} lacks {operation:?} on the topic {name}; {MISSING_ACL_ADVICE}")
            }
        }))
    }

    /// Logs a denial to the audit log, and returns it as an error.
    pub fn deny(&self, why: String) -> Denied {
        self.refused(&why);
        Denied(why)
    }

    /// Waits until the user's password, or `operation` on one of the topics, is revoked.
    pub async fn wait_until_revoked(&self, operation: AclOperation, topics: &[String]) -> Denied {
        let Permissions::ClusterAcls(user) = &self.rights else {
            return std::future::pending().await;
        };
        loop {
            tokio::time::sleep(PERMISSION_RECHECK_INTERVAL).await;
            let renewed = match user.renewed().await {
                Ok(Some(user)) => self
                    .clone()
                    .with_permissions(Permissions::ClusterAcls(user)),
                Ok(None) => {
                    return self.deny("The brokers no longer accept your password".to_owned());
                }
                // Safe to skip: no records flow while the brokers are unreachable.
                Err(_) => continue,
            };

            if let Err(denied) = topics
                .iter()
                .try_for_each(|topic| renewed.require(operation, Resource::topic(topic)))
            {
                return denied;
            }
        }
    }

    /// Logs a change to the audit log.
    pub fn changed(&self, what: &str) {
        if !self.is_the_service() {
            audit::log_change(self.request.service, self, what);
        }
    }

    /// Logs a denial to the audit log, at most once per request.
    pub fn refused(&self, why: &str) {
        if !self.request.denial_logged.swap(true, Ordering::Relaxed) {
            audit::log_denial(self.request.service, self, &self.request.line, why);
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "User:{} at {}",
            self.request.user.get().map_or("ANONYMOUS", |user| user),
            self.request.address
        )
    }
}
