//! Assumes roles at the Security Token Service. Source: the API Reference of AWS STS.
//!
//! reqsign's STS client lacks GetCallerIdentity, and its errors repeat the whole message of STS,
//! which can contain a session token.

use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::header::CONTENT_TYPE;

use super::credentials::AwsCredentials;
use super::profiles::Profiles;
use super::signature::Signer;
use super::source::Role;
use crate::http::{self, Endpoint, FORM_TYPE, Form, RetryPolicy};
use crate::percent::uri_encode;
use crate::settings::Settings;
use crate::tls::ClientTls;

/// The pseudo-region of the global STS endpoint.
pub(crate) const GLOBAL_REGION: &str = "aws-global";
const TIMEOUT: Duration = Duration::from_secs(10);

/// The STS endpoint and retry settings.
pub(crate) struct StsOptions {
    /// If `None`, the user's configured region is used, or else the global endpoint.
    pub(crate) region: Option<String>,
    pub(crate) uses_fips: bool,
    pub(crate) max_retries: u32,
    pub(crate) max_backoff: Duration,
}

pub(super) struct Sts {
    endpoint: Endpoint,
    region: String,
    now_ms: i64,
}

impl Sts {
    /// Creates an STS client. `chosen` is the explicitly configured profile name, if any.
    pub(super) fn new(
        options: &StsOptions,
        profiles: &Profiles,
        chosen: Option<&str>,
        now_ms: i64,
    ) -> Result<Sts, String> {
        let region = options.region.clone().map_or_else(
            || super::region::configured_region(profiles, chosen),
            |region| Ok(Some(region)),
        )?;
        let region = region.filter(|region| region != GLOBAL_REGION);
        let wants_fips = profiles.setting(chosen, &["AWS_USE_FIPS_ENDPOINT"], "use_fips_endpoint");
        let uses_fips =
            options.uses_fips || wants_fips.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let url = profiles.setting(
            chosen,
            &["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"],
            "endpoint_url",
        );
        let url = http::parse_url(&url.unwrap_or_else(|| sts_url(region.as_deref(), uses_fips)))
            .filter(|url| url.query().is_none());
        let url = url.ok_or(
            "the endpoint of STS is not a URL: set AWS_ENDPOINT_URL_STS to https://HOST[:PORT]",
        )?;

        let trust: Settings = profiles
            .setting(chosen, &["AWS_CA_BUNDLE"], "ca_bundle")
            .map(|path| ("ssl.ca.location", path))
            .into_iter()
            .collect();

        let endpoint = Endpoint {
            tls: http::is_secure(&url)
                .then(|| ClientTls::new(&trust).map(Arc::new))
                .transpose()
                .map_err(|error| format!("TLS to STS: {error}"))?,
            url,
            tls_advice: "set AWS_CA_BUNDLE to the CA certificates for this URL",
            accept: None,
            retry_policy: RetryPolicy {
                connect_timeout: TIMEOUT,
                read_timeout: TIMEOUT,
                first_backoff: Duration::from_millis(250),
                max_backoff: options.max_backoff,
                max_retries: options.max_retries,
                retry_for: Duration::MAX,
            },
            // Keep only a message's first line: the rest echoes the request and its session token.
            explain: |body| {
                ["Code", "Message"]
                    .iter()
                    .filter_map(|name| Some(xml_text(body, name)?.lines().next()?.to_owned()))
                    .collect()
            },
        };

        Ok(Sts {
            endpoint,
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            now_ms,
        })
    }

    pub(super) async fn assume_role(
        &self,
        role: &Role,
        caller: &AwsCredentials,
    ) -> Result<AwsCredentials, String> {
        let form = role_form(
            "AssumeRole",
            role,
            "ExternalId",
            role.external_id.as_deref(),
        );
        self.assume(role, self.signed(form, caller).await?).await
    }

