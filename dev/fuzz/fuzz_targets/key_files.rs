//! The target `key_files` for libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rumormill_fuzz::key_files(input));
