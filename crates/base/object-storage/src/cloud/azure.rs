//! Azure Blob Storage settings and authentication.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::Request;
use object_store::StaticCredentialProvider;
use object_store::azure::{
    AzureAccessKey, AzureAuthorizer, AzureCredential, MicrosoftAzureBuilder, split_sas,
};
use object_store::client::HttpRequest;
use ottla_security::environment::variable;
use ottla_security::http::ProxyMode;
use ottla_security::renewal::{Lease, RenewingCache};

use super::hashes::add_md5;
use super::tokens::{
    METADATA_SERVICE, access_token, encode_form, post_form, read_file, send_without_proxy,
};
use super::transport::{ConnectionSettings, Dialect, Transport, header_value, no_retries};
use super::{Cloud, MAX_PART_BYTES, PART_BYTES};
use crate::error::{Result, denied, invalid};
use crate::settings::{ROLE_HINT, Settings};

const ACCOUNT: &str = "azure.account.name";
const KEY: &str = "azure.account.key";
const SAS: &str = "azure.sas.token";
const ENDPOINT: &str = "azure.endpoint.url";
const CONNECTION_STRING: &str = "azure.connection.string";
const RESOURCE: &str = "https://storage.azure.com/";

enum Login {
    Fixed(AzureCredential),
    Token(Issuer),
}

enum Issuer {
    /// Entra ID authentication with a client secret.
    Secret(String),
    /// Entra ID workload identity, with the path of the pod's token file.
    Federated(String),
    /// The metadata service at this URL.
    Instance(String),
    /// The URL and the secret header that App Service and Container Apps provide.
    Host(String, String),
}

struct Azure {
    account: String,
    login: Login,
    way: ProxyMode,
    token: RenewingCache<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Cloud> {
    let container = settings.word("azure.container.name")?;
    add_variables(settings)?;
    add_connection_string(settings)?;

    if !settings.has(ACCOUNT) && (settings.has(KEY) || !settings.has(ENDPOINT)) {
        return Err(invalid(format!(
            "no Azure account is named: set AZURE_STORAGE_ACCOUNT or {}",
            settings.name(ACCOUNT)
        )));
    }

    let account = if settings.has(ACCOUNT) {
        settings.word(ACCOUNT)?
    } else {
        String::new()
    };
    settings.set_if_absent(
        ENDPOINT,
        &settings.name(ACCOUNT),
        Some(format!("https://{account}.blob.core.windows.net")),
    )?;

    let endpoint = settings.endpoint(ENDPOINT)?.unwrap_or_default();
    let part_bytes = settings
        .number("azure.upload.block.size", (100 << 10)..=MAX_PART_BYTES)?
        .unwrap_or(PART_BYTES);
    let (connection, login) = (ConnectionSettings::read(settings)?, login(settings)?);
    let dialect = Azure {
        account: account.clone(),
        login,
        way: connection.way.clone(),
        token: RenewingCache::new("token for Azure"),
    };
    let transport = Transport::new(format!("{endpoint}/{container}"), connection, dialect);

    // The transport authenticates and retries, so `object_store` does neither.
    let api = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(&container)
        .with_endpoint(endpoint)
        .with_credentials(Arc::new(StaticCredentialProvider::new(
            AzureCredential::BearerToken(String::new()),
        )))
        .with_skip_signature(true)
        .with_retry(no_retries())
        .with_http_connector(transport.clone());

    Cloud::new(
        format!("az://{container}"),
        api.build(),
        transport,
        part_bytes,
    )
}

/// Adds environment variables. Their credentials apply only if no setting has any.
fn add_variables(settings: &mut Settings) -> Result<()> {
    let logins = [
        (CONNECTION_STRING, "AZURE_STORAGE_CONNECTION_STRING"),
        (KEY, "AZURE_STORAGE_KEY"),
        (KEY, "AZURE_STORAGE_ACCOUNT_KEY"),
        (SAS, "AZURE_STORAGE_SAS_TOKEN"),
    ];

    for (key, name) in logins {
        if ![CONNECTION_STRING, KEY, SAS, "credentials"]
            .iter()
            .any(|key| settings.has(key))
        {
            settings.set_if_absent(key, name, variable(name))?;
        }
    }

    for name in ["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"] {
        settings.set_if_absent(
            ACCOUNT,
            name,
            variable(name).filter(|_| !settings.has(CONNECTION_STRING)),
        )?;
    }

    Ok(())
}

/// Copies the fields of the connection string, if there is one, into the separate settings.
fn add_connection_string(settings: &mut Settings) -> Result<()> {
    let Some(text) = settings.text(CONNECTION_STRING) else {
        return Ok(());
    };
    let fields: Vec<(&str, &str)> = text
        .split(';')
        .filter_map(|field| field.trim().split_once('='))
        .collect();
    let field = |name: &str| {
        fields
            .iter()
            .find(|(found, _)| found.eq_ignore_ascii_case(name))
            .map(|(_, value)| *value)
    };

    if field("AccountKey")
        .or(field("SharedAccessSignature"))
        .is_none()
    {
        return Err(settings.wrong(
            CONNECTION_STRING,
            "expected AccountName and AccountKey, or BlobEndpoint and SharedAccessSignature",
        ));
    }

    let whole = settings.name(CONNECTION_STRING);
    for (key, name) in [
        (ACCOUNT, "AccountName"),
        (KEY, "AccountKey"),
        (SAS, "SharedAccessSignature"),
        (ENDPOINT, "BlobEndpoint"),
    ] {
        if let Some(value) = field(name) {
            settings.set(key, &format!("{name} in {whole}"), value)?;
        }
    }

    let scheme = field("DefaultEndpointsProtocol").unwrap_or("https");
    let suffix = field("EndpointSuffix").unwrap_or("core.windows.net");
    settings.set_if_absent(
        ENDPOINT,
        &whole,
        field("AccountName").map(|account| format!("{scheme}://{account}.blob.{suffix}")),
    )
}

/// Selects the credentials: an account key, a SAS token, a client secret or a role.
fn login(settings: &mut Settings) -> Result<Login> {
    settings.check_at_most_one(&[KEY, "credentials"])?;
    settings.check_at_most_one(&[SAS, "credentials"])?;

    if let Some(key) = settings.text(KEY) {
        let key = AzureAccessKey::try_new(&key)
            .map_err(|_| settings.wrong(KEY, "expected a key in Base64"))?;
        return Ok(Login::Fixed(AzureCredential::AccessKey(key)));
    }

    if let Some(token) = settings.text(SAS) {
        let pairs = split_sas(&token)
            .map_err(|_| settings.wrong(SAS, "expected a token such as sv=...&sig=..."))?;
        return Ok(Login::Fixed(AzureCredential::SASToken(pairs)));
    }

    if !settings.uses_role_credentials()? {
        let variables =
            "AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN or AZURE_STORAGE_CONNECTION_STRING";
        let lack = || {
            invalid(format!(
                "there are no Azure credentials: set {variables}; {ROLE_HINT}"
            ))
        };
        return Ok(Login::Token(Issuer::Secret(
            variable("AZURE_CLIENT_SECRET").ok_or_else(lack)?,
        )));
    }

    let named = settings
        .endpoint("credentials.endpoint")?
        .map(Issuer::Instance);
    let of_pod = variable("AZURE_FEDERATED_TOKEN_FILE").map(Issuer::Federated);
    let of_host = variable("IDENTITY_ENDPOINT")
        .zip(variable("IDENTITY_HEADER"))
        .map(|(url, header)| Issuer::Host(url, header));
    let service = variable("AZURE_POD_IDENTITY_AUTHORITY_HOST")
        .unwrap_or_else(|| METADATA_SERVICE.to_owned());
    Ok(Login::Token(
        named
            .or(of_pod)
            .or(of_host)
            .unwrap_or(Issuer::Instance(service)),
    ))
}

impl Azure {
    async fn fetch(&self, issuer: &Issuer, now_ms: i64) -> Result<Lease<String>, String> {
        let response = match issuer {
            Issuer::Secret(secret) => {
                self.request_entra_token(&[("client_secret", secret.as_str())])
                    .await?
            }
            Issuer::Federated(path) => {
                let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
                let token = read_file(path)?;
                self.request_entra_token(&[
                    ("client_assertion_type", kind),
                    ("client_assertion", token.as_str()),
                ])
                .await?
            }
            Issuer::Instance(service) => {
                let url = format!(
                    "{}/metadata/identity/oauth2/token?{}",
                    service.trim_end_matches('/'),
                    identity_query("2018-02-01")
                );
                send_without_proxy(Request::get(url).header("metadata", "true")).await?
            }
            Issuer::Host(url, header) => {
                let url = format!("{url}?{}", identity_query("2019-08-01"));
                send_without_proxy(Request::get(url).header("x-identity-header", header)).await?
            }
        };

        access_token(&response, now_ms)
    }

