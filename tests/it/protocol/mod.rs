//! Tests the protocol layer against bytes produced by Apache Kafka's serializers.

mod allocation;
mod generated;
mod wire_golden;
