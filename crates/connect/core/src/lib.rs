//! Code shared by the Kafka Connect herder and worker: worker and connector [`config`]s, the
//! registry of [`plugins`], and [`storage`] in the internal topics.

pub mod config;
pub mod plugins;
pub mod storage;
