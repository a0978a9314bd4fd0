//! What the herder and the worker of Kafka Connect both use: worker and connector [`config`]s, the
//! registry of [`plugins`], and [`storage`] in the internal topics.

pub mod config;
pub mod plugins;
pub mod storage;
