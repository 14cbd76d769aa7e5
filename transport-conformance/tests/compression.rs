//! The checks judge a wrapper that compresses by the contract, and not by how well it compresses.

use std::panic::catch_unwind;

use bytes::Bytes;
use rumormill_transport_api::{AnyTransport, Context, Error, Factory, Result, Transport, Wrapper};
use rumormill_transport_conformance::{CHECKS, Fixture, run_alone};

use crate::{
    dial_from::check,
    mutants::{defect::Defect, pipe::Pipe},
};

#[test]
fn a_wrapper_that_compresses_passes_all_checks() {
    run_alone(concat!(module_path!(), "::a_wrapper_that_compresses_passes_all_checks"), || {
        CHECKS.iter().for_each(|check| _ = check.run(|| fixture(None)));
    });
}

#[test]
fn compression_does_not_hide_a_lack_of_back_pressure() {
    let check = check("stopped_readers_stop_writers");
    let panic = catch_unwind(|| check.run(|| fixture(Some(Defect::NeverWaits))));
    let text = panic.expect_err("the check fails").downcast::<String>().expect("it says why");
    assert!(text.contains("no reader was there"), "{text}");
}

fn fixture(defect: Option<Defect>) -> Fixture {
    // As in a socket, the buffer holds thousands of compressed messages.
    let pipe = Pipe::new(defect).with_capacity(4 << 20);
    let build = |context: &Context| {
        Ok(AnyTransport::new(context.extensions.get::<Pipe>().expect("a pipe").clone()))
    };
    let inner = Factory { scheme: "pipe", provider: "", caps: pipe.caps(), options: &[], build };
    let mut context = Context::default();
    context.extensions.insert(pipe);
    let transport = inner.build_wrapped("z+pipe", Periodic, &context).expect("a wrapper");
    Fixture::new(transport, "z+pipe://127.0.0.1:0").paused()
}

/// Sends a message that repeats as its length and its beginning.
#[derive(Clone)]
struct Periodic;

impl Wrapper for Periodic {
    const OVERHEAD: usize = 4;

    fn encode(&mut self, message: Bytes) -> Bytes {
        let len = message.len();
        let repeats = len > HEAD && message[HEAD..] == message[HEAD - PERIOD..len - PERIOD];
        let kept = if repeats { HEAD } else { len };
        [&(len as u32).to_be_bytes(), &message[..kept]].concat().into()
    }

    fn decode(&mut self, message: Bytes, max_len: usize) -> Result<Bytes> {
        let (len, kept) = message.split_first_chunk().ok_or_else(|| Error::protocol("a length"))?;
        let len = u32::from_be_bytes(*len) as usize;
        assert!(len <= max_len, "the checks send no longer message");
        let mut expanded = kept.to_vec();
        while expanded.len() < len {
            expanded.extend_from_within(HEAD - PERIOD..);
        }
        expanded.truncate(len);
        Ok(expanded.into())
    }
}

const PERIOD: usize = 256;
/// The number of a message, and one period.
const HEAD: usize = 8 + PERIOD;
