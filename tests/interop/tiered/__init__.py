"""Tiered storage, on real object stores and beside Apache Kafka."""
