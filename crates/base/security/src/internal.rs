//! Internals for ottla's other crates. Not public API; may change in any release.

pub use crate::aws::credentials::AwsCredentials;
pub use crate::aws::host_role::HostRole;
pub use crate::aws::profiles::parse_aws_profiles;
pub use crate::aws::provider::ServerCredentials;
pub use crate::aws::region::region_of_host;
pub use crate::aws::signature::{SignedRequest, Signer};
pub use crate::aws::source::{AwsSource, Role as AwsRole};
pub use crate::aws::sts::{sts_url, xml_text};
pub use crate::certificates::authority::lifetime_days;
pub use crate::certificates::directory::{hash as content_hash, lock as lock_folder, write_folder};
pub use crate::certificates::files::{
    escape as escape_property, node_security_properties, service_lines, service_url_property,
};
pub use crate::certificates::state::{
    authority_from, new_root_certificate, random_hex, validate_host_name,
};
pub use crate::command::runner::wrap_commands;
pub use crate::command::words::split_command;
pub use crate::command::{
    COMMAND_REUSE, COMMAND_TIMEOUT, PASSWORD_COMMAND, TOKEN_COMMAND, is_command, take_commands,
};
pub use crate::environment::variable;
pub use crate::http::proxy::is_no_proxy_host;
use crate::jaas::LoginModule;
pub use crate::network::Network;
pub use crate::oauth::assertion::sign_jwt;
pub use crate::oauth::token_source::TokenCallback;
pub use crate::renewal::{FetchFuture, Lease, RenewingCache};
pub use crate::sasl::credential_error::CredentialError;
pub use crate::sasl::gssapi::server::check_gssapi;
pub use crate::sasl::gssapi::short_namer::ShortNamer;
pub use crate::sasl::oauth_login::OAuthLogin;
pub use crate::sasl::server::check_mechanisms;
pub use crate::sasl::user_store::{
    INITIAL_USERS_FILE, METADATA_USERS_ENABLE, NODE_USER, UserStore,
};
use crate::sasl::{ClientExchange, SaslClient};
use crate::settings::{SettingError, Settings};
pub use crate::stream::Stream;
pub use crate::tls::sources::READABLE_KEY_WARNING;
use crate::tls::{CertificateInfo, ClientTls, ServerTls};
use crate::transport::TlsStream;
pub use crate::x509::certificate::EXPIRED as CERTIFICATE_EXPIRED;
pub use crate::x509::missing_crls::CrlIssuers;

/// The HTTP client of the tools, the services and the connectors.
pub mod http_client {
    pub use crate::http::client::{HttpClient, Limits, ResponseFuture};
    pub use crate::http::connector::ProxyMode;
    pub use crate::http::credentials::{METADATA_SERVICE, request_credentials, send_without_proxy};
    pub use crate::http::error::{HttpError, HttpErrorKind};
    pub use crate::http::instances::{Instances, split_urls};
    pub use crate::http::proxy::{Proxy, Socks};

    /// Parses the date of a header such as `Retry-After`.
    pub fn parse_date(text: &str) -> Option<std::time::SystemTime> {
        let date = jiff::fmt::rfc2822::parse(text).ok()?;
        date.timestamp().try_into().ok()
    }
}

/// Returns the CAs that have a CRL, if the listener verifies clients with `ssl.crl.partial=true`.
pub fn crl_issuers(tls: &ServerTls) -> Option<CrlIssuers> {
    Some(tls.trust_with_partial_crls()?.issuers_with_crl())
}

/// Returns the quoted name of a CA in `before` whose CRL was removed, which undoes revocations.
pub fn find_removed_crl(tls: &ServerTls, before: &CrlIssuers) -> Option<String> {
    tls.trust_with_partial_crls()?.find_missing_crl(before)
}

