//! The target `nats_ops` for libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rumormill_fuzz::nats_ops(input));
