//! What NATS clients send: operations, and before them requests of HTTP, certificates and frames of WebSocket.

use rumormill_broker::nats::{
    __fuzz::{parse_handshake, websocket_payloads},
    op::{Op, parse},
    parse_nkey,
};

/// Parses operations until the input ends. Where it is cut makes no difference to any of them.
pub fn nats_ops(mut input: &[u8]) {
    parse_nkey(&String::from_utf8_lossy(input));
    parse_handshake(input);
    assert_eq!(websocket_payloads(input, 1), websocket_payloads(input, usize::MAX));
    while let Ok(Some((op, len))) = parse(input, MAX_PAYLOAD) {
        let (bytes, rest) = input.split_at(len);
        assert_eq!(parse(bytes, MAX_PAYLOAD), Ok(Some((op, len))));
        for cut in [len / 2, len - 1] {
            assert_eq!(parse(&bytes[..cut], MAX_PAYLOAD), Ok(None), "{cut} of {len} bytes");
        }
        if let Op::Publish(message) = op {
            assert!(message.headers.map_or(0, <[u8]>::len) + message.payload.len() <= MAX_PAYLOAD);
            // These become arguments of the lines that subscribers get.
            let arguments = [message.subject, message.reply_to].concat();
            assert!(!arguments.iter().any(|byte| b" \t\r\n".contains(byte)));
        }
        input = rest;
    }
}

const MAX_PAYLOAD: usize = 64;
