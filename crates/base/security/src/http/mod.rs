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

pub(crate) use self::endpoint::{Endpoint, FORM_TYPE, Form, RetryPolicy, is_rejection};
pub(crate) use self::url::{authority, is_secure, parse_url};
