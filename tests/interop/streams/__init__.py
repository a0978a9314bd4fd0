"""Streams applications, compared with Kafka Streams."""
