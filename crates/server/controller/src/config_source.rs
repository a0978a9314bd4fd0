//! The config source codes of DescribeConfigs.

pub const DYNAMIC_TOPIC: i8 = 1;
pub const DYNAMIC_BROKER: i8 = 2;
pub const DYNAMIC_DEFAULT_BROKER: i8 = 3;
pub const STATIC_BROKER: i8 = 4;
pub const DEFAULT: i8 = 5;
pub const DYNAMIC_BROKER_LOGGER: i8 = 6;
pub const CLIENT_METRICS: i8 = 7;
pub const GROUP: i8 = 8;
