//! The target `search` for libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rumormill_fuzz::search(input));
