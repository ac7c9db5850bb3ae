#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| evermind_fuzz::certificates::run(input));