    /// Calls AssumeRoleWithWebIdentity. The token authenticates it, so the request is unsigned.
    pub(super) async fn assume_role_with_web_identity(
        &self,
        role: &Role,
        token: &str,
    ) -> Result<AwsCredentials, String> {
        self.assume(
            role,
            role_form(
                "AssumeRoleWithWebIdentity",
                role,
                "WebIdentityToken",
                Some(token),
            ),
        )
        .await
    }

    /// Returns the ARN of the user or the role to whom the credentials belong.
    pub(super) async fn caller_identity(&self, caller: &AwsCredentials) -> Result<String, String> {
        let form = self
            .signed(action_form("GetCallerIdentity"), caller)
            .await?;
        let body = self.endpoint.fetch(&form).await?;
        xml_text(&body, "Arn")
            .ok_or_else(|| format!("the response of {} has no Arn", self.endpoint))
    }

    async fn assume(&self, role: &Role, form: Form) -> Result<AwsCredentials, String> {
        let failed = |problem: String| {
            format!(
                "cannot assume the role {} at {problem}",
                role.arn.escape_debug()
            )
        };
        let body = self.endpoint.fetch(&form).await.map_err(failed)?;
        let credentials = AwsCredentials::from_fields(&|name| xml_text(&body, name));
        credentials
            .map_err(|problem| failed(format!("{}: the response has {problem}", self.endpoint)))
    }

    async fn signed(&self, form: Form, credentials: &AwsCredentials) -> Result<Form, String> {
        let signer = Signer {
            credentials,
            region: &self.region,
            service: "sts",
            now_ms: self.now_ms,
        };
        let request = Request::post(&self.endpoint.url).header(CONTENT_TYPE, FORM_TYPE);
        let signed = signer
            .sign(request, form.body().as_bytes(), None)
            .await
            .map_err(|error| format!("cannot sign the request to STS: {error}"))?;

        let headers = ["x-amz-date", "x-amz-security-token", "authorization"]
            .into_iter()
            .filter_map(|name| Some((name, signed.headers.get(name)?.to_str().ok()?.to_owned())))
            .collect();
        Ok(Form { headers, ..form })
    }
}

/// Returns the standard STS endpoint for `region`, or the global endpoint for `None`.
pub fn sts_url(region: Option<&str>, uses_fips: bool) -> String {
    let Some(region) = region.or(uses_fips.then_some("us-east-1")) else {
        return "https://sts.amazonaws.com".to_owned();
    };
    // GovCloud's standard endpoints are already FIPS endpoints.
    let service = if uses_fips && !region.starts_with("us-gov-") {
        "sts-fips"
    } else {
        "sts"
    };
    let domain = match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    format!("https://{service}.{region}.{domain}")
}

fn action_form(action: &str) -> Form {
    Form {
        headers: Vec::new(),
        fields: vec![
            ("Action", action.to_owned()),
            ("Version", "2011-06-15".to_owned()),
        ],
    }
}

/// Returns the form that assumes `role`, with one extra field `name` if it has a `value`.
fn role_form(action: &str, role: &Role, name: &'static str, value: Option<&str>) -> Form {
    let fields = [
        ("RoleArn", Some(role.arn.as_str())),
        ("RoleSessionName", Some(role.session_name.as_str())),
        ("DurationSeconds", role.duration_seconds.as_deref()),
        (name, value),
    ];
    let mut form = action_form(action);
    form.fields.extend(
        fields
            .into_iter()
            .filter_map(|(name, value)| Some((name, uri_encode(value?)))),
    );
    form
}

/// Returns the text of the first element `name`. In the responses of STS, the elements that matter
/// occur once, and have neither attributes nor children.
pub fn xml_text(body: &str, name: &str) -> Option<String> {
    let (text, _) = body.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&amp;", "&"),
    ];
    Some(
        entities
            .iter()
            .fold(text.trim().to_owned(), |text, (entity, character)| {
                text.replace(entity, character)
            }),
    )
}
