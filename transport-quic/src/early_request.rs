//! A request that goes out with the first packets of a handshake.
//!
//! It has a type and a call of its own. A writer that could be used before the handshake is done
//! would leave it to the caller to send nothing else.

use std::{
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use quinn::{Connecting, Connection, ConnectionError, RecvStream, SendStream};
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::Idempotent;
use tokio::io::AsyncWrite;

use crate::{failure::CUT, settings::MAX_EARLY_BYTES};

/// A request that one of the attempts to connect to a target takes along. If the peer does not accept
/// it in this way, the caller has to send it after the handshake.
pub(crate) struct EarlyRequest(Mutex<State>);

enum State {
    /// No attempt has taken the frame yet.
    Unsent(Vec<u8>),
    /// The streams of the conn that the request has opened, and the id of their connection.
    Sent { streams: (SendStream, RecvStream), connection_id: usize },
    /// The conn was returned, or there is none.
    Done,
}

impl EarlyRequest {
    /// Returns `None` if the request is too long.
    pub(crate) fn new(request: &Idempotent, max_message: usize) -> Option<Arc<Self>> {
        let message = request.as_bytes();
        let len = u32::try_from(message.len()).ok().filter(|_| message.len() <= max_message)?;
        let frame = [&len.to_be_bytes()[..], message].concat();
        let fits = frame.len() <= MAX_EARLY_BYTES as usize;
        fits.then(|| Arc::new(Self(Mutex::new(State::Unsent(frame)))))
    }

    /// Sends the request if an earlier session allows it and no other attempt has sent it. Then does
    /// the handshake.
    pub(crate) async fn connect(
        self: Arc<Self>,
        connecting: Connecting,
    ) -> Result<Connection, ConnectionError> {
        let (connection, accepted) = match connecting.into_0rtt() {
            Ok(early) => early,
            Err(connecting) => return connecting.await,
        };
        self.send(&connection);
        if !accepted.await {
            self.forget(&connection);
        }
        match connection.close_reason() {
            None => Ok(connection),
            Some(error) => Err(error),
        }
    }

    /// Returns the conn that the request has opened on a connection, if the peer has accepted it.
    pub(crate) fn take_streams(&self, connection_id: usize) -> Option<(SendStream, RecvStream)> {
        let mut state = self.lock();
        match std::mem::replace(&mut *state, State::Done) {
            State::Sent { streams, connection_id: id } if id == connection_id => Some(streams),
            _ => None,
        }
    }

    fn send(&self, connection: &Connection) {
        let mut state = self.lock();
        if let State::Unsent(frame) = &*state {
            *state = match open_and_send(connection, frame) {
                Some(streams) => State::Sent { streams, connection_id: connection.stable_id() },
                None => State::Done,
            };
        }
    }

    fn forget(&self, connection: &Connection) {
        let mut state = self.lock();
        if matches!(&*state, State::Sent { connection_id, .. } if *connection_id == connection.stable_id())
        {
            *state = State::Done;
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

/// Opens a stream and writes `frame`, without waiting. Returns `None` if the limits that the peer had
/// in the earlier session do not allow it.
fn open_and_send(connection: &Connection, frame: &[u8]) -> Option<(SendStream, RecvStream)> {
    let mut context = Context::from_waker(Waker::noop());
    let Poll::Ready(Ok((mut send, recv))) = pin!(connection.open_bi()).poll(&mut context) else {
        return None;
    };
    match AsyncWrite::poll_write(Pin::new(&mut send), &mut context, frame) {
        Poll::Ready(Ok(written)) if written == frame.len() => Some((send, recv)),
        _ => {
            // This fails only if the connection has ended.
            let _ = send.reset(CUT);
            None
        }
    }
}
