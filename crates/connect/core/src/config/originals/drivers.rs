//! The parameters that Debezium and the JDBC connectors pass on to Java's database drivers.
//!
//! Drivers ignore unknown parameters, and most others are for tuning. This file lists the rest.
//!
//! Source: `PGProperty` of pgjdbc 42.7, `PropertyKey` of Connector/J 9.1, and `Configuration` of
//! MariaDB's driver 3.5.

use super::KeyPolicy::Unsupported;
use super::{Rule, RuleKey, entries};

/// The parameters that our drivers for the JDBC connectors read.
pub(in crate::config) const SUPPORTED: &str = "user password options currentSchema \
    ApplicationName tcpKeepAlive connectTimeout loginTimeout \
     socketTimeout ssl sslmode sslfactory sslrootcert sslcert sslkey sslpassword useSSL requireSSL \
     verifyServerCertificate trustServerCertificate trustCertificateKeyStoreUrl serverSslCert \
     clientCertificateKeyStoreUrl keyStore characterEncoding zeroDateTimeBehavior sessionVariables \
     foreign_keys journal_mode synchronous busy_timeout";

const CONNECTION_RULES: &[Rule] = &[
    (
        "authenticationPluginClassName authenticationPlugins channelBinding=disable|prefer \
         clientCertificateKeyStoreUrl credentialType defaultAuthenticationPlugin \
         disabledAuthenticationPlugins enabledSslCipherSuites enabledSslProtocolSuites=TLSv1.2 \
         enabledTLSProtocols=TLSv1.2|TLSv1.2,TLSv1.3|TLSv1,TLSv1.1,TLSv1.2 fipsCompliantJsse=false \
         gssEncMode=disable|allow|prefer idTokenFile jaasApplicationName kerberosServerName \
         keyStore ociConfigFile password1 password2 password3 requireAuth restrictedAuth \
         serverRSAPublicKeyFile serverSslCert servicePrincipalName sslContextProvider \
         sslhostnameverifier sslpasswordcallback tlsCiphersuites tlsSocketType \
         tlsVersions=TLSv1.2|TLSv1.2,TLSv1.3 trustCertificateKeyStoreUrl trustStore",
        Unsupported(
            "the connection would be protected in another way than it says. Remove it if the \
             connector's own keys for TLS will do",
        ),
    ),
    (
        "localSocket pipe service socketFactory socksProxyHost targetServerType=any|primary|master",
        Unsupported(
            "the connector connects straight to its host and port. Remove it if that is the right \
             server",
        ),
    ),
    (
        "initSql options propertiesTransform queryInterceptors sessionVariables",
        Unsupported(
            "there is no JDBC driver to take it. Remove it if the user's own settings in the \
             database can do the same",
        ),
    ),
];

/// Parameters that change values in JDBC connectors. Debezium mostly bypasses its driver.
const VALUE_RULES: &[Rule] = &[(
    "blobsAreStrings=false characterSetResults=UTF-8|utf8 connectionCollation \
     convertBooleanToNumeric=false date_class date_precision date_string_format \
     forceConnectionTimeZoneToSession=false jdbcCompliantTruncation=true maxRows=-1 \
     padCharsWithSpace=false preserveInstants=true readOnly=false sendFractionalSeconds=true \
     timezone tinyInt1isBit=true transactionIsolation transformedBitIsBoolean=false \
     uuidAsString=false yearIsDateType=true",
    Unsupported(
        "Java's driver reads or writes other values with it. Remove it if the usual ones will do",
    ),
)];

/// Returns the rule for a driver parameter that is unsafe to ignore.
pub(in crate::config) fn significant_rule(parameter: &str, reads_values: bool) -> Option<RuleKey> {
    let of_values = if reads_values { VALUE_RULES } else { &[] };
    entries(CONNECTION_RULES)
        .chain(entries(of_values))
        .find(|entry| entry.name.eq_ignore_ascii_case(parameter))
}

/// Returns whether `url` is for a database that ottla has no driver for.
pub(in crate::config) fn is_unsupported_url(url: &str) -> bool {
    let driver = url
        .trim()
        .strip_prefix("jdbc:")
        .and_then(|rest| rest.split(':').next());
    driver.is_some_and(|driver| !["postgresql", "mysql", "mariadb", "sqlite"].contains(&driver))
}
