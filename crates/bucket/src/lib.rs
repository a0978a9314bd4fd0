//! Objects in S3, GCS, Azure or a directory.
