//! Describes and changes configs, quotas and SCRAM credentials.

pub mod changes;
pub mod checks;
pub mod credentials;
pub mod data_loss;
pub mod describe;
pub mod entity;
pub mod inherited;
pub mod known;
pub mod quotas;
pub mod values;
