//! Streaming HTTP request and response bodies.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::{Request, Response};
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The number of chunks buffered for a slow client before backpressure applies.
const MAX_BUFFERED_CHUNKS: usize = 4;

/// Wraps a non-`Clone` value, so that it can be stored in HTTP extensions.
struct TakeOnce<T>(Arc<Mutex<Option<T>>>);

impl<T> Clone for TakeOnce<T> {
    fn clone(&self) -> Self {
        TakeOnce(Arc::clone(&self.0))
    }
}

impl<T> TakeOnce<T> {
    fn new(content: T) -> Self {
        TakeOnce(Arc::new(Mutex::new(Some(content))))
    }

    fn open(self) -> Option<T> {
        self.0.lock().take()
    }
}

/// Streams further chunks after the response's body, until the returned sender is dropped.
///
/// The sender's `closed` future completes when the client disconnects.
pub fn continue_body(response: &mut Response<Bytes>) -> mpsc::Sender<Bytes> {
    let (sender, receiver) = mpsc::channel::<Bytes>(MAX_BUFFERED_CHUNKS);
    response.extensions_mut().insert(TakeOnce::new(receiver));
    sender
}

pub(crate) struct OutgoingBody {
    first: Bytes,
    rest: Option<mpsc::Receiver<Bytes>>,
    /// Keeps the connection marked as busy until the response ends.
    _held: Option<BusyGuard>,
}

/// A guard in the request and response extensions that marks the connection as busy.
pub type BusyGuard = Arc<dyn Send + Sync>;

impl OutgoingBody {
    pub(crate) fn from_response(mut response: Response<Bytes>) -> Response<OutgoingBody> {
        let rest = response
            .extensions_mut()
            .remove::<TakeOnce<mpsc::Receiver<Bytes>>>()
            .and_then(TakeOnce::open);
        let held = response.extensions_mut().remove();
        response.map(|first| OutgoingBody {
            first,
            rest,
            _held: held,
        })
    }
}

impl Body for OutgoingBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let piece = if self.first.is_empty() {
            self.rest
                .as_mut()
                .map_or(Poll::Ready(None), |rest| rest.poll_recv(context))
        } else {
            Poll::Ready(Some(std::mem::take(&mut self.first)))
        };
        piece.map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_empty() && self.rest.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_some() {
            SizeHint::default()
        } else {
            SizeHint::with_exact(self.first.len() as u64)
        }
    }
}

/// A streaming request body, read by the handler without size or time limits.
pub struct Upload(Incoming);

/// The connection ended before the body did.
#[derive(Debug, thiserror::Error)]
#[error("the body of the request is incomplete")]
pub struct IncompleteBody;

impl Upload {
    pub(crate) fn attach(request: Request<Incoming>) -> Request<Bytes> {
        let (mut head, body) = request.into_parts();
        head.extensions.insert(TakeOnce::new(Upload(body)));
        Request::from_parts(head, Bytes::new())
    }

    /// Takes the body of a request whose route has `is_upload` set.
    pub fn from_request(request: &mut Request<Bytes>) -> Option<Upload> {
        request
            .extensions_mut()
            .remove::<TakeOnce<Upload>>()?
            .open()
    }

    /// Returns the next chunk, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, IncompleteBody> {
        while let Some(frame) = self.0.frame().await {
            if let Ok(data) = frame.map_err(|_| IncompleteBody)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}
