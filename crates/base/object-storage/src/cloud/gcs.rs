//! Google Cloud Storage settings and authentication, for its XML API.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::Request;
use hyper::header::AUTHORIZATION;
use object_store::StaticCredentialProvider;
use object_store::client::HttpRequest;
use object_store::gcp::{GcpCredential, GcpSigningCredential, GoogleCloudStorageBuilder};
use ottla_security::environment::variable;
use ottla_security::http::ProxyMode;
use ottla_security::oauth::sign_jwt;
use ottla_security::renewal::{Lease, RenewingCache};
use serde_json::Value;

use super::hashes::add_md5;
use super::tokens::{
    self, METADATA_SERVICE, access_token, lease, post_form, read_file, send_without_proxy,
};
use super::transport::{ConnectionSettings, Dialect, Transport, header_value, no_retries};
use super::{Cloud, MAX_PART_BYTES, MIN_PART_BYTES, PART_BYTES};
use crate::error::{Result, denied, first_line, invalid};
use crate::settings::{ROLE_HINT, Settings};

const JSON: &str = "gcs.credentials.json";
const PATH: &str = "gcs.credentials.path";
const DEFAULT: &str = "gcs.credentials.default";
const CHUNK_SIZE: &str = "gcs.resumable.upload.chunk.size";
const SCOPE: &str = "https://www.googleapis.com/auth/devstorage.read_write";

enum Source {
    Json(Value),
    /// A credentials file, reread on each renewal.
    File(String),
    /// The URL of the metadata service.
    Instance(String),
}

struct Gcs {
    /// The credential source; `None` for anonymous requests.
    source: Option<Source>,
    way: ProxyMode,
    token: RenewingCache<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Cloud> {
    let bucket = settings.word("gcs.bucket.name")?;
    let emulator = variable("STORAGE_EMULATOR_HOST")
        .filter(|_| !settings.has("gcs.endpoint.url"))
        .map(with_scheme);
    let source = source(settings, emulator.is_some())?;
    settings.set_if_absent("gcs.endpoint.url", "STORAGE_EMULATOR_HOST", emulator)?;

    let endpoint = settings
        .endpoint("gcs.endpoint.url")?
        .unwrap_or_else(|| "https://storage.googleapis.com".to_owned());

    let part_bytes = settings
        .number(CHUNK_SIZE, (256 << 10)..=MAX_PART_BYTES)?
        .unwrap_or(PART_BYTES);
    if part_bytes < MIN_PART_BYTES {
        settings.warn(
            CHUNK_SIZE,
            "counts as 5 MiB, because ottla uploads in parts and GCS refuses smaller ones",
        );
    }

    let connection = ConnectionSettings::read(settings)?;
    let dialect = Gcs {
        source,
        way: connection.way.clone(),
        token: RenewingCache::new("token for GCS"),
    };
    let transport = Transport::new(format!("{endpoint}/{bucket}"), connection, dialect);

    // The transport authenticates and retries, so `object_store` does neither.
    let api = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&bucket)
        .with_base_url(&endpoint)
        .with_credentials(Arc::new(StaticCredentialProvider::new(GcpCredential {
            bearer: String::new(),
        })))
        .with_signing_credentials(Arc::new(StaticCredentialProvider::new(
            GcpSigningCredential {
                email: String::new(),
                private_key: None,
            },
        )))
        .with_skip_signature(true)
        .with_retry(no_retries())
        .with_http_connector(transport.clone());

    Cloud::new(
        format!("gs://{bucket}"),
        api.build(),
        transport,
        part_bytes.max(MIN_PART_BYTES),
    )
}

fn with_scheme(host: String) -> String {
    if host.contains("://") {
        host
    } else {
        format!("http://{host}")
    }
}

