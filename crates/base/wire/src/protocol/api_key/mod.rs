//! Kafka's APIs, with their version ranges, header versions and listeners.

use super::codec::VersionRange;

struct Facts {
    min: i16,
    max: i16,
    unstable: bool,
    /// The first version that the client uses only on explicit request.
    opt_in: i16,
    request_flexible: i16,
    response_flexible: i16,
    broker: bool,
    controller: bool,
}

/// Defines the enum from the generated table.
macro_rules! apis {
    ($($name:ident = $code:literal => $facts:expr,)*) => {
        /// An API of Kafka's protocol.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        #[non_exhaustive]
        pub enum ApiKey {
            $($name = $code,)*
        }

        impl ApiKey {
            /// Returns all APIs in the order of their numbers.
            pub fn all() -> impl Iterator<Item = ApiKey> {
                [$(ApiKey::$name,)*].iter().copied()
            }

            /// Returns the API with this number, or `None` if it is unknown.
            pub fn from_code(code: i16) -> Option<ApiKey> {
                match code {
                    $($code => Some(ApiKey::$name),)*
                    _ => None,
                }
            }

            /// Returns the request's name without `Request`.
            pub fn name(self) -> &'static str {
                match self {
                    $(ApiKey::$name => stringify!($name),)*
                }
            }

            pub(super) fn facts(self) -> &'static Facts {
                match self {
                    $(ApiKey::$name => &$facts,)*
                }
            }
        }
    };
}

mod table;

pub use table::ApiKey;

impl ApiKey {
    /// Returns the API's number in the protocol.
    pub fn code(self) -> i16 {
        self as i16
    }

    /// Returns the versions that a released Kafka offers, without an unstable last version.
    pub fn versions(self) -> VersionRange {
        let facts = self.facts();
        VersionRange::new(facts.min, facts.max - i16::from(facts.unstable))
    }

    /// Returns the versions that the client negotiates by default. The range stops before any
    /// version that replaces a field which the client still uses.
    pub fn default_versions(self) -> VersionRange {
        let versions = self.versions();
        VersionRange::new(versions.min, versions.max.min(self.facts().opt_in - 1))
    }

    /// Returns the versions that this code can read and write.
    pub fn all_versions(self) -> VersionRange {
        VersionRange::new(self.facts().min, self.facts().max)
    }

    /// Returns whether the API is served on broker listeners.
    pub fn on_broker_listener(self) -> bool {
        self.facts().broker
    }

    /// Returns whether the API is served on controller listeners.
    pub fn on_controller_listener(self) -> bool {
        self.facts().controller
    }

    /// Returns the version of a request's header.
    pub fn request_header_version(self, version: i16) -> i16 {
        if version >= self.facts().request_flexible {
            2
        } else {
            1
        }
    }

    /// Returns the version of a response's header. For ApiVersions it is always 0, so that a client
    /// can read the response even if the broker does not know the requested version (KIP-511).
    pub fn response_header_version(self, version: i16) -> i16 {
        i16::from(self != ApiKey::ApiVersions && version >= self.facts().response_flexible)
    }
}
