//! Runs the conformance suite on WebSocket.

use std::io;

use rumormill_transport_api::Addr;
use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_ws::Ws;
use tokio::{io::AsyncWriteExt, net::TcpStream};

suite!(
    Fixture::new(Ws::default(), "ws://127.0.0.1:0")
        .raw(upgraded)
        .framing(masked_frame)
        .silent(|addr| TcpStream::connect(addr.rest().to_string()))
);

/// Returns a stream on which the request for a WebSocket was sent. The response may need a listener
/// that accepts, and what it holds does not matter.
async fn upgraded(addr: Addr) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(addr.rest().to_string()).await?;
    let request = "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                   Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream.write_all(request.as_bytes()).await?;
    Ok(stream)
}

/// Returns a message as a client sends it: with its length in the shortest form, and a mask.
fn masked_frame(message: &[u8]) -> Vec<u8> {
    let mask = [0x12, 0x34, 0x56, 0x78];
    let mut frame = vec![0x82];
    match message.len() {
        len @ 0..126 => frame.push(0x80 | len as u8),
        len @ 126..65_536 => {
            frame.push(0x80 | 126);
            frame.extend((len as u16).to_be_bytes());
        }
        len => {
            frame.push(0x80 | 127);
            frame.extend((len as u64).to_be_bytes());
        }
    }
    frame.extend(mask);
    frame.extend(message.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
    frame
}
