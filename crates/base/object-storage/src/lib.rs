//! An object storage client for S3, GCS, Azure Blob Storage and local directories.
//!
//! | Job | Modules |
//! |---|---|
//! | What callers use | [`Bucket`] checks keys and sizes, and an [`Upload`] writes a large object. A [`Buffer`] holds a piece of one |
//! | Which store it is | `open` reads a URL or the `settings` of Aiven's plug-in |
//! | The stores | `cloud`, `directory`, and [`Memory`] for tests. Each implements the trait of `store` |
//!
//! Invariant: a missing bucket or directory is [`ErrorKind::Unavailable`], never "not found" or an
//! empty list.
//! Invariant: every request times out if it stalls, and no error contains a secret.
//! Invariant: the instance metadata service is queried only if role credentials are enabled.
//!
//! This crate has no API: any release may change it.

mod bucket;
mod buffers;
mod cloud;
mod directory;
mod error;
mod memory;
mod open;
mod settings;
mod store;
mod upload;

pub use crate::bucket::Bucket;
pub use crate::buffers::Buffer;
pub use crate::cloud::aws_login::AwsLogin;
pub use crate::cloud::s3::S3Options;
pub use crate::cloud::transport::ConnectionSettings;
pub use crate::error::{Error, ErrorKind, ErrorResponse};
pub use crate::memory::{Fault, Memory, Operation};
pub use crate::store::{Condition, Object, Version};
pub use crate::upload::Upload;

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn unique_suffix() -> String {
    format!(
        "{:016x}",
        ottla_wire::common::random::Random::from_entropy().next_u64()
    )
}
