//! The parameters of a `jdbc:mysql:` or `jdbc:mariadb:` URL.

use std::path::PathBuf;
use std::time::Duration;

use ottla_connector_jdbc::Url;

use crate::connection::{Options, TlsMode};

/// Parameters that only tune Java's drivers, or request this driver's fixed behavior (reconnecting,
/// UTF-8, public key retrieval, using the URL's database). `db.timezone` sets the time zone.
const IGNORED_PARAMETERS: &[&str] = &[
    "allowMultiQueries",
    "allowPublicKeyRetrieval",
    "autoReconnect",
    "cachePrepStmts",
    "connectionTimeZone",
    "defaultFetchSize",
    "nullCatalogMeansCurrent",
    "nullDatabaseMeansCurrent",
    "prepStmtCacheSize",
    "prepStmtCacheSqlLimit",
    "rewriteBatchedStatements",
    "serverTimezone",
    "tcpKeepAlive",
    "useCursorFetch",
    "useJDBCCompliantTimezoneShift",
    "useLegacyDatetimeCode",
    "useServerPrepStmts",
    "useUnicode",
];

/// Returns the options, and whether the date 0000-00-00 is read as null.
pub(super) fn options(url: &Url) -> Result<(Options, bool), String> {
    let server = url.server()?;
    let mut parameters = url.parameters.clone();
    let user = parameters.take("user").ok_or("set connection.user")?;
    let mut options = Options::new(
        &server.host,
        server.port.unwrap_or(3306),
        &user,
        &parameters.take("password").unwrap_or_default(),
    );
    options.database = server.database;
    options.connect_timeout = parameters
        .limit("connectTimeout", Duration::from_millis(1))?
        .unwrap_or(options.connect_timeout);

    let [use_ssl, require_ssl, verify_certificate, trust_certificate] = [
        "useSSL",
        "requireSSL",
        "verifyServerCertificate",
        "trustServerCertificate",
    ]
    .map(|name| parameters.boolean(name));

    options.tls = match (
        parameters.take("sslMode"),
        use_ssl?,
        require_ssl?,
        verify_certificate?,
        trust_certificate?,
    ) {
        (Some(word), ..) => TlsMode::parse(&word)
            .ok_or("sslMode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")?,
        (_, Some(false), ..) => TlsMode::Disabled,
        (_, _, _, Some(true), _) => TlsMode::VerifyCa,
        (_, Some(true), _, _, None | Some(false)) if url.is_mariadb => TlsMode::VerifyIdentity,
        (_, Some(true), ..) | (_, _, Some(true), ..) => TlsMode::Required,
        _ => TlsMode::Preferred,
    };

    let mut path = |names: [&str; 2]| {
        let [first, second] = names.map(|name| parameters.take(name));
        first
            .or(second)
            .map(|path| PathBuf::from(path.strip_prefix("file:").unwrap_or(&path)))
    };
    options.truststore = path(["trustCertificateKeyStoreUrl", "serverSslCert"]);
    options.keystore = path(["clientCertificateKeyStoreUrl", "keyStore"]);

    // Other variables, such as the time zone, could change values without the connector knowing.
    let checks = [
        ("foreign_key_checks=0", 0),
        ("foreign_key_checks=OFF", 0),
        ("foreign_key_checks=1", 1),
    ];
    options.init.extend(
        parameters
            .choice("sessionVariables", &checks)?
            .map(|value| format!("SET foreign_key_checks = {value}")),
    );
    parameters.choice(
        "characterEncoding",
        &[("UTF-8", ()), ("utf8", ()), ("utf8mb4", ())],
    )?;

    let zero_dates = [
        ("CONVERT_TO_NULL", true),
        ("convertToNull", true),
        ("EXCEPTION", false),
    ];
    let nulls_zero_dates = parameters
        .choice("zeroDateTimeBehavior", &zero_dates)?
        .unwrap_or(url.is_mariadb);
    parameters.finish(IGNORED_PARAMETERS)?;
    Ok((options, nulls_zero_dates))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn use_ssl_checks_what_the_java_driver_checks() {
        let mode = |driver: &str, more: &str| {
            options(&Url::parse(&format!("jdbc:{driver}://db/?user=app&{more}")).unwrap())
                .unwrap()
                .0
                .tls
        };
        assert_eq!(mode("mysql", "serverTimezone=UTC"), TlsMode::Preferred);
        assert_eq!(mode("mysql", "useSSL=false"), TlsMode::Disabled);
        assert_eq!(mode("mysql", "useSSL=true"), TlsMode::Required);
        assert_eq!(
            mode("mysql", "useSSL=true&verifyServerCertificate=true"),
            TlsMode::VerifyCa
        );
        assert_eq!(mode("mariadb", "useSsl=true"), TlsMode::VerifyIdentity);
        assert_eq!(
            mode("mariadb", "useSsl=true&trustServerCertificate=true"),
            TlsMode::Required
        );
    }
}
