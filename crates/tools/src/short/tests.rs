//! Tests of the translation, without a cluster.
