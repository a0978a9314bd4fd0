//! A TCP proxy that fails like Docker, load balancers and SSH tunnels do during a broker restart.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::Reader;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::decode_request_header;
use test_support::broker::{Broker, command};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::fake_broker::closed_port;

/// How the proxy handles connections. A mode change also affects open connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProxyMode {
    Forward,
    /// Like `Forward`, but also records the requests for [`Proxy::take_requests`].
    Record,
    /// Accepts connections and closes them.
    Close,
    /// Replies to the first request with these bytes, and closes.
    Say(&'static [u8]),
    /// Truncates the broker's responses after this many bytes.
    Cut(u64),
    /// Denies DescribeQuorum and DescribeLogDirs to everybody, as managed clusters do.
    Managed,
}

pub(crate) struct RecordedRequest {
    pub(crate) api_key: i16,
    pub(crate) version: i16,
    pub(crate) body: Bytes,
}

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    mood: watch::Sender<(ProxyMode, Option<SocketAddr>)>,
    requests: Arc<Mutex<Vec<RecordedRequest>>>,
    task: AbortHandle,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Proxy {
    /// Starts a proxy and a broker behind it that advertises the proxy's address.
    pub(crate) async fn with_broker(options: &[&str]) -> (Proxy, Broker) {
        let proxy = Proxy::start().await;
        let own = format!("127.0.0.1:{}", closed_port().await);
        let advertised = format!("advertised.listeners=PLAINTEXT://{}", proxy.address);
        let mut command = command(&["--ephemeral", "--listen", &own, "--override", &advertised]);
        let broker = Broker::start_command(command.args(options));
        proxy.forward_to(own.parse().expect("an address"));
        (proxy, broker)
    }

    /// Starts the proxy. It closes every connection until [`Proxy::forward_to`] is called.
    pub(crate) async fn start() -> Proxy {
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a free port");
        let address = listener.local_addr().expect("bound");
        let mood = watch::Sender::new((ProxyMode::Close, None));
        let moods = mood.clone();
        let requests = Arc::<Mutex<Vec<RecordedRequest>>>::default();
        let recorded = Arc::clone(&requests);

        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let mut moods = moods.subscribe();
                let now = *moods.borrow_and_update();
                let recorded = Arc::clone(&recorded);
                tokio::spawn(async move {
                    tokio::select! {
                        () = serve(client, now, &recorded) => {}
                        _ = moods.changed() => {}
                    }
                });
            }
        });

        Proxy {
            address,
            mood,
            requests,
            task: task.abort_handle(),
        }
    }

    pub(crate) fn forward_to(&self, broker: SocketAddr) {
        self.mood.send_replace((ProxyMode::Forward, Some(broker)));
    }

    /// Closes all connections and switches the mode for new ones.
    pub(crate) fn turn(&self, mood: ProxyMode) {
        self.mood.send_modify(|state| state.0 = mood);
    }

    pub(crate) fn take_requests(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut *self.requests.lock().expect("no panic"))
    }
}

async fn serve(
    mut client: TcpStream,
    (mood, broker): (ProxyMode, Option<SocketAddr>),
    recorded: &Mutex<Vec<RecordedRequest>>,
) {
    if let ProxyMode::Say(words) = mood {
        let mut request = [0; 4];
        if client.read_exact(&mut request).await.is_ok() {
            let _ = client.write_all(words).await;
        }
    }

    let (
        ProxyMode::Forward | ProxyMode::Record | ProxyMode::Cut(_) | ProxyMode::Managed,
        Some(broker),
    ) = (mood, broker)
    else {
        return;
    };
    let Ok(mut upstream) = TcpStream::connect(broker).await else {
        return;
    };
    if mood == ProxyMode::Forward {
        let _ = copy_bidirectional(&mut client, &mut upstream).await;
        return;
    }

    if mood == ProxyMode::Managed {
        let _ = deny_cluster_requests(&mut client, &mut upstream).await;
        return;
    }

    let (mut requests, mut to_client) = client.split();
    let (answers, mut to_broker) = upstream.split();
    let mut answers = answers.take(if let ProxyMode::Cut(bytes) = mood {
        bytes
    } else {
        u64::MAX
    });
    let forwarding = async {
        match mood {
            ProxyMode::Record => record(&mut requests, &mut to_broker, recorded).await,
            _ => copy(&mut requests, &mut to_broker).await.map(|_| ()),
        }
    };
    tokio::select! {
        _ = copy(&mut answers, &mut to_client) => {}
        _ = forwarding => {}
    }
}

/// Forwards one request at a time, and overwrites the error code of some responses.
async fn deny_cluster_requests(client: &mut TcpStream, broker: &mut TcpStream) -> io::Result<()> {
    loop {
        let mut request = vec![0; client.read_u32().await? as usize];
        client.read_exact(&mut request).await?;
        broker.write_u32(request.len() as u32).await?;
        broker.write_all(&request).await?;

        let mut response = vec![0; broker.read_u32().await? as usize];
        broker.read_exact(&mut response).await?;
        // The header has five bytes, and one response begins with the throttle time.
        let position = match ApiKey::from_code(i16::from_be_bytes([request[0], request[1]])) {
            Some(ApiKey::DescribeQuorum) => Some(5),
            Some(ApiKey::DescribeLogDirs) => Some(9),
            _ => None,
        };
        if let Some(at) = position {
            let denied = ErrorCode::ClusterAuthorizationFailed.code();
            response[at..at + 2].copy_from_slice(&denied.to_be_bytes());
        }

        client.write_u32(response.len() as u32).await?;
        client.write_all(&response).await?;
    }
}

/// Records each request and then forwards it.
async fn record(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    recorded: &Mutex<Vec<RecordedRequest>>,
) -> io::Result<()> {
    loop {
        let mut frame = vec![0; from.read_u32().await? as usize];
        from.read_exact(&mut frame).await?;
        let frame = Bytes::from(frame);
        let mut reader = Reader::new(frame.clone());
        let header = decode_request_header(&mut reader).expect("a request header");
        let request = RecordedRequest {
            api_key: header.request_api_key,
            version: header.request_api_version,
            body: reader.into_rest(),
        };
        recorded.lock().expect("no panic").push(request);
        to.write_u32(frame.len() as u32).await?;
        to.write_all(&frame).await?;
    }
}
