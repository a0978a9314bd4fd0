"""Compares what a release of Apache Kafka defines with what ottla has. `../compare` runs it."""
