//! A mock broker for tests, which listens on loopback and serves one API with a closure.

use std::sync::Arc;

use bytes::Bytes;
use ottla_control_plane::config::BrokerConfig;
use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::Provenance;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::metadata::record::MetadataRecord;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Reader, Request};
use ottla_wire::protocol::frame::{decode_request_header, encode_response};
use ottla_wire::protocol::messages::api_versions_response::ApiVersion;
use ottla_wire::protocol::messages::register_broker_record::BrokerEndpoint;
use ottla_wire::protocol::messages::{ApiVersionsResponse, RegisterBrokerRecord};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::InterBrokerClient;

pub const PEER_BROKER_ID: i32 = 2;

pub struct MockBroker {
    /// A client whose metadata contains only the mock broker.
    pub brokers: Arc<InterBrokerClient>,
    pub metadata: Arc<MetadataCache>,
    port: u16,
}

impl MockBroker {
    /// Starts a broker that awaits `answer` for each request of type `R`.
    pub async fn start<R, F>(answer: impl Fn(R) -> F + Clone + Send + 'static) -> MockBroker
    where
        R: Request,
        F: Future<Output = R::Response> + Send + 'static,
    {
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, answer.clone()));
            }
        });
        let metadata = Arc::new(MetadataCache::new());
        let config = BrokerConfig::from_properties(&Default::default()).expect("valid");
        let (_, plaintext) = tokio::sync::watch::channel(Ok(Default::default()));
        let mock = MockBroker {
            brokers: InterBrokerClient::new(&config, Arc::clone(&metadata), plaintext),
            metadata,
            port,
        };
        mock.register(false);
        mock
    }

    /// Publishes the mock's broker registration.
    pub fn register(&self, fenced: bool) {
        let endpoint = BrokerEndpoint {
            name: "PLAINTEXT".to_owned(),
            host: "127.0.0.1".to_owned(),
            port: self.port,
            ..Default::default()
        };
        let record = RegisterBrokerRecord {
            broker_id: PEER_BROKER_ID,
            end_points: vec![endpoint],
            fenced,
            ..Default::default()
        };
        self.publish(&[record.into()]);
    }

    pub fn publish(&self, records: &[MetadataRecord]) {
        let mut delta = MetadataDelta::new(self.metadata.image());
        records
            .iter()
            .for_each(|record| delta.replay(record).expect("a valid record"));
        let image = Arc::new(delta.apply(Provenance::default()));
        self.metadata.publish(&delta, &image);
    }
}

/// Serves one connection. Every request other than `R` is taken for ApiVersions.
async fn serve<R, F>(mut stream: TcpStream, answer: impl Fn(R) -> F) -> std::io::Result<()>
where
    R: Request,
    F: Future<Output = R::Response>,
{
    loop {
        let size = usize::try_from(stream.read_i32().await?).expect("a frame");
        let mut frame = vec![0; size];
        stream.read_exact(&mut frame).await?;
        let mut reader = Reader::new(Bytes::from(frame));
        let header = decode_request_header(&mut reader).expect("a header");
        let id = header.correlation_id;
        let version = header.request_api_version;

        let frame = if header.request_api_key == R::KEY.code() {
            let response = answer(R::decode(&mut reader, version).expect("a request")).await;
            encode_response(id, R::KEY, &response, version)
        } else {
            let versions = R::KEY.default_versions();
            let served = ApiVersion {
                api_key: R::KEY.code(),
                min_version: versions.min,
                max_version: versions.max,
                ..Default::default()
            };

            encode_response(
                id,
                ApiKey::ApiVersions,
                &ApiVersionsResponse {
                    api_keys: vec![served],
                    ..Default::default()
                },
                version,
            )
        };

        stream
            .write_all(&frame.expect("encodes").to_bytes())
            .await?;
    }
}
