//! The client protocol of NATS, at addresses such as `nats://127.0.0.1:4222`.
//!
//! Programs use this as `rumormill::broker::nats`, whose docs have an introduction.

mod settings;

#[doc(hidden)]
pub mod op;

mod account_files;
mod accounts;
mod certificate;
mod client_error;
mod clients;
mod conn;
mod connect;
mod credentials;
mod encoder;
mod handshake;
mod headers;
mod http;
mod info;
mod input;
mod listener;
mod monitor;
mod nkey;
mod outbox;
mod publisher;
mod read_loop;
mod reserved;
mod server;
mod session;
mod stream;
mod subscription;
mod subscriptions;
mod uplink;
mod websocket;
mod write_loop;

pub(crate) use clients::Clients;
pub use listener::check_addr;
pub(crate) use listener::listen;
pub use nkey::parse_nkey;
pub(crate) use server::Server;
pub(crate) use settings::Protocol;
pub use settings::{OPTIONS, SCHEME};
pub(crate) use uplink::Uplink;
pub use uplink::{AttachError, UPLINK_NAME, UplinkDropped, UplinkStats, check_uplink};

/// What the fuzz targets call.
#[doc(hidden)]
pub mod __fuzz {
    use super::{
        certificate::CertificateName, headers, http::Request, monitor, uplink, websocket::Decoder,
    };

    /// Parses bytes as a request of HTTP, and as a certificate.
    pub fn parse_handshake(bytes: &[u8]) {
        if let Ok(Some((request, _))) = Request::parse(bytes) {
            drop(monitor::Query::of(&request));
        }
        CertificateName::all_in(bytes);
    }

    /// Parses the first operation of a hub, with its JSON. Returns its length, `Some(0)` if it is not complete,
    /// and `None` if it is malformed.
    pub fn parse_hub_op(bytes: &[u8]) -> Option<usize> {
        let Some((op, len)) = uplink::op::parse(bytes).ok()? else { return Some(0) };
        match op {
            uplink::op::Op::Info(json) => uplink::HubInfo::default().merge(json)?,
            uplink::op::Op::Message(message) => {
                let reply_to = headers::reply_of_hub(message.reply_to);
                headers::split_reply(&reply_to);
                headers::annotation("a", &reply_to, message.headers);
            }
            _ => (),
        }
        Some(len)
    }

    /// Returns the payloads of frames of WebSocket that arrive in chunks of `len` bytes.
    pub fn websocket_payloads(frames: &[u8], len: usize) -> Vec<u8> {
        let mut decoder = Decoder::default();
        let mut payloads = Vec::new();
        for chunk in frames.to_vec().chunks_mut(len) {
            let decoded = decoder.decode(chunk);
            payloads.extend_from_slice(&chunk[..decoded]);
        }
        payloads
    }
}
