//! AWS credentials, regions and request signing, independent of Kafka.
//!
//! Invariant: a metadata endpoint is contacted only if a setting asks for the role of the instance
//! or container, or for an MSK login when no other credentials are configured.

pub(crate) mod credentials;
pub(crate) mod host_role;
pub(crate) mod profiles;
pub(crate) mod provider;
pub(crate) mod region;
pub(crate) mod signature;
pub(crate) mod source;
pub(crate) mod sts;

pub use self::credentials::AwsCredentials;
pub use self::host_role::HostRole;
pub use self::profiles::parse_aws_profiles;
pub use self::provider::ServerCredentials;
pub use self::region::region_of_host;
pub use self::signature::Signer;
pub use self::source::{AwsSource, Role as AwsRole};
pub use self::sts::{sts_url, xml_text};
