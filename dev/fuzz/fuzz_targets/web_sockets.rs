//! The target `web_sockets` for libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rumormill_fuzz::web_sockets(input));
