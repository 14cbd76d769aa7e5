//! The target `client_hellos` for libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rumormill_fuzz::client_hellos(input));