/// Returns the certificates that a client connection relies on. `store` is `peer` for the server's
/// chain, `truststore` for its CA, and `keystore` for the client certificate.
pub fn certificates(stream: &TlsStream, tls: &ClientTls) -> Vec<CertificateInfo> {
    tls.certificates(stream.peer_certificates())
}

/// Starts a SASL exchange with broker `host` and returns the initial client message.
pub async fn begin_login(
    client: &SaslClient,
    host: &str,
    now_ms: i64,
) -> Result<(ClientExchange, Vec<u8>), CredentialError> {
    client.begin_for_host(host, now_ms).await
}

/// Prefetches credentials that may be slow to obtain, before the connection timeout starts.
pub async fn prepare_login(client: &SaslClient, now_ms: i64) -> Result<(), String> {
    client.prepare(now_ms).await
}

/// Records an authentication failure and returns whether a retry may succeed.
pub fn on_auth_rejected(exchange: &ClientExchange) -> bool {
    exchange.note_refusal()
}

/// Returns whether a client sets neither `sasl.mechanism` nor credentials for the default, GSSAPI.
pub fn lacks_mechanism(settings: &Settings) -> Result<bool, SettingError> {
    SaslClient::lacks_mechanism(settings)
}

/// Returns a section's login modules from the JAAS file in `KAFKA_OPTS`, or none if missing.
pub fn jaas_section(name: &str) -> Result<Vec<LoginModule>, SettingError> {
    crate::jaas::read_section(name)
}

/// Returns why a CIDR host in an ACL can never match, if so. `supports_cidr_hosts` is whether the
/// cluster's metadata.version supports CIDR hosts.
pub fn why_cidr_never_matches(host: &str, supports_cidr_hosts: bool) -> Option<String> {
    match host.contains('/').then(|| Network::parse(host))? {
        Err(_) => Some(format!("'{host}' is not a network such as 10.0.0.0/8")),
        Ok(_) if supports_cidr_hosts => None,
        Ok(_) => Some(format!(
            "the network {host} matches no client until 'kafka-features upgrade --feature \
             metadata.version=32'"
        )),
    }
}

/// Returns a password of 128 random bits.
pub fn random_password() -> Result<String, String> {
    crate::os_random::nonce()
}

/// Returns the user and password of a PLAIN or SCRAM client. Runs its password command, if any.
pub async fn user_and_password(mut settings: Settings) -> Result<Option<(String, String)>, String> {
    let mechanism = settings
        .text("sasl.mechanism")
        .or(settings.text("sasl.mechanisms"))
        .unwrap_or_default();
    if mechanism != "PLAIN" && !mechanism.starts_with("SCRAM-") {
        return Ok(None);
    }
    // PLAIN's only message consists of the two, wherever they are configured.
    settings.set("sasl.mechanism", "PLAIN");
    let (_, message) = SaslClient::new(&settings)
        .map_err(|error| error.0)?
        .begin(0)
        .await?;
    let message = String::from_utf8_lossy(&message);
    Ok(message
        .trim_start_matches('\0')
        .split_once('\0')
        .map(|(user, password)| (user.to_owned(), password.to_owned())))
}

/// Reads a small text file, detecting its encoding.
pub fn read_text(path: &std::path::Path) -> Result<String, String> {
    crate::text_file::read(path)
}

/// Returns a client's `sasl.jaas.config` for PLAIN or a SCRAM mechanism.
pub fn password_entry(mechanism: &str, user: &str, password: &str) -> String {
    let quoted = |text: &str| {
        text.replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace('\n', "\\n")
            .replace('\r', "\\r")
    };
    let module = if mechanism == "PLAIN" {
        crate::jaas::PLAIN_MODULE
    } else {
        crate::jaas::SCRAM_MODULE
    };
    // The octal escape keeps config providers from resolving user input as a file reference.
    format!(
        "{module} required username=\"{}\" password=\"{}\";",
        quoted(user),
        quoted(password)
    )
    .replace('$', "\\044")
}
