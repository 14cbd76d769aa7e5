//! What a NATS server sends to a broker that is its leaf node.

use rumormill_broker::nats::__fuzz::parse_hub_op;

/// Parses operations until the input ends. Where it is cut makes no difference to any of them.
pub fn hub_ops(mut input: &[u8]) {
    while let Some(len @ 1..) = parse_hub_op(input) {
        let (bytes, rest) = input.split_at(len);
        assert_eq!(parse_hub_op(bytes), Some(len));
        for cut in [len / 2, len - 1] {
            assert_eq!(parse_hub_op(&bytes[..cut]), Some(0), "{cut} of {len} bytes");
        }
        input = rest;
    }
}
