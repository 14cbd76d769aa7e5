//! Text forms: what is formatted is parsed again.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};
use rumormill_gossip::{pack, unpack};
use rumormill_primitives::quantity::{format_duration, format_size, parse_duration, parse_size};
use rumormill_transport_api::{Addr, NodeId};

use crate::random::{array, for_each_seed, number, one_of, text};

#[test]
fn addresses_are_parsed_as_formatted() {
    for_each_seed(|rng| {
        let scheme = one_of(rng, &["tcp", "x+y-z.1", "unix"]);
        let Ok(addr) = Addr::new(scheme, &text(rng, 80)) else { return };
        let options: Vec<String> =
            (0..rng.random_range(0..4)).map(|key| format!("key-{key}={}", option(rng))).collect();
        let mut whole = addr.to_string();
        if !options.is_empty() {
            whole = format!("{whole}?{}", options.join("&"));
        }
        let Ok(addr) = whole.parse::<Addr>() else { panic!("{whole:?}") };
        assert_eq!(addr.options().iter().count(), options.len(), "{whole:?}");
        assert_eq!(addr.to_string().parse::<Addr>().ok(), Some(addr.clone()), "{whole:?}");
        if let Some(packed) = pack(&addr) {
            assert_eq!(unpack(&packed), Ok(addr.without_options()));
        }
    });
}

/// Returns a random value of an option, percent-encoded as a whole.
fn option(rng: &mut StdRng) -> String {
    text(rng, 30).bytes().map(|byte| format!("%{byte:02x}")).collect()
}

#[test]
fn node_ids_are_parsed_as_formatted() {
    for_each_seed(|rng| {
        let node = NodeId(array(rng));
        let text = node.to_string();
        assert_eq!(text.parse::<NodeId>().ok(), Some(node));
        assert_eq!(text.to_uppercase().parse::<NodeId>().ok(), Some(node));
    });
}

#[test]
fn quantities_are_parsed_as_formatted() {
    for_each_seed(|rng| {
        let size = number(rng) as usize;
        assert_eq!(parse_size(&format_size(size)), Some(size), "{}", format_size(size));
        let duration = Duration::from_millis(number(rng));
        let text = format_duration(duration);
        assert_eq!(parse_duration(&text), Some(duration), "{text}");
    });
}
