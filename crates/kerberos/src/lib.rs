//! Kerberos 5 and its GSS-API mechanism, as far as SASL needs them. This crate has no API: any
//! release may change all of it.
