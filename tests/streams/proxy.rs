//! Stands before a broker, and loses the end of one transaction, or fetches.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use ottla::broker::TemporaryBroker;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::QUICK;

const FETCH: i16 = 1;
const INIT_PRODUCER_ID: i16 = 22;
const END_TXN: i16 = 26;

/// What happens to each EndTxn until a new producer starts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Loses {
    Nothing,
    Requests,
    Responses,
    /// No EndTxn is lost, but each Fetch is.
    Fetches,
}

/// Starts a broker that announces the address of a proxy.
pub(crate) fn broker_behind_proxy(loses: Arc<Mutex<Loses>>) -> TemporaryBroker {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let announced = format!("PLAINTEXT://{}", listener.local_addr().expect("an address"));
    // The broker's own address would be the announced one, so it gets a port that was just free.
    let target = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a port");
    let listeners = format!("PLAINTEXT://{target}");
    listener.set_nonblocking(true).expect("a listener");
    let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let loses = Arc::clone(&loses);
            tokio::spawn(async move { pass_on(client, TcpStream::connect(target).await?, &loses).await });
        }
    });
    TemporaryBroker::start_with(&[&QUICK[..], &[("listeners", &listeners), ("advertised.listeners", &announced)]].concat())
        .expect("a broker")
}

async fn frame(from: &mut TcpStream) -> io::Result<Vec<u8>> {
    let size = from.read_u32().await?;
    let mut frame = size.to_be_bytes().to_vec();
    from.take(size.into()).read_to_end(&mut frame).await?;
    Ok(frame)
}

async fn pass_on(mut client: TcpStream, mut broker: TcpStream, loses: &Mutex<Loses>) -> io::Result<()> {
    client.set_nodelay(true)?;
    loop {
        let request = frame(&mut client).await?;
        let lost = match (i16::from_be_bytes([request[4], request[5]]), &mut *loses.lock().expect("a lock")) {
            (END_TXN, loses) => *loses,
            (FETCH, Loses::Fetches) => Loses::Requests,
            (INIT_PRODUCER_ID, loses) => {
                *loses = Loses::Nothing;
                Loses::Nothing
            }
            _ => Loses::Nothing,
        };
        if lost == Loses::Requests {
            return Ok(());
        }
        broker.write_all(&request).await?;
        let response = frame(&mut broker).await?;
        if lost == Loses::Responses {
            return Ok(());
        }
        client.write_all(&response).await?;
    }
}
