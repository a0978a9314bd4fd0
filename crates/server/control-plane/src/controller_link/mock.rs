//! A mock controller that listens on loopback and responds through a callback.

use bytes::Bytes;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Reader, Request};
use ottla_wire::protocol::frame::{decode_request_header, encode_response};
use ottla_wire::protocol::messages::api_versions_response::ApiVersion;
use ottla_wire::protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, RequestHeader};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::link::QuorumLeader;

/// A request received by the mock. Without a response, the connection is closed.
pub(crate) struct MockRequest {
    header: RequestHeader,
    body: Reader,
    response: Option<Bytes>,
    /// Set this to leave the connection open and never answer on it again.
    pub(crate) stalls: bool,
}

impl MockRequest {
    /// Responds to the request if it has type `Q`.
    pub(crate) fn on<Q: Request>(&mut self, answer: impl FnOnce(Q) -> Q::Response) {
        let RequestHeader {
            request_api_key,
            request_api_version: version,
            correlation_id,
            ..
        } = self.header;
        if request_api_key == Q::KEY.code() {
            let request = Q::decode(&mut self.body.clone(), version).expect("a request");
            let frame = encode_response(correlation_id, Q::KEY, &answer(request), version)
                .expect("encodes");
            self.response = Some(frame.to_bytes());
        }
    }
}

pub(crate) struct Mock {
    /// The mock as the leader of the quorum.
    pub(crate) leader: QuorumLeader,
    _accepting: JoinSet<()>,
}

impl Mock {
    pub(crate) async fn start(
        id: i32,
        answer: impl Fn(&mut MockRequest) + Clone + Send + Sync + 'static,
    ) -> Mock {
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let answer = answer.clone();
                connections.spawn(async move { drop(serve(stream, answer).await) });
            }
        });

        Mock {
            leader: QuorumLeader {
                id,
                epoch: id,
                address: Some(("127.0.0.1".to_owned(), port)),
            },
            _accepting: accepting,
        }
    }
}

async fn serve(mut stream: TcpStream, answer: impl Fn(&mut MockRequest)) -> std::io::Result<()> {
    loop {
        let size = usize::try_from(stream.read_i32().await?).expect("a size");
        let mut frame = vec![0; size];
        stream.read_exact(&mut frame).await?;
        let mut body = Reader::new(Bytes::from(frame));
        let header = decode_request_header(&mut body).expect("a header");
        let mut asked = MockRequest {
            header,
            body,
            response: None,
            stalls: false,
        };
        asked.on(|_: ApiVersionsRequest| ApiVersionsResponse {
            api_keys: supported_api_versions(),
            ..Default::default()
        });

        answer(&mut asked);
        if asked.stalls {
            return tokio::io::copy(&mut stream, &mut tokio::io::sink())
                .await
                .map(drop);
        }

        let Some(response) = asked.response else {
            return Ok(());
        };
        stream.write_all(&response).await?;
    }
}

fn supported_api_versions() -> Vec<ApiVersion> {
    let controllers = ApiKey::all().filter(|key| key.on_controller_listener());
    let version = |key: ApiKey| {
        let versions = key.versions();
        ApiVersion {
            api_key: key.code(),
            min_version: versions.min,
            max_version: versions.max,
            ..Default::default()
        }
    };
    controllers.map(version).collect()
}
