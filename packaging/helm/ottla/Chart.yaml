apiVersion: v2
name: ottla
description: A secured cluster of ottla, which is compatible with Apache Kafka
# Both versions equal the one in Cargo.toml.
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.32.0-0"
