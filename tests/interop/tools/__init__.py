"""The command-line tools, in real shells, at a distance and on Apache Kafka."""