    async fn request_entra_token(&self, proof: &[(&str, &str)]) -> Result<String, String> {
        let ids = variable("AZURE_TENANT_ID").zip(variable("AZURE_CLIENT_ID"));
        let (tenant, client) = ids.ok_or("AZURE_TENANT_ID or AZURE_CLIENT_ID is not set")?;
        let authority = variable("AZURE_AUTHORITY_HOST")
            .unwrap_or_else(|| "https://login.microsoftonline.com".to_owned());
        let url = format!(
            "{}/{tenant}/oauth2/v2.0/token",
            authority.trim_end_matches('/')
        );
        let scope = format!("{RESOURCE}.default");
        let mut fields = vec![
            ("grant_type", "client_credentials"),
            ("client_id", client.as_str()),
            ("scope", scope.as_str()),
        ];
        fields.extend_from_slice(proof);
        post_form(&self.way, &url, &fields).await
    }
}

fn identity_query(version: &str) -> String {
    let client = variable("AZURE_CLIENT_ID");
    let mut fields = vec![("api-version", version), ("resource", RESOURCE)];
    fields.extend(client.as_deref().map(|id| ("client_id", id)));
    encode_form(&fields)
}

#[async_trait]
impl Dialect for Azure {
    async fn sign(&self, request: &mut HttpRequest, body: &Bytes) -> Result<()> {
        add_md5(request, body).await?;
        let bearer;
        let credential = match &self.login {
            Login::Fixed(credential) => credential,
            Login::Token(issuer) => {
                let now_ms = crate::now_ms();
                let token = self
                    .token
                    .get(now_ms, Box::pin(self.fetch(issuer, now_ms)))
                    .await;
                let token = token.map_err(|problem| {
                    denied(format!(
                        "cannot get a token: {problem}; check {}",
                        self.login()
                    ))
                })?;

                // The signer panics on invalid header characters.
                header_value("authorization", &token)?;
                bearer = AzureCredential::BearerToken(token);
                &bearer
            }
        };

        AzureAuthorizer::new(credential, &self.account)
            .try_authorize(request)
            .map_err(|error| invalid(error.to_string()))
    }

    fn login(&self) -> &str {
        "the Azure credentials"
    }
}