/// Selects the credential source. Returns `None` for anonymous requests.
fn source(settings: &mut Settings, is_emulator: bool) -> Result<Option<Source>> {
    settings.check_at_most_one(&[JSON, PATH, DEFAULT, "credentials"])?;
    if let Some(text) = settings.text(JSON) {
        return Ok(Some(Source::Json(
            parse(&text).map_err(|problem| settings.wrong(JSON, &problem))?,
        )));
    }

    let uses_role_credentials = settings.uses_role_credentials()?;
    let wants_default = settings.flag(DEFAULT)?;
    if wants_default == Some(false)
        || (is_emulator && !uses_role_credentials && !settings.has(PATH))
    {
        return Ok(None);
    }

    if !uses_role_credentials {
        let of_gcloud = std::env::home_dir()
            .map(|home| home.join(".config/gcloud/application_default_credentials.json"));
        let of_gcloud = of_gcloud
            .filter(|path| path.exists())
            .map(|path| path.display().to_string());
        settings.set_if_absent(
            PATH,
            "GOOGLE_APPLICATION_CREDENTIALS",
            variable("GOOGLE_APPLICATION_CREDENTIALS"),
        )?;
        settings.set_if_absent(PATH, "the login of gcloud", of_gcloud)?;
    }

    if let Some(path) = settings.text(PATH) {
        read_file(&path)
            .and_then(|text| parse(&text))
            .map_err(|problem| settings.wrong(PATH, &problem))?;
        return Ok(Some(Source::File(path)));
    }

    // Requesting Google's default credential chain also enables the instance role, its last step.
    if !uses_role_credentials && wants_default.is_none() {
        return Err(invalid(format!(
            "there are no Google credentials: set GOOGLE_APPLICATION_CREDENTIALS; {ROLE_HINT}"
        )));
    }

    settings.set_if_absent(
        "credentials.endpoint",
        "GCE_METADATA_HOST",
        variable("GCE_METADATA_HOST").map(with_scheme),
    )?;
    Ok(Some(Source::Instance(
        settings
            .endpoint("credentials.endpoint")?
            .unwrap_or_else(|| METADATA_SERVICE.to_owned()),
    )))
}

/// Parses a credentials file, and checks that it has the fields that its type requires.
fn parse(text: &str) -> Result<Value, String> {
    let json = tokens::json(text);
    let required_fields: &[&str] = match json["type"].as_str() {
        Some("service_account") => &["client_email", "private_key"],
        Some("authorized_user") => &["client_id", "client_secret", "refresh_token"],
        Some(other) => {
            return Err(format!(
                "the type {} is not supported: use the key of a service account; {ROLE_HINT}",
                first_line(other)
            ));
        }
        None if json["access_token"].is_string() => &[],
        None => &["type"],
    };
    match required_fields
        .iter()
        .find(|field| !json[**field].is_string())
    {
        Some(field) => Err(format!("expected JSON with the field {field}")),
        None => Ok(json),
    }
}

impl Gcs {
    /// Gets an access token from the instance metadata service, or with JSON credentials.
    async fn fetch(&self, source: &Source, now_ms: i64) -> Result<Lease<String>, String> {
        let json = match source {
            Source::Json(json) => json.clone(),
            Source::File(path) => parse(&read_file(path)?)?,
            Source::Instance(service) => {
                let request = Request::get(format!(
                    "{service}/computeMetadata/v1/instance/service-accounts/default/token"
                ));
                return access_token(
                    &send_without_proxy(request.header("metadata-flavor", "Google")).await?,
                    now_ms,
                );
            }
        };

        let field = |name: &'static str| json[name].as_str().unwrap_or_default();
        let issuer = json["token_uri"]
            .as_str()
            .unwrap_or("https://oauth2.googleapis.com/token");
        let response = match field("type") {
            "service_account" => {
                let now = now_ms / 1000;
                let claims = serde_json::json!({
                    "iss": field("client_email"),
                    "scope": SCOPE,
                    "aud": issuer,
                    "iat": now,
                    "exp": now + 3600,
                });
                let signed = sign_jwt(field("private_key").as_bytes(), None, &claims)
                    .map_err(|problem| format!("private_key {problem}"))?;
                let fields = [
                    ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"),
                    ("assertion", signed.expose()),
                ];
                post_form(&self.way, issuer, &fields).await?
            }
            "authorized_user" => {
                let [id, secret, token] =
                    ["client_id", "client_secret", "refresh_token"].map(|name| (name, field(name)));
                post_form(
                    &self.way,
                    issuer,
                    &[("grant_type", "refresh_token"), id, secret, token],
                )
                .await?
            }
            _ => return Ok(lease(field("access_token").to_owned(), None, now_ms)),
        };

        access_token(&response, now_ms)
    }
}

#[async_trait]
impl Dialect for Gcs {
    async fn sign(&self, request: &mut HttpRequest, body: &Bytes) -> Result<()> {
        request.headers_mut().remove(AUTHORIZATION);
        if let Some(source) = &self.source {
            let now_ms = crate::now_ms();
            let token = self
                .token
                .get(now_ms, Box::pin(self.fetch(source, now_ms)))
                .await;
            let token = token.map_err(|problem| {
                denied(format!(
                    "cannot get a token: {problem}; check {}",
                    self.login()
                ))
            })?;
            request.headers_mut().insert(
                AUTHORIZATION,
                header_value("authorization", &format!("Bearer {token}"))?,
            );
        }
        add_md5(request, body).await
    }

    fn login(&self) -> &str {
        "the Google credentials"
    }
}
