//! A client of the Schema Registry, and serializers for Avro, Protobuf and JSON Schema.
