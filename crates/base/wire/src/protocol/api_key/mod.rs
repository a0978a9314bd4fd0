//! Kafka's APIs, with their version ranges, header versions and listeners.
//!
//! [`Api`] covers all APIs and grows with Kafka. [`ApiKey`] is frozen at Kafka 4.3, because
//! downstream code may match on it exhaustively.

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

/// Defines both enums from the generated table.
macro_rules! apis {
    (with_key { $($name:ident = $code:literal => $facts:expr,)* } later { $($later:tt)* }) => {
        /// An API that Kafka 4.3 has. [`Api`] also has those of later releases.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        pub enum ApiKey {
            $($name = $code,)*
        }

        impl ApiKey {
            /// Returns the key with this number, or `None` if Kafka 4.3 does not have it.
            pub fn from_code(code: i16) -> Option<ApiKey> {
                match code {
                    $($code => Some(ApiKey::$name),)*
                    _ => None,
                }
            }

            /// Returns the API with this key.
            pub const fn api(self) -> Api {
                match self {
                    $(ApiKey::$name => Api::$name,)*
                }
            }
        }

        impl Api {
            /// Returns the API's key, which is [`ApiKey::LATER`] if Kafka 4.3 does not have it.
            pub const fn key(self) -> ApiKey {
                match self {
                    $(Api::$name => ApiKey::$name,)*
                    _ => ApiKey::LATER,
                }
            }
        }

        apis! { $($name = $code => $facts,)* $($later)* }
    };
    ($($name:ident = $code:literal => $facts:expr,)*) => {
        /// An API of Kafka's protocol.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        #[non_exhaustive]
        pub enum Api {
            $($name = $code,)*
        }

        impl Api {
            /// Returns all APIs in the order of their numbers.
            pub fn all() -> impl Iterator<Item = Api> {
                [$(Api::$name,)*].iter().copied()
            }

            /// Returns the API with this number, or `None` if it is unknown.
            pub fn from_code(code: i16) -> Option<Api> {
                match code {
                    $($code => Some(Api::$name),)*
                    _ => None,
                }
            }

            /// Returns the request's name without `Request`.
            pub fn name(self) -> &'static str {
                match self {
                    $(Api::$name => stringify!($name),)*
                }
            }

            pub(super) fn facts(self) -> &'static Facts {
                match self {
                    $(Api::$name => &$facts,)*
                }
            }
        }
    };
}

mod table;

pub use table::{Api, ApiKey};

impl Api {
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
    /// version that replaces a field which existing callers use.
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
        i16::from(self != Api::ApiVersions && version >= self.facts().response_flexible)
    }
}

impl ApiKey {
    /// A placeholder `ApiKey` for any API added after Kafka 4.3.
    ///
    /// This is an alias of `Envelope`, which has the same header versions and counts as a modifying
    /// request. Brokers do not serve it, so sending it by mistake is harmless.
    pub const LATER: ApiKey = ApiKey::Envelope;

    /// Returns all keys in ascending order.
    pub fn all() -> impl Iterator<Item = ApiKey> {
        Api::all().filter_map(|api| ApiKey::from_code(api.code()))
    }

    /// Returns the key's number in the protocol.
    pub fn code(self) -> i16 {
        self as i16
    }

    /// See [`Api::default_versions`].
    pub fn versions(self) -> VersionRange {
        self.api().default_versions()
    }

    /// See [`Api::name`].
    pub fn name(self) -> &'static str {
        self.api().name()
    }

    /// See [`Api::all_versions`].
    pub fn all_versions(self) -> VersionRange {
        self.api().all_versions()
    }

    /// See [`Api::on_broker_listener`].
    pub fn on_broker_listener(self) -> bool {
        self.api().on_broker_listener()
    }

    /// See [`Api::on_controller_listener`].
    pub fn on_controller_listener(self) -> bool {
        self.api().on_controller_listener()
    }

    /// See [`Api::request_header_version`].
    pub fn request_header_version(self, version: i16) -> i16 {
        self.api().request_header_version(version)
    }

    /// See [`Api::response_header_version`].
    pub fn response_header_version(self, version: i16) -> i16 {
        self.api().response_header_version(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_gives_the_headers_of_its_api() {
        for api in Api::all() {
            for version in api.all_versions().min..=api.all_versions().max {
                assert_eq!(
                    api.key().request_header_version(version),
                    api.request_header_version(version),
                    "{api:?}"
                );
                assert_eq!(
                    api.key().response_header_version(version),
                    api.response_header_version(version),
                    "{api:?}"
                );
            }
        }
    }

    #[test]
    fn the_keys_end_with_kafka_4_3() {
        assert_eq!(ApiKey::all().last(), Some(ApiKey::DeleteShareGroupOffsets));
        assert_eq!(
            (ApiKey::from_code(94), Api::from_code(94)),
            (None, Some(Api::UnregisterController))
        );
        assert_eq!(
            (
                ApiKey::TxnOffsetCommit.versions().max,
                Api::TxnOffsetCommit.versions().max
            ),
            (5, 6)
        );
    }
}
