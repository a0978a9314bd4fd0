//! The SASL mechanisms that ottla supports.

use ottla_wire::common::scram;

/// Kafka's default, which ottla does not support.
pub(super) const GSSAPI: &str = "GSSAPI";
pub(super) const CHOICES: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    Plain,
    Scram(scram::Mechanism),
    OAuthBearer,
}

impl Mechanism {
    pub(super) fn parse(name: &str) -> Result<Mechanism, String> {
        match name {
            "PLAIN" => Ok(Mechanism::Plain),
            "OAUTHBEARER" => Ok(Mechanism::OAuthBearer),
            GSSAPI => Err(format!("GSSAPI (Kerberos), which is the default, is not supported; use {CHOICES}")),
            _ => scram::Mechanism::from_name(name).map(Mechanism::Scram).ok_or_else(|| format!("{name} is not supported; use {CHOICES}")),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(mechanism) => mechanism.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }
}
