//! An asynchronous Kafka client on tokio, with the properties and method names of Kafka's Java
//! clients. A program depends on `ottla-client` alone, or uses it as `ottla::client`.
//!
//! | To | Use |
//! |---|---|
//! | set addresses, TLS, a login and other properties | [`ClientConfig::builder`] |
//! | write records, also in transactions | [`Producer`] |
//! | read records, alone or in a group | [`Consumer`] |
//! | read records in a share group | [`share_consumer::ShareConsumer`] |
//! | manage topics, configs, groups and ACLs | [`Admin`] |
//! | send any other request | [`Cluster::send_to_any`] |
//!
//! ```no_run
//! use ottla_client::{ClientConfig, ClientError, ClientKind, Producer, ProducerRecord};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), ClientError> {
//!     let config = ClientConfig::with_servers(ClientKind::Producer, "localhost:9092")?;
//!     let producer = Producer::connect(&config).await?;
//!     let record = ProducerRecord { topic: "orders", value: Some(b"tea"), ..Default::default() };
//!     let stored = producer.send(record).await?.await?;
//!     println!("stored in {}", stored.topic_partition);
//!     Ok(())
//! }
//! ```
//!
//! `src/guide/client.md` has examples, the equivalents of rdkafka's calls, and the supported paths.

#[doc(inline)]
pub use ottla_client_core::{
    Admin, ApiError, Bytes, ChangeGuard, ClientConfig, ClientConfigBuilder, ClientError,
    ClientKind, Cluster, ConfigError, Consumer, ConsumerError, ConsumerRecord, ErrorCode, Producer,
    ProducerRecord, Profile, RecordHeader, TopicPartition, TransactionError,
};
#[doc(inline)]
pub use ottla_client_core::{admin, cluster, config, consumer, metadata, producer, share_consumer};

/// The errors of the clients.
pub mod error {
    #[doc(inline)]
    pub use ottla_client_core::conn::{
        AuthenticationError, ConnectError, ConnectFailure, ConnectFailures, Disconnect,
        RequestError,
    };
    #[doc(inline)]
    pub use ottla_client_core::error::{ApiError, ClientError, TransactionError};
    #[doc(inline)]
    pub use ottla_client_core::retry::Recovery;
    #[doc(inline)]
    pub use ottla_wire::protocol::batch::BatchError;
}

/// Small types that the clients take and return.
pub mod common {
    #[doc(inline)]
    pub use ottla_wire::common::topic_owner::TopicOwner;
    #[doc(inline)]
    pub use ottla_wire::common::{topic_partition, uuid};

    /// The mechanisms of SCRAM credentials.
    pub mod scram {
        #[doc(inline)]
        pub use ottla_wire::common::scram::Mechanism;
    }
}

/// Kafka's requests and responses, for [`Cluster::send_to_any`], and the codes in them.
pub mod protocol {
    #[doc(inline)]
    pub use ottla_wire::protocol::{acls, api_key, config_type, error_code, messages};

    /// The traits of messages.
    pub mod codec {
        #[doc(inline)]
        pub use ottla_wire::protocol::codec::{
            DecodeError, EncodeError, Message, Request, TaggedField, VersionRange,
        };
    }
}

/// Settings that apply to every client of the process.
pub mod security {
    #[doc(inline)]
    pub use ottla_security::allow_commands;
}
