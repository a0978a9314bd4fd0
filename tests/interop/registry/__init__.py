"""The Schema Registry, with third-party clients and serializers."""
