//! ottla's shared HTTP client. It is in this crate because SASL mechanisms depend on it.
//!
//! [`client`] sends requests over hyper-util's pool, [`connector`] opens its connections, directly
//! or through a [`proxy`], and [`endpoint`] asks a server for keys, a token or credentials.
//! [`instances`] fails over between the instances of a service.

pub(crate) mod client;
pub(crate) mod connector;
pub(crate) mod credentials;
mod endpoint;
pub(crate) mod error;
pub(crate) mod instances;
mod progress;
pub(crate) mod proxy;
mod socks;
mod url;

pub use self::client::{HttpClient, Limits, ResponseFuture};
pub use self::connector::ProxyMode;
pub use self::credentials::{METADATA_SERVICE, request_credentials, send_without_proxy};
pub use self::error::{HttpError, HttpErrorKind};
pub use self::instances::{Instances, split_urls};
pub use self::proxy::{Proxy, Socks, is_no_proxy_host};

pub(crate) use self::endpoint::{Endpoint, FORM_TYPE, Form, RetryPolicy, is_rejection};
pub(crate) use self::url::{authority, is_secure, parse_url};

/// Parses the date of a header such as `Retry-After`.
pub fn parse_date(text: &str) -> Option<std::time::SystemTime> {
    let date = jiff::fmt::rfc2822::parse(text).ok()?;
    date.timestamp().try_into().ok()
}
