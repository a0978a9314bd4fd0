//! The SASL mechanisms that ottla supports.

use ottla_wire::common::scram;

/// Kafka's default SASL mechanism.
pub(super) const GSSAPI: &str = "GSSAPI";
pub(super) const SUPPORTED_MECHANISMS: &str =
    "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    Gssapi,
    Plain,
    Scram(scram::Mechanism),
    OAuthBearer,
}

impl Mechanism {
    pub(super) fn parse(name: &str) -> Result<Mechanism, String> {
        match name {
            "PLAIN" => Ok(Mechanism::Plain),
            "OAUTHBEARER" => Ok(Mechanism::OAuthBearer),
            GSSAPI => Ok(Mechanism::Gssapi),
            _ => scram::Mechanism::from_name(name)
                .map(Mechanism::Scram)
                .ok_or_else(|| format!("{name} is not supported; use {SUPPORTED_MECHANISMS}")),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Mechanism::Gssapi => GSSAPI,
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(mechanism) => mechanism.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }
}
