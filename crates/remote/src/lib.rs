//! The segments and backups that tiered storage keeps in a bucket.
